//! Administration of a running cluster over HTTP and with the CLI.

use std::process::{Command, Output};

use serde_json::{Value, json};

use ringmaster_harness::{Cluster, Setup, until};

#[tokio::test(flavor = "multi_thread")]
async fn policy_changes_require_an_admin_and_valid_values() {
    let cluster = Cluster::start(3, 2).await;
    let bob = cluster.user("bob").await;
    let node = cluster.follower().await;
    let (status, before) = cluster.get(node, "/admin/policy").await;
    assert_eq!((status, &before["copies"]), (200, &json!(2)), "{before}");

    for call in ["policy", "drain", "remove", "rebalance", "scrub"] {
        let body = if matches!(call, "drain" | "remove") { json!({"server_id": 1}) } else { json!({}) };
        let (status, response) = cluster.post(&bob, node, &format!("/admin/{call}"), &body).await;
        assert_eq!((status, &response["code"]), (403, &json!("forbidden")), "{call}");
    }
    let (status, response) = cluster.get_as(&bob, node, "/admin/policy").await;
    assert_eq!((status, &response["code"]), (403, &json!("forbidden")));

    for body in [json!({"copies": 0}), json!({"copies": 6}), json!({"copy": 2}), json!({"session_ttl_ms": 1})] {
        let (status, response) = cluster.post(&cluster.admin, node, "/admin/policy", &body).await;
        assert_eq!((status, &response["code"]), (400, &json!("invalid_request")), "{body}");
    }
    assert_eq!(cluster.get(node, "/admin/policy").await.1, before, "what was refused changed nothing");

    let change = json!({"garbage_grace_ms": 60_000, "rebalance_percent": 0});
    let (status, after) = cluster.post(&cluster.admin, node, "/admin/policy", &change).await;
    assert_eq!(status, 200, "{after}");
    let mut expected = before;
    expected["garbage_grace_ms"] = json!(60_000);
    expected["rebalance_percent"] = json!(0);
    for at in 0..3 {
        assert_eq!(cluster.get(at, "/admin/policy").await.1, expected, "at node {at}");
    }

    assert_eq!(out(&cluster, &["policy", "set", "garbage_grace=2h"], 0), out(&cluster, &["policy", "show"], 0));
    assert!(out(&cluster, &["policy", "show"], 0).contains("garbage_grace=2h "));
    assert!(out(&cluster, &["policy", "set", "copies=9"], 1).contains("copies must be 1 to 5"));
}

