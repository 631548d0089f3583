//! Refused calls and broken environments give the right errno or message, and lose no acknowledged data.

use ringmaster_harness::Setup;
use rustix::process::Signal;
use serde_json::json;

use crate::site::{MountFixture, MountPoint, available};

#[tokio::test]
async fn unsupported_and_invalid_calls_get_their_errno() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = [site.mount("a", &[]).await, site.mount("read-only", &["--read-only"]).await];
    site.key("read").await;
    let _reader = site.mount("read-key", &["--key-file", "key"]).await;
    let program = site.program();
    program.run("os.makedirs('a/d/e'); os.mkdir('a/empty'); Path('a/f').write_text('kept')");
    for (call, outcome) in [
        ("os.link('a/f', 'a/link')", "EPERM"),
        (r"os.mkdir(b'a/\xff')", "EILSEQ"),
        ("os.mkdir('a/' + 'x' * 256)", "ENAMETOOLONG"),
        ("os.rmdir('a/d')", "ENOTEMPTY"),
        ("os.rename('a/empty', 'a/d')", "ENOTEMPTY"),
        ("os.truncate('a/f', 1 << 60)", "EFBIG"),
        ("f = os.open('a/f', O_WRONLY); os.pwrite(f, b'x', 1 << 60); os.close(f)", "EFBIG"),
        ("os.unlink('read-only/f')", "EROFS"),
        ("os.unlink('read-key/f')", "EACCES"),
        ("Path('read-only/f').read_text()", "kept"),
        ("Path('read-key/f').read_text()", "kept"),
    ] {
        program.check(call, outcome);
    }
}

#[tokio::test]
async fn an_exceeded_quota_is_reported_by_close() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mount = site.mount("a", &[]).await;
    site.post("/admin/quota", json!({"username": "admin", "max_bytes": 100_000})).await;
    let program = site.program();
    program.run("Path('a/f').write_text('kept')");
    program.check("f = os.open('a/f', O_WRONLY); os.write(f, b'x' * 200_000); os.close(f)", "EDQUOT");
    assert_eq!(site.stored("f").await, "kept");
    program.run("Path('a/small').write_text('fits')");
}

#[tokio::test]
async fn a_revoked_key_denies_access() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let key = site.key("write").await;
    let mut mount = site.mount("a", &["--key-file", "key"]).await;
    let program = site.program();
    program.run("Path('a/f').write_text('kept'); f = os.open('a/f', O_WRONLY); os.write(f, b'lost')");
    site.cluster.client().revoke_key(&key[0]).await.expect("the key is revoked");
    for call in ["os.close(f)", "os.mkdir('a/d')", "Path('a/f').read_text()"] {
        program.check(call, "EACCES");
    }
    assert_eq!(site.stored("f").await, "kept");
    site.shell("fusermount3 -u a");
    mount.process.exit().await;
}

#[tokio::test]
async fn a_lost_quorum_blocks_calls_until_a_signal_the_timeout_or_its_return() {
    let Some(mut site) = MountFixture::set_up(Setup::new(3, 2), &[]).await else { return };
    let _mounts = [site.mount("a", &[]).await, site.mount("b", &["--outage-timeout", "5s"]).await];
    let [patient, mut signalled, impatient] = [(); 3].map(|()| site.program());
    for (program, path) in [(&patient, "a/f"), (&signalled, "a/g"), (&impatient, "b/h")] {
        program.run(&format!(
            "f = os.open('{path}', O_CREAT | O_WRONLY); os.write(f, b'1'); os.fsync(f); os.write(f, b'2')"
        ));
    }
    site.cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    patient.blocks_in("os.fsync(f)");
    signalled.blocks_in("os.fsync(f)");
    signalled.process.signal(Signal::TERM);
    signalled.process.exit().await;
    impatient.check("os.fsync(f)", "EIO");

    site.cluster.nodes[1..].iter_mut().for_each(|node| node.start());
    assert_eq!(patient.outcome(), "ok");
    assert_eq!(site.shell("cat b/f; head -qc 1 a/g a/h"), "1211");
}

