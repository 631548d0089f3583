//! The CLI's side of POSIX attributes, links and patches: `--preserve`, `stat`, `changes` and the `mount` process.

mod changes;
mod mount;

use std::process::Command;

use bytes::Bytes;
use serde_json::Value;

use crate::admin::prepared_command;
use ringmaster_harness::Cluster;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::fs::{ChildSelector, CreateInodeRequest, EditParams, InodeKindName, PatchParams, PosixUpdate};

const TREE: &str = "mkdir -p a/private a/sealed/inner a/links a/tmp; echo 1 > a/run; echo 2 > a/private/key
    echo 3 > a/sealed/inner/file; ln -s ../run a/links/file; ln -s ../private a/links/folder; ln -s /no/such a/broken
    chmod 755 a/run; chmod 400 a/private/key; chmod 700 a/private; chmod 555 a/sealed/inner a/sealed
    chmod 1777 a/tmp; chmod 750 a";

/// Runs `ringmaster` in the cluster's folder. Returns standard output, or standard error if `code` is not 0.
#[track_caller]
fn run(cluster: &Cluster, line: &str, code: i32) -> String {
    finish(cluster, &mut prepared_command(cluster, &line.split(' ').collect::<Vec<_>>()), code)
}

#[track_caller]
fn sh(cluster: &Cluster, script: &str) -> String {
    finish(cluster, Command::new("sh").args(["-ec", script]), 0)
}

#[track_caller]
fn finish(cluster: &Cluster, command: &mut Command, code: i32) -> String {
    let output = command.current_dir(cluster.dir.path()).output().expect("it starts");
    let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert_eq!(output.status.code(), Some(code), "{:?}: {out}{error}", command.get_args());
    if code == 0 { out } else { error }
}

/// The names, kinds, modes, targets and contents of a local tree.
fn tree(cluster: &Cluster, folder: &str) -> String {
    sh(cluster, &format!("cd {folder}; find . -printf '%p %y %m %l\\n' | sort; find . -type f | sort | xargs cksum"))
}

fn parse(line: &str) -> Value {
    serde_json::from_str(line).expect(line)
}

