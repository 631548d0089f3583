//! The behaviour of single files: versions, holes, attributes and unlinking.

use crate::site::MountFixture;

#[tokio::test]
async fn one_version_remains_per_open_and_close() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mount = site.mount("a", &[]).await;
    let program = site.program();
    for flags in ["O_CREAT", "O_APPEND", "O_TRUNC"] {
        program.run(&format!("f = os.open('a/f', O_WRONLY | {flags})"));
        program.run("for _ in range(3): os.write(f, b'x'); os.fsync(f)");
        program.run("os.close(f)");
    }
    program.run("os.close(os.open('a/f', O_RDWR))");
    let (_, page) = site.cluster.get(0, "/versions?path=/team/f").await;
    let sizes: Vec<_> = page["versions"].as_array().expect("a list").iter().map(|it| it["size"].clone()).collect();
    assert_eq!(sizes, [3, 6, 3], "{page}");
}

#[tokio::test]
async fn an_unlinked_file_stays_usable_until_it_is_closed() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let program = site.program();
    for (name, removal) in
        [("f", "os.unlink('a/f')"), ("g", "Path('a/new').write_text('new'); os.rename('a/new', 'a/g')")]
    {
        // The other mount writes the file, so that it is in no cache of this one.
        program.run(&format!("data = os.urandom(3_000_000); Path('b/{name}').write_bytes(data)"));
        program.run(&format!("f = os.open('a/{name}', O_RDWR); {removal}"));
        site.post("/trash/empty", serde_json::json!({})).await;
        program.run("os.pwrite(f, b'head', 0); os.ftruncate(f, 2_000_000); os.fsync(f)");
        program.check("os.pread(f, 4_000_000, 0) == b'head' + data[4:2_000_000]", "True");
        program.check("os.fstat(f).st_nlink, os.fstat(f).st_size", "(0, 2000000)");
        program.run("os.close(f)");
    }
    program.check("os.listdir('a')", "['g']");
    assert_eq!(site.stored("g").await, "new");
}

#[tokio::test]
async fn a_directory_has_a_link_for_each_subdirectory() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    assert_eq!(site.shell("mkdir -p a/d/{e,f} a/g; touch a/d/file; stat -c %h a/d a/g a/d/file"), "4\n2\n1");
    assert_eq!(site.shell("mv a/d/e a/g; rmdir a/d/f; stat -c %h a/d a/g b/d b/g"), "2\n3\n2\n3");
}

#[tokio::test]
async fn an_open_reader_sees_appends_to_its_cached_page() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mount = site.mount("a", &[]).await;
    let program = site.program();
    program.run("w = os.open('a/f', O_CREAT | O_WRONLY | O_APPEND); r = os.open('a/f', O_RDONLY)");
    program.check("[os.write(w, byte) and os.read(r, 9) for byte in (b'a', b'b', b'c')]", "[b'a', b'b', b'c']");
    program.run("w = os.open('a/g', O_CREAT | O_WRONLY); fcntl.fcntl(w, F_SETFL, O_APPEND); os.write(w, b'a')");
    program.run("r = os.open('a/g', O_RDONLY); os.read(r, 9); os.write(w, b'b')");
    program.check("os.read(r, 9)", "b'b'");
}

#[tokio::test]
async fn holes_read_as_zeros_and_take_no_space() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let program = site.program();
    program.run("f = os.open('a/f', O_CREAT | O_RDWR); os.write(f, b'abcd'); os.fsync(f); os.ftruncate(f, 2)");
    program.run("os.pwrite(f, b'end', 10 << 30); os.close(f); f = os.open('b/f', O_RDONLY)");
    program.check("os.pread(f, 4, 0), os.pread(f, 9, (10 << 30) - 1)", r"(b'ab\x00\x00', b'\x00end')");
    let mebibytes: u64 = site.shell("du -sm .. --one-file-system | cut -f 1").parse().expect("a number");
    assert!(mebibytes < 1024, "{mebibytes} MiB");
}

#[tokio::test]
async fn extended_attributes_links_and_special_files_reach_another_mount() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let program = site.program();
    program.run("Path('a/f').touch(); os.symlink('f', 'a/link'); os.mkfifo('a/pipe')");
    program.run(r"os.setxattr('a/f', 'user.text', b'blue'); os.setxattr('a/f', 'user.Binary', b'\x00\xff')");
    program.check("os.readlink('b/link'), Path('b/pipe').is_fifo()", "('f', True)");
    assert_eq!(site.stored("link").await, "f");
    program.check("sorted(os.listxattr('b/f'))", "['user.Binary', 'user.text']");
    program.check("os.getxattr('b/f', 'user.Binary')", r"b'\x00\xff'");
    program.check("os.setxattr('b/f', 'user.text', b'red', XATTR_CREATE)", "EEXIST");
    program.check("os.setxattr('b/f', 'user.absent', b'red', XATTR_REPLACE)", "ENODATA");
    program.run("Path('b/f').write_text('new content')");
    program.check("os.getxattr('b/f', 'user.text')", "b'blue'");
    program.run("os.removexattr('b/f', 'user.text')");
    program.check("os.getxattr('b/f', 'user.text')", "ENODATA");
}

#[tokio::test]
async fn a_large_file_enters_the_disk_cache_only_when_it_is_read_again() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    site.shell("head -c 128M /dev/urandom | tee local >a/f");
    let cached_mib_after_read = || -> u64 {
        let read = "dd if=b/f iflag=nocache count=0 status=none; cmp local b/f";
        site.shell(&format!("{read}; du -sm --apparent-size b.cache | cut -f 1")).trim().parse().expect("a number")
    };
    assert!(cached_mib_after_read() <= 33);
    ringmaster_harness::until("later blocks are cached", async || cached_mib_after_read() > 33).await;
}

#[tokio::test]
async fn more_readers_than_blocks_in_memory_get_the_right_bytes() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = [site.mount("a", &[]).await, site.mount("b", &["--cache-size", "1MiB"]).await];
    site.shell("head -c 120M /dev/urandom | tee local >a/f");
    site.shell("seq 0 6 114 | xargs -P 20 -I @ cmp --ignore-initial=@M --bytes=6M local b/f");
}

#[tokio::test]
async fn the_first_block_of_a_file_is_cached_again_after_its_eviction() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = [site.mount("a", &[]).await, site.mount("b", &["--cache-size", "16MiB"]).await];
    site.shell("head -c 3M /dev/urandom >a/f; for n in $(seq 20); do head -c 2M /dev/urandom >a/other$n; done");
    let is_cached_after_reading = |files: &str| {
        site.shell(&format!("for f in {files}; do dd if=$f iflag=nocache count=0 status=none; cksum $f; done"));
        !site.shell("find b.cache -ignore_readdir_race -size 3072k").trim().is_empty()
    };
    ringmaster_harness::until("the block is cached", async || is_cached_after_reading("b/f")).await;
    ringmaster_harness::until("the block is evicted", async || !is_cached_after_reading("b/other*")).await;
    ringmaster_harness::until("the block is cached again", async || is_cached_after_reading("b/f")).await;
}
