//! First starts, growth and failures, as `serve` and `status` report them.

use std::fs;
use std::net::TcpListener;

use serde_json::Value;

use super::{Shell, ports};
use ringmaster_harness::namespaces::{NamespaceNetwork, NetworkLocation};
use ringmaster_harness::{ServeProcess, until, write_secret};

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_leave_nothing_behind_and_status_follows_the_cluster() {
    let shell = Shell::new();
    let [(port, _first), (second_port, _second), (third_port, _third)] = [ports(), ports(), ports()];
    let refused = |line: &str, code: i32, text: &str| {
        shell.expect(line, code, text);
        assert!(!shell.path("new").exists(), "{line} left a folder behind");
    };
    let new = format!("ringmaster serve new/drive --port {second_port}");
    refused(&format!("{new} --at 0.0.0.0"), 2, "ip address");
    refused(&format!("{new} --at ::"), 2, "ip address");
    // Reserved for documentation. It is only bound, never contacted.
    refused(&format!("{new} --at 192.0.2.1"), 2, "not an address of this machine");
    for offset in ServeProcess::PORT_OFFSETS {
        let _taken = TcpListener::bind(("127.0.0.1", second_port + offset)).unwrap();
        refused(&new, 1, &format!("127.0.0.1:{}: the port is in use", second_port + offset));
    }
    refused(&format!("env RINGMASTER__RAFT__HEARTBEAT=soon {new}"), 2, "RINGMASTER__RAFT__HEARTBEAT");

    let first = shell.serve("a", &format!("--port {port} --at localhost"));
    assert_eq!(first.startup_field("Web page"), format!("http://localhost:{port}"));
    assert_eq!(first.startup_field("S3"), format!("http://localhost:{}", port + 1));
    shell.expect(
        &format!("{} --password {}", first.startup_field("Command line"), first.startup_field("Password")),
        0,
        "logged in",
    );
    let status = shell.expect("ringmaster status", 0, "Healthy: ").out;
    for part in ["Directory nodes  1 of 1 up", "File servers     1 of 1 up", "Safe mode        off", "What to do:"] {
        assert!(status.contains(part), "{status}");
    }
    assert!(!first.log().contains("WARN"), "{}", first.log());
    shell.expect("ringmaster signup bob --password correct-horse-battery", 0, "signed up bob");

    write_secret(&shell.path("wrong.secret"), &"ab".repeat(32));
    for at in [port, port + 2] {
        refused(&format!("{new} --join 127.0.0.1:{at} --secret-file wrong.secret"), 1, "this cluster secret");
    }
    let join = |own: u16, at: String| format!("--port {own} --join {at} --secret-file a/cluster.secret");
    let second = shell.serve("b", &join(second_port, format!("http://127.0.0.1:{port}")));
    // The start message means that the machine's file server has registered too.
    shell.expect("ringmaster ring status", 0, &format!("127.0.0.1:{}", second_port + 3));
    assert!(!second.log().contains("WARN"), "{}", second.log());
    let third = shell.serve("c", &join(third_port, format!("127.0.0.1:{}", port + 2)));
    until("one node may fail", async || {
        let ended = shell.run("ringmaster status");
        ended.code == 0 && ended.out.contains("3 of 3 up; 1 more may fail") && ended.out.matches("3 of 3").count() == 2
    })
    .await;
    let reachable =
        ["client port of node 3", "peer port of node 2", "file server 3"].map(|what| ("network", "ok", what));
    shell.assert_doctor_reports("ringmaster doctor a", &reachable);

    drop(third);
    until("it is degraded", async || {
        let ended = shell.run("ringmaster status --json");
        let status: Value = serde_json::from_str(&ended.out).unwrap_or_default();
        let (node, server) = (&status["cluster"]["nodes"][2], &status["ring"]["servers"][2]);
        (ended.code, &status["level"]) == (4, &"degraded".into())
            && node["reachable"] == false
            && server["state"] == "down"
    })
    .await;
    let unreachable = ["client port of node 3", "peer port of node 3", "reach node 3", "heartbeats from file server 3"];
    shell.assert_doctor_reports("ringmaster doctor a", &unreachable.map(|what| ("network", "failed", what)));
    shell.assert_doctor_reports("ringmaster doctor", &[("network", "warning", "reach file server 3")]);

    drop(second);
    until("there is no leader", async || shell.run("ringmaster cluster status").code == 3).await;
    shell.expect("ringmaster status", 3, "Unavailable: ");
    drop(first);
    shell.expect("ringmaster status --timeout 300ms", 3, "ringmaster doctor");

    // A refused move changes nothing, and a later one replaces the name.
    let configuration = || ["a/directory.toml", "a/fileserver.toml"].map(|file| fs::read(shell.path(file)).unwrap());
    let before = configuration();
    shell.expect("ringmaster serve a --at 192.0.2.1", 2, "not an address of this machine");
    shell.expect(&format!("ringmaster serve a --at 127.0.0.2 --port {second_port}"), 2, "omit --port");
    let taken = TcpListener::bind(("127.0.0.2", port + 3)).unwrap();
    shell.expect("ringmaster serve a --at 127.0.0.2", 1, "nothing was changed");
    drop(taken);
    assert_eq!(configuration(), before);
    assert_eq!(shell.serve("a", "--at 127.0.0.2").startup_field("Web page"), format!("http://127.0.0.2:{port}"));
    assert_eq!(shell.serve("a", "--at localhost").startup_field("Web page"), format!("http://localhost:{port}"));
    assert_eq!(configuration(), before);
}

