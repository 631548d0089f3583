//! Each check of `doctor` finds its fault on one machine. `start` has the faults that need a cluster.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;

use super::{Shell, ports};
use crate::strace::Trace;
use ringmaster_harness::{files_below, write_secret};

#[test]
fn each_check_finds_its_fault_and_nothing_is_changed() {
    let (shell, (port, _ports)) = (Shell::new(), ports());
    // A long election timeout, so that a busy disk is no fault.
    let doctor = "env RINGMASTER__RAFT__ELECTION_MIN=50s RINGMASTER__RAFT__ELECTION_MAX=60s ringmaster doctor";
    let with = |variable: &str| format!("env RINGMASTER__{variable} {doctor} drive");
    let plain = format!("{doctor} drive");
    shell.assert_doctor_reports(&plain, &[("config", "failed", "ringmaster serve drive")]);

    let server = shell.serve("drive", &format!("--port {port}"));
    shell.expect(&plain, 0, "No problems found.");
    shell.assert_doctor_reports(
        &plain,
        &[("ports", "ok", "is running"), ("clocks", "ok", "agrees"), ("network", "ok", "peer port")],
    );
    shell.assert_doctor_reports(&format!("faketime -f +5m {plain}"), &[("clocks", "failed", "behind this machine's")]);
    write_secret(&shell.path("other.secret"), &"ab".repeat(32));
    let other_secret = with(&format!("CLUSTER__SECRET_FILE={}", shell.path("other.secret").display()));
    shell.assert_doctor_reports(&other_secret, &[("network", "failed", "same cluster secret")]);
    drop(server);

    let contents = || {
        let files = files_below(shell.home.path()).into_iter();
        files.map(|file| (fs::read(&file).unwrap(), file)).collect::<std::collections::BTreeSet<_>>()
    };
    let before = contents();
    shell.expect(&plain, 0, "is not running; its ports are free");
    let files = format!("{doctor} -c drive/fileserver.toml -c drive/directory.toml");
    shell.expect(&files, 0, "fileserver.toml is valid");
    assert!(contents() == before, "doctor changed a file");

    let taken = TcpListener::bind(("127.0.0.1", port + 3)).unwrap();
    shell.assert_doctor_reports(&files, &[("ports", "failed", "server.listen")]);
    drop(taken);
    shell.assert_doctor_reports(
        &with("SERVER__LISTEN=192.0.2.1:7403"),
        &[("ports", "failed", "not an address of this machine")],
    );
    shell.assert_doctor_reports(&with("STORAGE__RESERVE=1000TiB"), &[("disk", "failed", "storage.reserve")]);
    shell.assert_doctor_reports(&with("SERVER__DATA_DIR=/dev/null/files"), &[("disk", "failed", "cannot write")]);
    if Trace::is_available() {
        let slow = "strace -f -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_enter=200ms";
        shell.assert_doctor_reports(
            &format!("{slow} ringmaster doctor drive"),
            &[("sync", "failed", "raft.election_min = ")],
        );
    }

    let config = shell.path("drive/directory.toml");
    let original = fs::read_to_string(&config).unwrap();
    let tls = "[tls]\ncertificate = \"c.pem\"\nkey = \"k.pem\"\n";
    fs::write(&config, original.replace("http://", "https://") + tls).unwrap();
    let issue = |name: &str, last_year: i32| {
        let mut params = rcgen::CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        fs::write(shell.path("drive/c.pem"), params.self_signed(&key).unwrap().pem()).unwrap();
        write_secret(&shell.path("drive/k.pem"), &key.serialize_pem());
    };
    shell.assert_doctor_reports(&plain, &[("certificates", "failed", "c.pem")]);
    issue("127.0.0.1", 2020);
    shell.assert_doctor_reports(&plain, &[("certificates", "failed", "has expired")]);
    issue("files.example", 2090);
    shell.assert_doctor_reports(&plain, &[("certificates", "failed", "not valid for 127.0.0.1")]);
    issue("127.0.0.1", 2090);
    shell.expect(&plain, 4, "is not trusted");
    let trusting = format!("{plain} --ca-file drive/c.pem");
    shell.expect(&trusting, 0, "c.pem expires in");
    shell.assert_doctor_reports(
        &format!("faketime 2089-12-20 {trusting}"),
        &[("certificates", "warning", "expires in 1")],
    );

    fs::write(&config, original.replace("peer_listen", "peer_lisen")).unwrap();
    shell.assert_doctor_reports(&plain, &[("config", "failed", "peer_lisen")]);
    fs::write(&config, original).unwrap();
    fs::set_permissions(shell.path("drive/cluster.secret"), fs::Permissions::from_mode(0o644)).unwrap();
    fs::rename(shell.path("drive/files"), shell.path("unmounted")).unwrap();
    shell.assert_doctor_reports(&plain, &[("config", "failed", "chmod 600"), ("config", "failed", "mount its disk")]);
}
