//! `min_copies`, and the spreading of copies over machines.

use reqwest::Method;
use serde_json::{Value, json};

use super::{OFFSET_OCTETS, header, request, send, set_policy, tus};
use ringmaster_harness::{Cluster, Setup, until};

async fn wait_until_down(cluster: &Cluster) {
    until("a file server is declared down", async || cluster.get(0, "/replication").await.1["servers_down"] == 1).await;
}

async fn restart_on(cluster: &mut Cluster, server: usize, machine: &str) {
    cluster.servers[server].kill();
    cluster.servers[server].set_environment("RINGMASTER__SERVER__MACHINE", machine.to_owned());
    cluster.servers[server].start();
}

/// The number of machines that hold a copy of the file.
async fn machines_of(cluster: &Cluster, path: &str) -> usize {
    let (stat, ring) = (cluster.get(0, &format!("/stat?path={path}")).await.1, cluster.get(0, "/ring").await.1);
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let holds = |server: &Value| list(&stat["replicas"]).iter().any(|replica| replica["server_id"] == *server);
    list(&ring["machines"]).iter().filter(|machine| list(&machine["servers"]).iter().any(holds)).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_is_acknowledged_below_min_copies() {
    let mut cluster = Cluster::set_up(Setup::new(1, 2).with("RINGMASTER__REPLICATION__MIN_COPIES", 2)).await;
    let admin = &cluster.admin.clone();
    let parts = cluster.post(admin, 0, "/uploads/parts", &json!({"path": "/parts"})).await.1;
    let parts = format!("/uploads/parts/{}", parts["upload_id"].as_str().expect("an id"));
    let part = cluster.put(admin, 0, &format!("{parts}?part=1"), "bytes", &[]).await.1;
    let (complete, list) = (format!("{parts}/complete"), json!({"parts": [{"part": 1, "sha256": part["sha256"]}]}));

    cluster.servers[1].kill();
    assert_eq!(cluster.put(admin, 0, "/write?path=/f", "bytes", &[]).await.0, 503, "before it is declared down");
    wait_until_down(&cluster).await;
    let (status, problem) = cluster.put(admin, 0, "/write?path=/f", "bytes", &[]).await;
    assert!(status == 503 && problem["detail"].to_string().contains("min_copies is 2"), "{status} {problem}");
    assert!(cluster.get(0, "/ring").await.1["warnings"].to_string().contains("writes are refused"));
    assert_eq!(send(request(&cluster, admin, Method::PUT, "/dav/f").body("bytes")).await.status(), 503);
    let begun = send(tus(&cluster, admin, Method::POST, "/uploads?path=/f").header("Upload-Length", 5)).await;
    let patch = tus(&cluster, admin, Method::PATCH, &header(&begun, "location")).header("Upload-Offset", 0);
    assert_eq!(send(patch.header("Content-Type", OFFSET_OCTETS).body("bytes")).await.status(), 503);
    assert_eq!(cluster.post(admin, 0, &complete, &list).await.0, 503, "its part has lost a copy");
    assert_eq!(cluster.get(0, "/list").await.1["files"], json!([]));

    cluster.servers[1].start();
    cluster.wait_for_servers(2).await;
    assert_eq!(cluster.post_with_retry(admin, 0, &complete, &list).await.0, 200);
    assert_eq!(cluster.put_with_retry(admin, 0, "/write?path=/f", b"bytes").await.0, 201);
    assert_eq!(machines_of(&cluster, "/f").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_the_second_machine_has_no_space_for_gets_507() {
    let mut cluster = Cluster::prepare(&Setup::new(1, 3).on_one_machine());
    cluster.servers[2].set_environment("RINGMASTER__SERVER__MACHINE", "small".to_owned());
    cluster.servers[2].set_environment("RINGMASTER__SERVER__CAPACITY", "1MiB".to_owned());
    cluster.open().await;
    set_policy(&cluster, json!({"min_copies": 2})).await;
    let (status, problem) = cluster.put_with_retry(&cluster.admin, 0, "/write?path=/large", &vec![0; 2 << 20]).await;
    assert_eq!(status, 507, "{problem}");
    assert_eq!(cluster.put_with_retry(&cluster.admin, 0, "/write?path=/small", b"bytes").await.0, 201);
    assert_eq!(machines_of(&cluster, "/small").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_on_one_machine_are_reported_and_then_separated() {
    let mut cluster = Cluster::set_up(Setup::new(1, 3).on_one_machine()).await;
    let admin = &cluster.admin.clone();
    let paths = |name: &'static str| (0..9).map(move |number| format!("/{name}-{number}"));
    for path in paths("old") {
        assert_eq!(cluster.put_with_retry(admin, 0, &format!("/write?path={path}"), &[7; 200_000]).await.0, 201);
    }
    let ring = cluster.get(0, "/ring").await.1;
    assert_eq!(ring["machines"], json!([{"name": "127.0.0.1", "servers": [1, 2, 3]}]));
    assert!(ring["warnings"].to_string().contains("same machine"), "{ring}");
    assert_eq!(cluster.get(0, "/replication").await.1["pending"], 0, "no repair could help");

    restart_on(&mut cluster, 2, "other").await;
    for path in paths("old") {
        until(&format!("{path} is on two machines"), async || machines_of(&cluster, &path).await == 2).await;
        assert_eq!(cluster.read(admin, 0, &path).await, Ok(vec![7; 200_000]));
    }
    until("no repair is pending", async || cluster.get(0, "/replication").await.1["pending"] == 0).await;
    assert_eq!(cluster.get(0, "/ring").await.1["warnings"], json!([]));
}
