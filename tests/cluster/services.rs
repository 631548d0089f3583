//! Installation and systemd integration.

use std::fs;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::process::Command;

use ringmaster_harness::{Cluster, DEADLINE, Process, Setup};
use ringmaster_testkit::skip::skip;

#[test]
fn systemd_accepts_the_unit_files() {
    if Command::new("systemd-analyze").arg("--version").output().is_err() {
        skip("the units of systemd", "there is no systemd-analyze here");
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let units = Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster/systemd");
    for kind in ["directory", "fileserver", "serve", "mount"] {
        let name = format!("ringmaster-{kind}{}.service", if kind == "mount" { "@" } else { "" });
        let unit = fs::read_to_string(units.join(&name)).expect("the unit is there");
        let argument = match kind {
            "serve" => "/var/lib/ringmaster/drive",
            "mount" => "${REMOTE}",
            _ => "--config",
        };
        let command = format!("ExecStart=/usr/bin/ringmaster {kind} {argument} ");
        assert!(unit.contains(&command), "{name} starts something else");
        assert!(kind == "directory" || !unit.contains("RestrictSUIDSGID="), "{name} blocks openat2");
        let here = folder.path().join(&name);
        // `systemd-analyze` checks that the binary exists.
        fs::write(&here, unit.replace("/usr/bin/ringmaster", env!("CARGO_BIN_EXE_ringmaster"))).expect("written");
        let verified = Command::new("systemd-analyze").arg("verify").arg(&here).output().expect("it starts");
        let reported = String::from_utf8_lossy(&verified.stderr);
        assert!(verified.status.success() && !reported.contains(&name), "{reported}");
    }
}

/// Receives the next `sd_notify` message.
pub(crate) fn next_notification(socket: &UnixDatagram) -> String {
    let mut text = [0; 64];
    let length = socket.recv(&mut text).expect("it is told within the deadline");
    String::from_utf8_lossy(&text[..length]).into_owned()
}

fn signal(process: &Process, name: &str) {
    let sent = Command::new("kill").args([&format!("-{name}"), &process.pid().to_string()]).status();
    assert!(sent.expect("kill runs").success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_unit_is_started_reloaded_and_stopped_also_while_the_other_machines_are_down() {
    let mut cluster = Cluster::prepare(&Setup::new(3, 1));
    let name = format!("ringmaster-test-{}", std::process::id());
    let file = cluster.dir.path().join("notify");
    let sockets = [
        (SocketAddr::from_pathname(&file), file.display().to_string()),
        (SocketAddr::from_abstract_name(&name), format!("@{name}")),
    ];
    let Cluster { nodes, servers, .. } = &mut cluster;
    for (process, (address, named)) in [&mut nodes[0], &mut servers[0]].into_iter().zip(sockets) {
        let socket = UnixDatagram::bind_addr(&address.expect("an address")).expect("a socket");
        socket.set_read_timeout(Some(DEADLINE)).expect("set");
        process.set_environment("NOTIFY_SOCKET", named);
        process.start();
        assert_eq!(next_notification(&socket), "READY=1", "{}", process.name);
        // The process has no certificate to reload, and keeps running.
        signal(process, "HUP");
        assert_eq!([next_notification(&socket), next_notification(&socket)], ["RELOADING=1", "READY=1"]);
        signal(process, "TERM");
        assert_eq!(next_notification(&socket), "STOPPING=1", "{}", process.name);
        assert_eq!(process.wait_exit().await, Some(0), "{}", process.name);
    }
}

#[test]
fn install_script_uses_the_expected_paths() {
    let (home, program) = (tempfile::tempdir().expect("a folder"), Path::new(env!("CARGO_BIN_EXE_ringmaster")));
    let install = |options: &[&str]| {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/install");
        Command::new(script).args(options).env("RINGMASTER_BIN", program).output().expect("it starts")
    };
    let prefix = home.path().join("a prefix");
    let installed = install(&["--no-build", "--prefix", &prefix.display().to_string()]);
    let output = String::from_utf8_lossy(&installed.stdout);
    assert!(installed.status.success(), "{output}{}", String::from_utf8_lossy(&installed.stderr));
    for (file, holds) in [
        ("share/man/man1/ringmaster-put.1", ".TH"),
        ("share/bash-completion/completions/ringmaster", "complete -F"),
        ("share/zsh/site-functions/_ringmaster", "#compdef ringmaster"),
        ("share/fish/vendor_completions.d/ringmaster.fish", "complete -c ringmaster"),
    ] {
        let text = fs::read_to_string(prefix.join(file)).unwrap_or_else(|error| panic!("{file}: {error}"));
        assert!(text.contains(holds), "{file} holds something else");
    }
    assert!(output.contains("share/man/man1") && output.contains("export PATH="), "{output}");
    assert!(Command::new(prefix.join("bin/ringmaster")).arg("--version").output().expect("it runs").status.success());
    let refused = install(&["--perfix", "x"]);
    assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("--prefix"));
}
