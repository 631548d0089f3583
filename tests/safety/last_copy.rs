//! Repair, drains and garbage collection on machines with several disks, and in zones.

use serde_json::{Value, json};

use ringmaster_harness::{Cluster, Setup, noise, until};

/// An empty file, a packed one, and one of several chunks.
const SIZES: [usize; 3] = [0, 1_000, 300_000];

/// Starts one file server for each of `domains`, with `variable` set to that name, and stores the files.
async fn start(variable: &'static str, domains: &[&str]) -> Cluster {
    let setup = Setup::new(1, domains.len())
        .without_file_cache()
        .without_grace_periods()
        .with("RINGMASTER__REPLICATION__MIN_COPIES", 2)
        .with("RINGMASTER__REPLICATION__INTERVAL", "500ms")
        .with("RINGMASTER__GARBAGE__LINGER", "1s");
    let mut cluster = Cluster::prepare(&setup);
    for (server, domain) in cluster.servers.iter_mut().zip(domains) {
        server.set_environment(variable, (*domain).to_owned());
    }
    cluster.open().await;
    for size in SIZES {
        let call = format!("/write?path=/{size}");
        assert_eq!(cluster.put_with_retry(&cluster.admin, 0, &call, &noise(1, size)).await.0, 201);
    }
    cluster
}

fn is_empty(server: &Value) -> bool {
    server["primaries"] == 0 && server["backups"] == 0
}

async fn stop(cluster: &mut Cluster, servers: [usize; 2]) {
    servers.iter().for_each(|server| cluster.servers[*server].kill());
    for server in servers {
        cluster.wait_state(server, "down").await;
    }
}

async fn absence_then_failure(variable: &'static str, is_safe_mode: bool) {
    let mut cluster = start(variable, &["a", "a", "b", "b"]).await;
    stop(&mut cluster, [2, 3]).await;
    for server in [2, 3] {
        until("repair has released the absent copies", async || is_empty(&cluster.ring_row(server).await)).await;
    }
    stop(&mut cluster, [0, 1]).await;
    if is_safe_mode {
        assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/admin/safe-mode", &json!({"on": true})).await.0, 200);
    }
    cluster.servers[2..].iter_mut().for_each(|server| server.start());
    for size in SIZES {
        let is_read = async || cluster.read(&cluster.admin, 0, &format!("/{size}")).await == Ok(noise(1, size));
        until("the file is read from the servers that returned", is_read).await;
    }
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_that_returns_serves_the_last_copies() {
    absence_then_failure("RINGMASTER__SERVER__MACHINE", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zone_that_returns_serves_the_last_copies_in_safe_mode() {
    absence_then_failure("RINGMASTER__SERVER__ZONE", true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_reports_blockers_and_reduced_protection() {
    let cluster = start("RINGMASTER__SERVER__MACHINE", &["a", "a", "b"]).await;
    let drain = json!({"server_id": cluster.ring_row(2).await["server_id"]});
    let (status, server) = cluster.post_with_retry(&cluster.admin, 0, "/admin/drain", &drain).await;
    assert!(status == 200 && server["held_up"].to_string().contains("min_copies is 2"), "{server}");

    assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/admin/policy", &json!({"min_copies": 1})).await.0, 200);
    until("the server is drained", async || cluster.ring_row(2).await["drained"] == true).await;
    let warnings = cluster.get(0, "/ring").await.1["warnings"].to_string();
    assert!(warnings.contains("all copies of a file can be lost with one machine"), "{warnings}");
}