/// In network namespaces, so that the default ports are the test's own.
#[tokio::test(flavor = "multi_thread")]
async fn the_defaults_fit_together_and_a_network_needs_invitations() {
    let Some(islands) = NamespaceNetwork::create(2) else { return };
    let [(here, address), (there, other_address)] = [0, 1].map(|island| {
        let launcher = ["ip", "netns", "exec", &islands.namespace(island)].map(str::to_owned).into();
        (Shell { launcher, ..Shell::new() }, islands.address(NetworkLocation::Namespace(island)))
    });
    here.expect("ringmaster login admin --password none", 3, "ringmaster serve DIR");
    here.expect("ringmaster ls", 1, "ringmaster login");

    let server = here.serve("drive", "");
    let password = format!("--password {}", server.startup_field("Password"));
    here.expect(&format!("ringmaster login admin {password}"), 0, "logging in to http://127.0.0.1:7400");
    here.expect("ringmaster whoami", 0, "admin");
    drop(server);

    let signup = |name: &str| format!("ringmaster signup {name} --password correct-horse-battery");
    let at = format!("--at {address}");
    let server = here.serve("drive", &at);
    assert!(server.startup_field("Signups").starts_with("By invitation only"), "{}", server.message);
    here.expect(&format!("{} {password}", server.startup_field("Command line")), 0, "logged in");
    assert!(!server.log().contains("WARN"), "{}", server.log());
    here.expect(&signup("mallory"), 1, "invitation");
    here.expect("ringmaster policy set signup_mode=open", 0, "");

    let url = server.startup_field("Web page").to_owned();
    there
        .assert_doctor_reports(&format!("ringmaster doctor --url {url}"), &[("certificates", "failed", "not trusted")]);
    here.assert_doctor_reports(
        "ringmaster doctor drive",
        &[("certificates", "ok", &format!("the certificate of {url} expires in"))],
    );
    let join = format!("--join {address} --secret-file {}", here.path("drive/cluster.secret").display());
    there.expect(&format!("ringmaster serve drive {join}"), 2, "add --at");
    assert!(!there.path("drive").exists());
    let second = there.serve("drive", &format!("--at {other_address} {join}"));
    assert!(
        second.startup_field("Signups").starts_with("Open"),
        "a joining machine keeps the mode: {}",
        second.message
    );
    drop((server, second));
    let server = here.serve("drive", &at);
    here.expect(&signup("bob"), 0, "signed up bob");
    drop(server);

    let server = here.serve("new", &at);
    assert!(server.startup_field("Signups").starts_with("By invitation only"), "{}", server.message);
    assert!(!server.log().contains("WARN"), "{}", server.log());
    drop(server);

    // An admin's choice stays, and so does the mode of a folder from before this rule, which has no marker.
    for folder in ["chosen", "old"] {
        let server = here.serve(folder, "");
        if folder == "old" {
            fs::remove_file(here.path("old/local-only")).unwrap();
        } else {
            here.expect(
                &format!("{} --password {}", server.startup_field("Command line"), server.startup_field("Password")),
                0,
                "",
            );
            here.expect("ringmaster policy set signup_mode=open", 0, "");
        }
        drop(server);
        assert!(here.serve(folder, &at).startup_field("Signups").starts_with("Open"), "{folder}");
    }
}
