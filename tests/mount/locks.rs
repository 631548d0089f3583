//! `flock` and `fcntl` locks across mounts.

use rustix::process::Signal;

use crate::program::SyscallProcess;
use crate::site::MountFixture;

/// One process per mount, each with the same file open as `f`.
fn contenders(site: &MountFixture) -> [SyscallProcess; 2] {
    site.shell("printf old >a/f");
    ["a", "b"].map(|mount| {
        let program = site.program();
        program.run(&format!("f = os.open('{mount}/f', O_RDWR); os.pread(f, 99, 0)"));
        program
    })
}

#[tokio::test]
async fn a_lock_excludes_other_mounts_and_hands_over_the_data() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    for lock in ["fcntl.flock", "fcntl.lockf"] {
        let [a, b] = contenders(&site);
        a.run(&format!("{lock}(f, LOCK_SH)"));
        b.run(&format!("{lock}(f, LOCK_SH | LOCK_NB); {lock}(f, LOCK_UN)"));
        b.check(&format!("{lock}(f, LOCK_EX | LOCK_NB)"), "EAGAIN");
        a.run(&format!("{lock}(f, LOCK_EX)"));
        b.blocks_in(&format!("{lock}(f, LOCK_EX)"));
        a.run(&format!("os.write(f, b'new and longer'); {lock}(f, LOCK_UN)"));
        assert_eq!(b.outcome(), "ok");
        b.check("os.pread(f, 99, 0)", "b'new and longer'");
        b.process.signal(Signal::KILL);
        a.run(&format!("{lock}(f, LOCK_EX); os.close(f)"));
    }
}

/// The kernel keeps the old size if an invalidation overtakes its request for the new one.
#[tokio::test]
async fn the_first_read_under_a_lock_reaches_the_new_end_of_the_file() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let programs = contenders(&site);
    for size in 3..80 {
        let program = &programs[size % 2];
        program.check("fcntl.lockf(f, LOCK_EX) or len(os.pread(f, 999, 0))", &size.to_string());
        program.run(&format!("os.pwrite(f, b'x', {size}); fcntl.lockf(f, LOCK_UN)"));
    }
}

#[tokio::test]
async fn byte_ranges_conflict_only_where_they_overlap() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let [a, b] = contenders(&site);
    a.run("fcntl.lockf(f, LOCK_EX, 30, 0); fcntl.lockf(f, LOCK_UN, 10, 10)");
    for (offset, outcome) in [(9, "EAGAIN"), (10, "ok"), (19, "ok"), (20, "EAGAIN"), (29, "EAGAIN"), (30, "ok")] {
        b.check(&format!("fcntl.lockf(f, LOCK_EX | LOCK_NB, 1, {offset})"), outcome);
    }
    // Closing any descriptor of a file releases the process's locks on it.
    a.run("os.close(os.open('a/f', O_RDONLY))");
    b.run("fcntl.lockf(f, LOCK_EX | LOCK_NB)");
}

#[tokio::test]
async fn a_signal_ends_the_wait_for_a_lock() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let [a, mut b] = contenders(&site);
    a.run("fcntl.flock(f, LOCK_EX)");
    b.blocks_in("fcntl.flock(f, LOCK_EX)");
    b.process.signal(Signal::TERM);
    b.process.exit().await;
    // `flock --wait` interrupts itself with a signal that it handles.
    assert_eq!(site.shell("timeout 60 flock --wait 0.5 b/f true || echo $?"), "1");
    a.run("os.close(f)");
    site.shell("flock --wait 60 a/f true");
}

#[tokio::test]
async fn writes_fail_after_the_lease_is_lost() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let [frozen, _b] = site.two_mounts().await;
    let [a, b] = contenders(&site);
    a.run("fcntl.flock(f, LOCK_EX); os.write(f, b'too late')");
    frozen.process.signal(Signal::STOP);
    b.run("fcntl.flock(f, LOCK_EX); os.write(f, b'new'); os.close(f)");
    frozen.process.signal(Signal::CONT);
    a.check("os.fsync(f)", "ESTALE");
    a.eval("os.close(f)");
    assert_eq!(site.stored("f").await, "new");
    a.run("f = os.open('a/f', O_WRONLY | O_APPEND); fcntl.flock(f, LOCK_EX); os.write(f, b'er'); os.close(f)");
    assert_eq!(site.stored("f").await, "newer");
}
