//! A backup's hold keeps the data of deleted files on disk.

use std::time::Instant;

use serde_json::json;

use crate::backup::{fast_setup, write};
use ringmaster_harness::{Cluster, noise, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_keeps_deleted_bytes_until_it_ends() {
    let cluster = Cluster::set_up(fast_setup(1, 2)).await;
    // Measures how long garbage collection takes without a hold.
    write(&cluster, "/unheld", noise(9, 10_000)).await;
    assert_eq!(
        cluster.post(&cluster.admin, 0, "/delete", &json!({"path": "/unheld", "permanently": true})).await.0,
        204
    );
    let deleted = Instant::now();
    until("the bytes are gone", async || cluster.blobs_on_disks().is_empty()).await;
    let linger = deleted.elapsed();

    write(&cluster, "/a", noise(1, 10_000)).await;
    let blob = cluster.blobs_on_disks().pop().expect("a copy").1;
    let hold = json!({"hold_id": "0".repeat(32), "ttl_ms": 600_000});
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/backup/hold", &hold).await.0, 204);
    let renew = json!({"hold_id": "0".repeat(32), "ttl_ms": 600_000, "renew": true});
    let eve = cluster.user("eve").await;
    assert_eq!(cluster.post(&eve, 0, "/admin/backup/hold", &renew).await.0, 403, "for admins");
    assert_eq!(cluster.post(&cluster.admin, 0, "/delete", &json!({"path": "/a", "permanently": true})).await.0, 204);

    // Twice the time that collection took without a hold.
    tokio::time::sleep(linger * 2).await;
    assert_eq!(cluster.blobs_on_disks().len(), 2);
    let url = format!("{}/admin/backup/blob?blob_id={blob}&size=10000", cluster.url(0));
    let response = cluster.http.get(&url).bearer_auth(&cluster.admin.token).send().await.expect("an answer");
    assert_eq!(response.status().as_u16(), 200);
    assert_eq!(response.bytes().await.expect("the bytes"), noise(1, 10_000));
    let response = cluster.http.get(&url).bearer_auth(&eve.token).send().await.expect("an answer");
    assert_eq!(response.status().as_u16(), 403, "for admins");

    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/backup/hold", &renew).await.0, 204);
    let release = json!({"hold_id": "0".repeat(32)});
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/backup/release", &release).await.0, 204);
    until("the bytes are gone", async || cluster.blobs_on_disks().is_empty()).await;
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/backup/hold", &renew).await.0, 404, "it has ended");

    // A hold that is not renewed expires.
    write(&cluster, "/b", noise(2, 10_000)).await;
    let short = json!({"hold_id": "1".repeat(32), "ttl_ms": 3_000});
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/backup/hold", &short).await.0, 204);
    assert_eq!(cluster.post(&cluster.admin, 0, "/delete", &json!({"path": "/b", "permanently": true})).await.0, 204);
    until("the bytes are gone", async || cluster.blobs_on_disks().is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_whose_garbage_a_backup_may_read_is_not_released() {
    let cluster = Cluster::set_up(fast_setup(1, 2)).await;
    write(&cluster, "/a", noise(1, 10_000)).await;
    let post = async |path, body| cluster.post(&cluster.admin, 0, path, &body).await;
    let hold_id = "0".repeat(32);
    assert_eq!(post("/admin/backup/hold", json!({"hold_id": hold_id, "ttl_ms": 600_000})).await.0, 204);
    assert_eq!(post("/delete", json!({"path": "/a", "permanently": true})).await.0, 204);
    assert_eq!(post("/admin/drain", json!({"server_id": 1})).await.0, 200);
    let server = async || cluster.get(0, "/ring").await.1["servers"][0].clone();
    until("only the backup needs the server", async || server().await["held_up"].to_string().contains("backup")).await;
    assert_eq!(server().await["drained"], false);
    assert_eq!(post("/admin/remove", json!({"server_id": 1})).await.0, 409);

    assert_eq!(post("/admin/backup/release", json!({"hold_id": hold_id})).await.0, 204);
    until("the server is drained", async || server().await["drained"] == true).await;
    assert_eq!(post("/admin/remove", json!({"server_id": 1})).await.0, 204);
}