#[tokio::test]
async fn a_signal_ends_a_process_whose_mapped_pages_wait_for_a_quorum() {
    let Some(mut site) = MountFixture::set_up(Setup::new(3, 2), &[]).await else { return };
    let _mount = site.mount("a", &[]).await;
    let [mut writer, mut mapper] = [(); 2].map(|()| site.program());
    writer.run("f = os.open('a/f', O_CREAT | O_WRONLY); os.write(f, b'abc'); os.fsync(f); os.pwrite(f, b'A', 0)");
    mapper.run("pages = mmap.mmap(os.open('a/f', O_RDWR), 3)");
    mapper.check("pages[:]", "b'Abc'");
    site.cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    // The commit outlives the writer, and the page's write-back waits for it.
    writer.blocks_in("os.fsync(f)");
    writer.process.signal(Signal::KILL);
    writer.process.exit().await;
    mapper.blocks_in("pages[1] = ord('B'); pages.flush()");
    mapper.process.signal(Signal::KILL);
    mapper.process.exit().await;
}

#[tokio::test]
async fn a_full_cache_disk_loses_no_acknowledged_data() {
    if !available("root", "test $(id -u) = 0") {
        return;
    }
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _disk = MountPoint(site.folder.join("a.cache"));
    site.shell("mkdir a.cache; mount -t tmpfs -o size=1M,mode=700 tmpfs a.cache");
    let _mounts = site.two_mounts().await;
    let program = site.program();
    program.check("Path('a.cache/filler').write_bytes(bytes(2 << 20))", "ENOSPC");
    program.check("Path('a/small').write_text('could not be saved')", "ENOSPC");
    program.run("data = os.urandom(40 << 20); Path('b/f').write_bytes(data)");
    program.check("Path('a/f').read_bytes() == data", "True");
    match program.eval("_ = Path('a/g').write_bytes(data)").as_str() {
        "ok" => program.check("Path('b/g').read_bytes() == data", "True"),
        errno => assert_eq!(errno, "ENOSPC"),
    }
    program.run("os.unlink('a.cache/filler'); Path('a/small').write_text('fits')");
    assert_eq!(site.stored("small").await, "fits");
}

/// The error message of a shell command that must fail by itself.
fn refusal(site: &MountFixture, command: &str) -> String {
    site.shell(&format!("status=0; timeout 60 {command} 2>&1 || status=$?; ((status > 0 && status < 100))"))
}

#[tokio::test]
async fn unusable_mount_points_and_folders_are_refused() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let mount = site.mount("a", &[]).await;
    let unused = ["free", "file"].map(|name| MountPoint(site.folder.join(name)));
    site.shell("mkdir free; touch file; echo kept >a/f");
    for (arguments, expected) in [
        ("/team a", "already"),
        ("/team absent", "absent"),
        ("/team file", "not a"),
        ("/absent free", "/absent"),
        ("/team/f free", "is a file"),
        ("/team free --cache-dir file/cache", "cache"),
    ] {
        let message = refusal(&site, &format!(r#""$BINARY" mount {arguments}"#));
        assert!(message.contains(expected), "{arguments}: {message}");
    }
    assert_eq!([mount.point.mounts(), unused[0].mounts(), unused[1].mounts()], [1, 0, 0]);
    assert_eq!(site.shell("cat a/f"), "kept");
}

#[tokio::test]
async fn a_missing_fuse_device_is_named() {
    if !available("a mount namespace", "unshare --mount true") {
        return;
    }
    let Some(site) = MountFixture::start(&[]).await else { return };
    let message =
        refusal(&site, r#"unshare --mount sh -ec 'mkdir a; mount -t tmpfs tmpfs /dev; exec "$BINARY" mount /team a'"#);
    assert!(message.contains("/dev/fuse"), "{message}");
}
