//! The process of `ringmaster mount`. `tests/mount` tests the file system.

use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use rustix::process::{Pid, Signal, geteuid, kill_process};

use super::{finish, parse, run, sh};
use crate::admin::prepared_command;
use ringmaster_harness::{Cluster, DEADLINE, write_secret};
use ringmaster_testkit::skip::skip;

/// Unmounts if the test fails.
struct MountPoint(PathBuf);

impl Drop for MountPoint {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}

/// A cluster with `/a/file`, and the local folder `m` and file `key`.
async fn prepared() -> Cluster {
    let cluster = Cluster::start(1, 2).await;
    sh(&cluster, "mkdir m; echo stored > file");
    run(&cluster, "put file /a/", 0);
    write_secret(&cluster.dir.path().join("key"), &run(&cluster, "key create mount /a", 0));
    cluster
}

/// Runs the program as mount(8) runs a helper.
#[track_caller]
fn helper(cluster: &Cluster, line: &str, code: i32) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
    command.arg0("/sbin/mount.ringmaster").env_clear().args(line.split(' '));
    finish(cluster, command.args(["-o", &format!("url={},cache_dir=cache", cluster.url(0))]), code)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_background_mount_returns_its_error() {
    let cluster = &prepared().await;
    sh(cluster, "cp key open; chmod 644 open; umask 77; echo a:b > wrong; : > empty");
    for (line, code, expected) in [
        (":/a/file m -o key_file=key", 1, "is a file"),
        (":/a nowhere -o key_file=key", 1, "nowhere"),
        (":/a . -o key_file=key", 2, "inside the mount point"),
        (":/a m -o key_file=wrong", 1, "check the key file"),
        (":/a m -o key_file=empty", 1, "does not contain an access key"),
        (":/a m -o key_file=open", 1, "chmod 600"),
        (":/a m -o key_file=key,sync", 2, "unknown mount option"),
    ] {
        let error = helper(cluster, line, code);
        assert!(error.contains(expected), "{line}: {error}");
    }
    assert_eq!(parse(&run(cluster, "mount /missing m --background --cache-dir cache --json", 1))["code"], "not_found");
    helper(cluster, ":/a m -f -o key_file=key", 0);
    assert_eq!(sh(cluster, "ls m"), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn fstab_and_systemd_continue_once_it_is_mounted() {
    if !geteuid().is_root() || std::fs::File::open("/dev/fuse").is_err() {
        skip("mounting as fstab and systemd do", "it needs root and /dev/fuse");
        return;
    }
    let cluster = &prepared().await;
    let _mount_point = MountPoint(cluster.dir.path().join("m"));
    let line = ":/a m -n -o ro,noexec,_netdev,nofail,x-systemd.automount,key_file=key -t fuse.ringmaster";
    assert_eq!(helper(cluster, line, 0), "");
    let seen = sh(cluster, "cat m/file; findmnt -no VFS-OPTIONS $PWD/m; umount m");
    assert!(seen.starts_with("stored\nro,nosuid,nodev,noexec"), "{seen}");

    let path = cluster.dir.path().join("notify");
    let systemd = UnixDatagram::bind(&path).expect("a socket");
    systemd.set_read_timeout(Some(DEADLINE)).expect("set");
    let mut command = prepared_command(cluster, &["mount", "-q", "/a", "m", "--key-file=key", "--cache-dir=cache2"]);
    let mut mount = command.current_dir(cluster.dir.path()).env("NOTIFY_SOCKET", path).spawn().expect("it starts");
    assert_eq!(crate::services::next_notification(&systemd), "READY=1");
    sh(cluster, "echo more >> m/file");
    kill_process(Pid::from_child(&mount), Signal::TERM).expect("it runs");
    assert_eq!(crate::services::next_notification(&systemd), "STOPPING=1");
    assert_eq!(mount.wait().expect("it ends").code(), Some(0));
    assert_eq!(sh(cluster, "ls m"), "");
    assert_eq!(run(cluster, "cat /a/file", 0), "stored\nmore\n");
}
