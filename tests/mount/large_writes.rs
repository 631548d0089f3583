//! Writes that are long enough to be uploaded before their commit.

use ringmaster_harness::{files_below, until};
use serde_json::json;

use crate::program::SyscallProcess;
use crate::site::{MountFixture, REMOTE};

/// Defines `data`, which fills two patches and part of a third.
fn writer(site: &MountFixture) -> SyscallProcess {
    let program = site.program();
    program.run("import ctypes; M = 1 << 20; data = os.urandom(36 * M); libc = ctypes.CDLL(None)");
    program.run("punch = lambda f, at, length: libc.fallocate(f, 3, ctypes.c_long(at), ctypes.c_long(length))");
    program
}

async fn until_uploaded(site: &MountFixture) {
    let stored = || -> u64 {
        let files = site.cluster.servers.iter().flat_map(|server| files_below(&server.data));
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
    };
    until("two copies of two patches are stored", async || stored() >= 64 << 20).await;
}

#[tokio::test]
async fn a_rewrite_is_uploaded_early_but_stays_invisible_until_it_is_closed() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let program = writer(&site);
    program.run("Path('a/f').write_text('old'); f = os.open('a/f', O_WRONLY | O_TRUNC); os.write(f, data)");
    until_uploaded(&site).await;
    assert_eq!(site.stored("f").await, "old");
    program.run("os.close(f)");
    program.check("Path('b/f').read_bytes() == data", "True");
}

#[tokio::test]
async fn changes_to_uploaded_bytes_match_a_local_file() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let program = writer(&site);
    for flags in ["O_TRUNC", "0"] {
        for changes in [
            "os.pwrite(f, b'header', 0), os.pwrite(f, b'across', 16 * M - 3), punch(f, 31 * M, 2 * M)",
            "os.ftruncate(f, 34 * M), os.pwrite(f, data[:17 * M], 35 * M)",
            "os.ftruncate(f, 5 * M), os.ftruncate(f, 20 * M)",
            "os.ftruncate(f, 0), os.pwrite(f, data[:17 * M], 9)",
        ] {
            for path in ["local", "a/f"] {
                program
                    .run(&format!("f = os.open('{path}', O_CREAT | O_WRONLY | O_TRUNC); os.pwrite(f, b'old', 38 * M)"));
                program.run(&format!("os.close(f); f = os.open('{path}', O_WRONLY | {flags})"));
                program.run(&format!("os.write(f, data); {changes}; os.close(f)"));
            }
            let is_equal = program.eval("Path('b/f').read_bytes() == Path('local').read_bytes()");
            assert_eq!(is_equal, "True", "{flags}: {changes}");
        }
    }
}

#[tokio::test]
async fn another_writers_patch_survives_an_early_upload() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let program = writer(&site);
    program.run("Path('a/f').write_text('....'); f = os.open('a/f', O_WRONLY); os.pwrite(f, data, 4)");
    until_uploaded(&site).await;
    program.run("g = os.open('b/f', O_WRONLY); os.write(g, b'head'); os.close(g); os.close(f)");
    program.check("Path('b/f').read_bytes() == b'head' + data", "True");
}

#[tokio::test]
async fn an_early_upload_does_not_take_the_quota_that_another_commit_needs() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    site.post("/retention", json!({"path": REMOTE, "versions_keep": 0, "trash_ms": 0})).await;
    let program = writer(&site);
    program.run("[Path(path).touch() or os.truncate(path, len(data)) for path in ('a/f', 'a/g')]");
    site.post("/admin/quota", json!({"username": "admin", "max_bytes": 80 << 20})).await;
    program.run("f, g = [os.open(path, O_WRONLY | O_TRUNC) for path in ('a/f', 'a/g')]; os.write(g, data)");
    until_uploaded(&site).await;
    program.run("os.write(f, data); os.close(f); os.close(g)");
    program.check("Path('b/f').read_bytes() == Path('b/g').read_bytes() == data", "True");
}