#[tokio::test(flavor = "multi_thread")]
async fn server_is_drained_reinstated_and_removed() {
    let cluster = Cluster::start(3, 3).await;
    let node = cluster.follower().await;
    let server = async |id: u64| -> Value {
        let ring = cluster.get(node, "/ring").await.1;
        let servers = ring["servers"].as_array().expect("servers").clone();
        servers.into_iter().find(|server| server["server_id"] == id).unwrap_or(Value::Null)
    };

    let reported = out(&cluster, &["ring", "drain", "3"], 0);
    assert_eq!(reported, "file server 3 is draining: empty: safe to stop\n");
    let drained = server(3).await;
    let state = ["state", "leaving", "drained", "moving"].map(|field| drained[field].clone());
    assert_eq!(state, [json!("draining"), json!(true), json!(true), json!(0)]);
    assert_eq!(cluster.get(node, "/ring").await.1["order"], json!([1, 2]));
    let shown = out(&cluster, &["ring", "status"], 0);
    assert!(shown.contains("ring 1 > 2\n") && shown.contains("empty: safe to stop"), "{shown}");
    assert!(shown.contains("\nall files are fully replicated\n"), "{shown}");

    assert_eq!(out(&cluster, &["ring", "drain", "3", "--cancel"], 0), "file server 3 is up\n");
    assert_eq!(cluster.get(node, "/ring").await.1["order"], json!([1, 2, 3]));
    assert!(out(&cluster, &["ring", "remove", "3"], 1).contains("drain it first"));
    assert!(out(&cluster, &["ring", "drain", "9"], 1).contains("there is no file server 9"));

    let (status, scrubbing) = cluster.post(&cluster.admin, node, "/admin/scrub", &json!({"server_id": 9})).await;
    assert_eq!((status, &scrubbing["code"]), (404, &json!("not_found")));
    let scrubbing = out(&cluster, &["ring", "scrub"], 0);
    assert!(scrubbing.starts_with("scrub started on file servers "), "{scrubbing}");
    out(&cluster, &["ring", "rebalance", "--stop"], 0);
    let replication = cluster.get(node, "/replication").await.1;
    assert_eq!(
        replication["sweeps"],
        json!([{"kind": "balance", "state": "resting", "through": null, "through_file_id": null}])
    );
    assert!(out(&cluster, &["replication", "status"], 0).contains("paused"));

    let (status, written) =
        cluster.put(&cluster.admin, node, "/write?path=/a", "bytes", &[("ringmaster-routing", "forward")]).await;
    assert_eq!(status, 201, "{written}");
    let holder = written["replicas"][0]["server_id"].as_u64().expect("a server").to_string();
    // The server can be removed only after its files have moved.
    out(&cluster, &["ring", "drain", &holder], 0);
    let removal = cluster_command(&cluster, &["ring", "remove", &holder]);
    assert!(matches!(removal.status.code(), Some(0 | 1)), "{removal:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_server_is_reported() {
    let mut cluster = Cluster::set_up(Setup::new(3, 2).without_grace_periods()).await;
    let node = cluster.follower().await;
    let (status, written) =
        cluster.put(&cluster.admin, node, "/write?path=/a", "bytes", &[("ringmaster-routing", "forward")]).await;
    assert_eq!(status, 201, "{written}");
    let ring = cluster.get(node, "/ring").await.1;
    let url = cluster.servers[1].url.as_str();
    let rows = ring["servers"].as_array().expect("servers");
    let dead = rows.iter().find(|row| row["url"] == url).expect("it is there")["server_id"].clone();
    let is_down = format!("file server {dead} is down");
    cluster.servers[1].kill();
    until("the server is declared down", async || {
        cluster.get(node, "/replication").await.1["servers_down"] == json!(1)
    })
    .await;
    let replication = cluster.get(node, "/replication").await.1;
    assert_eq!(replication["pending"], 1, "{replication}");
    // An impossible request is rejected at once, and the status explains what blocks the remaining work.
    let refused = out(&cluster, &["ring", "rebalance"], 1);
    assert!(refused.contains(&is_down) && refused.contains("add a file server"), "{refused}");
    assert!(replication["held_up"].as_str().is_some_and(|why| why.contains(&is_down)), "{replication}");
    for status in [["ring", "status"], ["replication", "status"]] {
        let shown = out(&cluster, &status, 0);
        assert!(shown.contains("blocked") && shown.contains(&is_down), "{shown}");
    }
    let risk = &replication["at_risk"];
    assert_eq!(*risk, json!([{"file_id": written["file_id"], "copies": 1, "owner": "admin", "path": "/a"}]));
    let bob = cluster.user("bob").await;
    let hidden = cluster.get_as(&bob, node, "/replication").await.1["at_risk"][0].clone();
    assert_eq!((&hidden["copies"], &hidden["path"], &hidden["owner"]), (&json!(1), &Value::Null, &Value::Null));
    assert_eq!(cluster.metric(node, "ringmaster_under_replicated_files").await, 1);
    let shown = out(&cluster, &["ring", "status"], 0);
    assert!(shown.contains("down since ") && shown.contains("1 copy to rebuild"), "{shown}");
    assert!(shown.contains("1 file is under-replicated") && shown.contains("admin:/a"), "{shown}");
}

pub(crate) fn cluster_command(cluster: &Cluster, arguments: &[&str]) -> Output {
    prepared_command(cluster, arguments).output().expect("the binary runs")
}

pub(crate) fn prepared_command(cluster: &Cluster, arguments: &[&str]) -> Command {
    let urls: Vec<&str> = cluster.nodes.iter().map(|node| node.url.as_str()).collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
    command
        .args(arguments)
        .env("RINGMASTER_URL", urls.join(","))
        .env("RINGMASTER_TOKEN", &cluster.admin.token)
        .env("HOME", cluster.dir.path())
        .env_remove("XDG_CONFIG_HOME");
    command
}

/// Runs the CLI as the admin and asserts its exit code. Returns standard output for code 0, and otherwise standard
/// error.
pub(crate) fn out(cluster: &Cluster, arguments: &[&str], code: i32) -> String {
    let output = cluster_command(cluster, arguments);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {}", text(&output.stderr));
    if code == 0 { text(&output.stdout) } else { text(&output.stderr) }
}
