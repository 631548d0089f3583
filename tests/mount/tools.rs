//! Ordinary programs write through one mount, and a second mount with an empty cache verifies the result.

use crate::site::MountFixture;

#[tokio::test]
async fn git_clones_collects_garbage_and_passes_fsck() {
    let Some(site) = MountFixture::start(&["git"]).await else { return };
    let _mounts = site.two_mounts().await;
    let commits = site.shell(
        r#"git config --global user.name Test; git config --global user.email test@example.com
        cp -r "$REPOSITORY/src/harness" origin; ln -s lib.rs origin/link
        git -C origin init -q; git -C origin add .; git -C origin commit -qm first
        git clone -q origin a/clone
        for round in 1 2 3; do echo $round | tee -a origin/lib.rs >>a/clone/lib.rs; git -C a/clone commit -qam $round; done
        git -C a/clone gc -q --prune=now
        git -C b/clone fsck --full --strict
        diff -r --no-dereference --exclude .git origin b/clone
        git -C b/clone status --porcelain
        git -C b/clone rev-list --count HEAD"#,
    );
    assert_eq!(commits, "4");
}

#[tokio::test]
async fn tar_and_rsync_preserve_content_and_attributes() {
    let Some(site) = MountFixture::start(&["tar", "rsync"]).await else { return };
    let _mounts = site.two_mounts().await;
    let differences = site.shell(
        r#"mkdir -p tree/{empty,deep/er}; cp -r "$REPOSITORY/src/testkit" tree
        head -c 5000001 /dev/urandom >tree/large; truncate -s 3M tree/sparse; echo end >>tree/sparse
        echo text >'tree/deep/er/grüße & 100%'; touch -d '2001-02-03 04:05:06.123456789' tree/old
        ln -s ../large tree/deep/link; ln -s /nowhere tree/dangling
        chmod 400 tree/large; chmod 1750 tree/deep
        if [ $EUID = 0 ]; then chown -h 1234:5678 tree/old tree/dangling; fi
        # rsync does not set a time that is within the current second.
        find tree ! -name old -exec touch -h -d '2020-01-01 00:00:00.5' {} +
        describe() { find "$1" -printf '%P %y %m %U:%G %T@ %l\n' | sort; }
        same() { diff -r --no-dereference tree "$1"; diff <(describe tree) <(describe "$1"); }
        tar --format=posix -Sc tree | tar -xpC a
        mkdir back; tar --format=posix -cC b tree | tar -xpC back; same back/tree
        rsync -a tree/ a/synced; rsync -a b/synced/ synced; same synced
        rsync -a --itemize-changes tree/ b/synced
        rm -rf a/tree a/synced; ls -A a"#,
    );
    assert_eq!(differences, "");
}

#[tokio::test]
async fn a_c_program_compiles_and_runs() {
    let Some(site) = MountFixture::start(&["cc"]).await else { return };
    let _mounts = site.two_mounts().await;
    let output = site.shell(
        r#"cd a
        printf '%s\n' '#include <stdio.h>' 'int value(void);' 'int main(void) { printf("%d ", value()); }' >main.c
        echo 'int value(void) { return 42; }' >value.c
        TMPDIR=. cc -c main.c value.c; ar rcs libvalue.a value.o; cc -o main main.o libvalue.a
        ./main; ../b/main"#,
    );
    assert_eq!(output, "42 42");
}

#[tokio::test]
async fn sqlite_is_written_from_two_mounts() {
    let Some(site) = MountFixture::start(&["sqlite3"]).await else { return };
    let _mounts = site.two_mounts().await;
    let output = site.shell(
        r#"sqlite3 a/db 'PRAGMA journal_mode=DELETE; CREATE TABLE t(n UNIQUE, data)'
        insert() {
            for round in {1..20}; do
                echo 'BEGIN IMMEDIATE; INSERT INTO t SELECT count(*) + 1, randomblob(9000) FROM t; COMMIT;'
                echo '.system sleep 0.05'
            done | sqlite3 -bail -cmd '.timeout 120000' $1/db
        }
        insert a & insert b; wait $!
        "$BINARY" cat /team/db >db
        for file in a/db b/db db; do sqlite3 $file 'PRAGMA integrity_check; SELECT count(*), max(n) FROM t'; done"#,
    );
    assert_eq!(output, format!("delete{}", "\nok\n40|40".repeat(3)));
}

#[tokio::test]
async fn fio_verifies_sequential_random_and_mapped_writes() {
    let Some(site) = MountFixture::start(&["fio"]).await else { return };
    let _mounts = site.two_mounts().await;
    site.shell(
        r#"jobs=(--verify=crc32c --verify_fatal=1 --end_fsync=1
            --name=sequential --rw=write --bs=1M --size=40M
            --name=random --rw=randwrite --bs=4k --size=2M --fsync=32
            --name=unaligned --rw=randwrite --bs=5000 --size=2000000
            --name=mapped --rw=randwrite --bs=16k --size=2M --ioengine=mmap)
        fio --directory=a "${jobs[@]}"
        fio --directory=b --verify_only "${jobs[@]}""#,
    );
}
