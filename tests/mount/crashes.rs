//! `kill -9` during writes loses nothing that was acknowledged and mixes no versions. See `crash_writer.py`.

use ringmaster_harness::{Setup, until};
use rustix::process::Signal;

use crate::program::ChildGuard;
use crate::site::MountFixture;

fn workload(site: &MountFixture, action: &str, mount: &str) -> ChildGuard {
    ChildGuard::start(site.command("python3").args(["-c", include_str!("crash_writer.py"), action, mount]))
}

async fn more_rounds(site: &MountFixture, writer: &mut ChildGuard) {
    let rounds = || site.folder.join("acknowledged").metadata().map_or(0, |file| file.len());
    let goal = rounds() + 4;
    until("more writes are acknowledged", async || {
        assert_eq!(writer.status(), None, "the writer failed");
        rounds() >= goal
    })
    .await;
}

#[tokio::test]
async fn writes_continue_when_the_leader_and_a_file_server_are_killed() {
    let Some(mut site) = MountFixture::set_up(Setup::new(3, 3), &[]).await else { return };
    let _a = site.mount("a", &[]).await;
    let mut writer = workload(&site, "write", "a");
    more_rounds(&site, &mut writer).await;
    let leader = site.cluster.leader().await;
    site.cluster.nodes[leader].kill();
    more_rounds(&site, &mut writer).await;
    site.cluster.servers[0].kill();
    more_rounds(&site, &mut writer).await;
    site.shell("touch stop");
    assert!(writer.exit().await.success());
    let _b = site.mount("b", &[]).await;
    assert!(workload(&site, "check", "b").exit().await.success());
}

#[tokio::test]
async fn a_killed_mount_loses_nothing_and_the_next_one_replaces_it() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let mut killed = site.mount("a", &[]).await;
    let unsynced = site.program();
    unsynced.run("Path('a/f').write_text('old old'); f = os.open('a/f', O_WRONLY)");
    let mut writer = workload(&site, "write", "a");
    more_rounds(&site, &mut writer).await;
    unsynced.run("os.write(f, b'new')");
    killed.process.signal(Signal::KILL);
    killed.process.exit().await;
    assert!(!writer.exit().await.success());
    unsynced.check("os.fsync(f)", "ENOTCONN");

    let next = site.mount("a", &[]).await;
    assert_eq!(next.point.mounts(), 1);
    assert!(workload(&site, "check", "a").exit().await.success());
    assert_eq!(site.shell("cat a/f"), "old old");
}

#[tokio::test]
async fn sigterm_commits_open_files_and_unmounts() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let mut mount = site.mount("a", &[]).await;
    let program = site.program();
    program.run("f = os.open('a/f', O_CREAT | O_WRONLY); os.write(f, b'unsynced')");
    mount.process.signal(Signal::TERM);
    assert!(mount.process.exit().await.success());
    assert_eq!(mount.point.mounts(), 0);
    assert_eq!(site.stored("f").await, "unsynced");
}

#[tokio::test]
async fn stopping_a_lazily_unmounted_mount_leaves_its_successor_alone() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let mut old = site.mount("a", &[]).await;
    let holder = site.program();
    holder.run("Path('a/f').write_text('kept'); f = os.open('a/f', O_RDONLY)");
    site.shell("fusermount3 -u -z a");
    let next = site.mount("a", &[]).await;
    old.process.signal(Signal::TERM);
    old.process.exit().await;
    assert_eq!(next.point.mounts(), 1);
    assert_eq!(site.shell("cat a/f"), "kept");
}

#[tokio::test]
async fn a_write_is_not_applied_to_a_file_that_a_restore_has_rolled_back() {
    let Some(mut site) = MountFixture::start(&[]).await else { return };
    let mount = site.mount("a", &[]).await;
    let program = site.program();
    program.run("f = os.open('a/f', O_CREAT | O_WRONLY); os.write(f, b'AAAA'); os.fsync(f)");
    program.run("g = os.open('a/g', O_CREAT | O_WRONLY); os.write(g, b'kept'); os.fsync(g)");
    site.shell("$BINARY backup ../backups --index-only");
    program.run("os.write(f, b'BBBB'); os.fsync(f)");

    mount.process.signal(Signal::STOP);
    site.cluster.nodes[0].kill();
    site.shell("cd ..; rm -r directory-1; $BINARY restore backups --index-only --config directory-1.toml");
    site.cluster.nodes[0].start();
    site.cluster.wait_ready().await;
    // Another writer hides the rollback by raising the version.
    let _b = site.mount("b", &[]).await;
    site.shell("printf x >> b/f");
    mount.process.signal(Signal::CONT);

    program.check("(os.write(f, b'CCCC'), os.fsync(f))", "ESTALE");
    program.run("os.write(g, b' open'); os.fsync(g)");
    assert_eq!([site.stored("f").await, site.stored("g").await], ["AAAAx", "kept open"]);
}