fn named(path: &str) -> FileSelector {
    FileSelector { path: Some(path.to_owned()), ..FileSelector::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn put_and_get_keep_modes_and_links() {
    let cluster = &Cluster::start(1, 2).await;
    sh(cluster, TREE);
    run(cluster, "put -r --preserve a /", 0);
    run(cluster, "get -r --preserve /a b", 0);
    assert_eq!(tree(cluster, "b"), tree(cluster, "a"));
    let text = run(cluster, "stat /a/broken /a/run", 0).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains("kind: symbolic link target: /no/such") && text.contains("mode: 0755"), "{text}");
    let link = parse(&run(cluster, "stat --json /a/broken", 0));
    assert!(link["target"] == "/no/such" && link["posix"]["kind"] == "symlink", "{link}");

    sh(
        cluster,
        "mkdir c; mv b c/a; chmod 700 a/run; ln -sfn other a/links/folder; rm a/links/file; printf ../run > a/links/file",
    );
    assert!(run(cluster, "put --preserve a/links/folder /a/links", 1).contains("--update"));
    run(cluster, "put -ru --preserve a /", 0);
    run(cluster, "get -rf --preserve /a c", 0);
    assert_eq!(tree(cluster, "c/a"), tree(cluster, "a"));
    assert_eq!(parse(&run(cluster, "stat --json /a/broken", 0)), link, "an unchanged link is left alone");

    run(cluster, "get -r /a plain", 0);
    assert_eq!(sh(cluster, "test ! -x plain/run; find plain -type l; cat plain/broken"), "/no/such");
    sh(cluster, "chmod -R u+w a c");
}

#[tokio::test(flavor = "multi_thread")]
async fn sync_keeps_modes_and_links_in_every_direction() {
    let cluster = &Cluster::start(1, 2).await;
    let edits = "chmod 700 a/run a/links; chmod -R u+w a/sealed; rm -rf a/sealed a/links/* a/private/key
        printf ../run > a/links/file; ln -s ../run a/private/key; ln -sfn /other a/broken";
    for script in [TREE, edits] {
        sh(cluster, script);
        for sides in ["a :/a", ":/a :/b", ":/b b"] {
            let sync = format!("sync --preserve --delete --parallel 1 {sides}");
            let (planned, done) =
                (run(cluster, &format!("{sync} -n --json"), 0), run(cluster, &format!("{sync} --json"), 0));
            assert_eq!(planned.replace("\"dry_run\":true", "\"dry_run\":false"), done);
            assert_eq!(done.contains(r#""chmod","path":"run""#), script == edits, "{done}");
            let again = run(cluster, &sync, 0);
            assert!(again.lines().count() == 1 && again.contains(" 0 files"), "{sides}: {again}");
        }
        assert_eq!(tree(cluster, "b"), tree(cluster, "a"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn downloads_never_write_or_delete_through_links() {
    let cluster = &Cluster::start(1, 2).await;
    sh(cluster, "mkdir -p outside old new/folder; echo mine | tee outside/file outside/extra new/same
        echo theirs | tee new/file new/folder/file; chmod 700 new/*
        for n in folder gone; do ln -s $PWD/outside old/$n; done; for n in file same; do ln -s $PWD/outside/file old/$n; done");
    let outside = tree(cluster, "outside");
    run(cluster, "put -r --preserve old new /", 0);
    for (local, download) in [("x/new", "get -rf --preserve /new x"), ("y", "sync --preserve --delete :/new y")] {
        run(cluster, &format!("get -r --preserve /old {local}"), 0);
        assert!(run(cluster, download, 1).contains("link"));
        sh(cluster, &format!("rm {local}/folder"));
        run(cluster, download, 0);
        assert_eq!(sh(cluster, &format!("cat {local}/file; test ! -L {local}/same")), "theirs\n");
    }
    assert_eq!(tree(cluster, "y"), tree(cluster, "new"));
    assert!(run(cluster, "sync --preserve --delete :/old y", 1).contains("a directory"));

    // The link is the destination itself.
    run(cluster, "get --preserve /old/folder", 0);
    run(cluster, "get -rf --preserve /new/folder", 1);
    run(cluster, "get -rf --preserve /new/folder folder", 1);
    assert!(run(cluster, "get --preserve /new/file folder", 1).contains("already exists"));
    run(cluster, "get -f --preserve /new/file folder", 0);
    assert_eq!(sh(cluster, "cat folder"), "theirs\n");
    assert_eq!(tree(cluster, "outside"), outside);
}

#[tokio::test(flavor = "multi_thread")]
async fn downloads_restore_neither_set_id_bits_nor_devices() {
    let cluster = &Cluster::start(1, 2).await;
    run(cluster, "mkdir /a", 0);
    let parent = cluster.client().stat(&named("/a")).await.expect("a directory").file_id;
    for (name, kind, rdev) in
        [("d", InodeKindName::Directory, 0), ("f", InodeKindName::File, 0), ("null", InodeKindName::CharDevice, 0x103)]
    {
        let set = PosixUpdate { mode: Some(0o6751), ..PosixUpdate::default() };
        let create = CreateInodeRequest {
            at: ChildSelector { parent, name: name.to_owned() },
            kind,
            set,
            rdev,
            ..CreateInodeRequest::default()
        };
        cluster.client().create_inode(&create).await.expect("created");
    }
    assert!(run(cluster, "stat /a/null", 0).contains(" 1:3\n"));
    // The second round finds the same bytes, and only sets the modes.
    for _ in 0..2 {
        run(cluster, "get -rf --preserve /a", 0);
        run(cluster, "sync --preserve :/a b", 0);
        assert_eq!(sh(cluster, "stat -c %a a/* b/*; chmod 700 a/* b/*"), "751\n".repeat(4));
    }
}

/// Overwrites two bytes and keeps the modification time.
async fn patch(cluster: &Cluster, path: &str, at: u64) {
    let (client, name) = (cluster.client(), named(path));
    let mtime_ns = Some(client.inode(&name).await.expect("a file").posix.mtime_ns);
    let edit = EditParams { writes: std::iter::once(at..at + 2).collect(), ..EditParams::default() };
    let patch = PatchParams { edit, set: PosixUpdate { mtime_ns, ..PosixUpdate::default() }, ..PatchParams::default() };
    client.patch(&name, &patch, Bytes::from_static(b"<>")).await.expect("patched");
    assert_eq!(client.stat(&name).await.expect("a file").sha256, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn patched_files_are_read_and_compared_without_a_stored_checksum() {
    let cluster = &Cluster::start(1, 2).await;
    sh(cluster, "mkdir a; printf 0123456789 > a/f; seq 100000 > large");
    run(cluster, "sync a :/a", 0);
    patch(cluster, "/a/f", 2).await;
    assert_eq!(run(cluster, "cat /a/f", 0), "01<>456789");
    assert_eq!(run(cluster, "cat /a/f --range -7", 0), ">456789");
    assert!(run(cluster, "sync -c :/a a", 0).contains("fetched 1 file"));
    assert!(run(cluster, "sync -c :/a a", 0).contains("1 unchanged"));
    patch(cluster, "/a/f", 6).await;
    run(cluster, "get -rf /a", 0);
    assert_eq!(sh(cluster, "cat a/f"), "01<>45<>89");

    run(cluster, "sync :/a :/b", 0);
    assert!(run(cluster, "sync :/a :/b", 0).contains("1 unchanged"));
    patch(cluster, "/b/f", 0).await;
    run(cluster, "sync :/a :/b", 0);
    assert_eq!(run(cluster, "cat /b/f", 0), "01<>45<>89");

    // A sparse file that is fetched in two streams, with a patch across their boundary.
    run(cluster, "put large /", 0);
    patch(cluster, "/large", (64 << 20) - 1).await;
    run(cluster, "get /large fetched", 0);
    sh(cluster, "truncate -s 67108863 large; printf '<>' >> large; cmp large fetched");
}
