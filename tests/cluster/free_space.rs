//! Full file servers reclaim the space of deleted files within seconds, and report when.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use ringmaster_harness::{Cluster, Process, Setup, noise, until};

const MIB: usize = 1 << 20;

/// Starts servers with these capacities and the default garbage settings.
async fn small_servers(nodes: usize, capacities: &[&str]) -> Cluster {
    with_capacities(&Setup::new(nodes, capacities.len()), capacities).await
}

async fn with_capacities(setup: &Setup, capacities: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare(setup);
    for (server, capacity) in cluster.servers.iter().zip(capacities) {
        let config = fs::read_to_string(&server.config).expect("its configuration");
        let config = config.replace("zone = \"a\"\n", &format!("zone = \"a\"\ncapacity = \"{capacity}\"\n"));
        fs::write(&server.config, config).expect("written");
    }
    cluster.nodes.iter_mut().for_each(Process::start);
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    // Starts the servers sequentially, so that their ids are in this order.
    for at in 0..capacities.len() {
        cluster.servers[at].start();
        cluster.wait_for_servers(at + 1).await;
    }
    cluster
}

async fn delete(cluster: &Cluster, path: &str) {
    let body = json!({"path": path, "permanently": true, "recursive": true});
    assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/delete", &body).await.0, 204);
}

async fn pending_deletions(cluster: &Cluster, node: usize) -> Vec<Value> {
    let replication = cluster.get(node, "/replication").await.1;
    replication["to_delete"].as_array().cloned().expect("a list")
}

fn cli_output(cluster: &Cluster, command: [&str; 2]) -> String {
    let cli_output = Command::new(env!("CARGO_BIN_EXE_ringmaster"))
        .args(command)
        .args(["--url", cluster.url(0)])
        .env("RINGMASTER_TOKEN", &cluster.admin.token)
        .output()
        .expect("the command runs");
    String::from_utf8_lossy(&cli_output.stdout).into_owned()
}

/// Writes a file and returns the ids of its servers, the primary first.
async fn write_and_locate(cluster: &Cluster, number: u64, bytes: usize) -> Vec<u64> {
    let (status, stat) =
        cluster.put_with_retry(&cluster.admin, 0, &format!("/write?path=/{number}"), &noise(number, bytes)).await;
    assert_eq!(status, 201, "{stat}");
    stat["replicas"].as_array().expect("a list").iter().filter_map(|replica| replica["server_id"].as_u64()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn placement_skips_a_server_above_the_high_water_mark() {
    let setup = Setup::new(1, 3).with("RINGMASTER__PLACEMENT__HIGH_WATER", "30");
    let cluster = with_capacities(&setup, &["8MiB", "100MiB", "100MiB"]).await;
    let mut number = 0;
    while !write_and_locate(&cluster, number, 3 * MIB).await.contains(&1) {
        number += 1;
    }
    until("it counts as full, with more than half of its room left", async || {
        cluster.ring_row(0).await["full"] == true
    })
    .await;
    // Placement may use a slightly stale view.
    tokio::time::sleep(Duration::from_millis(100)).await;
    for number in 100..110 {
        assert!(!write_and_locate(&cluster, number, 1000).await.contains(&1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn placement_by_free_space_favours_a_larger_server() {
    let setup = Setup::new(1, 3).with("RINGMASTER__PLACEMENT__BY", "room");
    let cluster = with_capacities(&setup, &["100MiB", "100MiB", "800MiB"]).await;
    let mut at_the_large_one = 0;
    for number in 0..60 {
        at_the_large_one += u32::from(write_and_locate(&cluster, number, 1000).await[0] == 3);
    }
    assert!(at_the_large_one > 30, "{at_the_large_one} of 60");
}

#[tokio::test(flavor = "multi_thread")]
async fn full_server_reclaims_deleted_space_and_reports_when() {
    let cluster = small_servers(3, &["24MiB", "24MiB"]).await;
    for number in 0..6 {
        let path = format!("/write?path=/d/{number}");
        assert_eq!(
            cluster.put_with_retry(&cluster.admin, number % 3, &path, &noise(number as u64, 4 * MIB - 64)).await.0,
            201
        );
    }
    until("both servers are full", async || {
        let ring = cluster.get(1, "/ring").await.1;
        ring["servers"].as_array().is_some_and(|rows| rows.iter().all(|row| row["full"] == true))
    })
    .await;
    assert!(cli_output(&cluster, ["ring", "status"]).contains("accepts no new files: disk full"));
    let started = Instant::now();
    delete(&cluster, "/d").await;

    // Until then, the error and the status explain the pending deletions.
    let body = noise(9, 8 * MIB);
    until("the refusal says that it is about to end", async || {
        let (status, reply) = cluster.put(&cluster.admin, 1, "/write?path=/new", body.clone(), &[]).await;
        assert_eq!((status, &reply["code"]), (507, &json!("storage_full")), "{reply}");
        let detail = reply["detail"].as_str().expect("a detail");
        assert!(detail.contains("file server 1 is full"), "{detail}");
        detail.contains("12 copies of deleted data")
    })
    .await;
    for node in 0..3 {
        until("each node says what waits, and when it goes", async || {
            let pending_deletions = pending_deletions(&cluster, node).await;
            pending_deletions.len() == 2
                && pending_deletions.iter().all(|row| {
                    row["copies"] == 6 && row["bytes"].as_u64() > Some(20 << 20) && row["held_until"].is_null()
                })
        })
        .await;
    }
    for command in [["ring", "status"], ["replication", "status"]] {
        let text = cli_output(&cluster, command);
        assert!(text.contains("6 copies pending deletion (about 2"), "{text}");
    }
    until("the file is taken", async || {
        let (status, reply) = cluster.put(&cluster.admin, 1, "/write?path=/new", body.clone(), &[]).await;
        assert!(status == 201 || status == 507, "{reply}");
        status == 201
    })
    .await;
    println!("room was there {:?} after the deletion, of 15 minutes", started.elapsed());
    assert_eq!(cluster.read(&cluster.admin, 2, "/new").await, Ok(body));
    until("nothing waits any more", async || pending_deletions(&cluster, 0).await.is_empty()).await;
}

/// Fifty uploads declare 60 MB each to servers of 400 MiB. They send one byte each, and in a second round as much as is
/// buffered in memory.
#[tokio::test(flavor = "multi_thread")]
async fn declared_but_unsent_bytes_reserve_no_space() {
    const ANNOUNCED: usize = 60_000_000;
    let cluster = small_servers(1, &["400MiB", "400MiB"]).await;
    let (anna, ben) = (cluster.user("anna").await, cluster.user("ben").await);
    let address = cluster.nodes[0].ports[0].address();
    for sent in [1, 1 << 20] {
        let mut held = Vec::new();
        for number in 0..50 {
            let mut stream = TcpStream::connect(&address).await.expect("it listens");
            let head = format!(
                "PUT /write?path=/{sent}-{number} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {}\r\nContent-Length: {ANNOUNCED}\r\n\r\n",
                anna.token
            );
            stream.write_all(head.as_bytes()).await.expect("taken");
            stream.write_all(&vec![7; sent]).await.expect("taken");
            held.push(stream);
        }
        until("all of them are in hand", async || {
            cluster.metric(0, r#"ringmaster_requests_in_hand{class="uploads"}"#).await == held.len() as u64
        })
        .await;
        // Long enough for the servers' free space reports to arrive.
        let start = Instant::now();
        let mut written = 0;
        while start.elapsed() < Duration::from_secs(4) {
            let call = format!("/write?path=/{sent}-{written}");
            let (status, reply) = cluster.put(&ben, 0, &call, noise(written, 10_000), &[]).await;
            assert_eq!(status, 201, "{sent} bytes each, file {written}: {reply}");
            written += 1;
        }
        println!("{written} files beside 50 that do not come, {sent} bytes of each");
        drop(held);
    }
}

/// A read that began before the deletion may have to reopen its file. The read runs at a follower.
#[tokio::test(flavor = "multi_thread")]
async fn reclaiming_space_spares_blobs_of_running_reads() {
    let cluster = small_servers(3, &["48MiB", "48MiB"]).await;
    let (slow, other) = (noise(1, 20 * MIB), noise(2, 20 * MIB));
    for (path, bytes) in [("/slow", &slow), ("/earlier", &other)] {
        let call = format!("/write?path={path}");
        assert_eq!(cluster.put_with_retry(&cluster.admin, 0, &call, bytes).await.0, 201);
    }
    delete(&cluster, "/earlier").await;
    // Advances the state: a read at the very state of the deletion could have begun just before it.
    assert_eq!(cluster.put_with_retry(&cluster.admin, 0, "/write?path=/between", b"bytes").await.0, 201);
    let follower = cluster.follower().await;
    let call = format!("{}/read?path=/slow", cluster.url(follower));
    let response = cluster.http.get(call).bearer_auth(&cluster.admin.token).send().await.expect("an answer");
    assert_eq!(response.status(), 200);
    let mut stream = response.bytes_stream();
    let mut got = stream.next().await.expect("a piece").expect("whole").to_vec();
    delete(&cluster, "/slow").await;

    // The new file needs the space of one deleted file, and gets that of the unread one.
    let wanted = noise(3, 20 * MIB);
    until("the room of the file that was deleted before is had", async || {
        cluster.put(&cluster.admin, 0, "/write?path=/a", wanted.clone(), &[]).await.0 == 201
    })
    .await;
    // A third file gets no space while the read runs, despite constant retries.
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(20) {
        let (status, reply) = cluster.put(&cluster.admin, 0, "/write?path=/b", noise(4, 20 * MIB), &[]).await;
        assert_eq!(status, 507, "{reply}");
        assert_eq!(cluster.blobs_on_disks().len(), 6, "both copies of what is read, and of what was written twice");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    while let Some(piece) = stream.next().await {
        got.extend_from_slice(&piece.expect("whole"));
    }
    assert!(got == slow);
    until("with the end of the read its room is had", async || {
        cluster.put(&cluster.admin, 0, "/write?path=/b", noise(4, 20 * MIB), &[]).await.0 == 201
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_hold_is_reported_as_blocking_deletions() {
    let cluster = small_servers(1, &["12MiB", "12MiB"]).await;
    let bytes = noise(1, 12 * MIB - 64);
    assert_eq!(cluster.put_with_retry(&cluster.admin, 0, "/write?path=/a", &bytes).await.0, 201);
    let hold = json!({"hold_id": "0".repeat(32), "ttl_ms": 600_000});
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/backup/hold", &hold).await.0, 204);
    delete(&cluster, "/a").await;
    until("the refusal names the backup", async || {
        let (status, reply) = cluster.put(&cluster.admin, 0, "/write?path=/b", noise(2, 4 * MIB), &[]).await;
        assert_eq!(status, 507, "{reply}");
        reply["detail"].as_str().is_some_and(|detail| detail.contains("a backup holds them"))
    })
    .await;
    assert!(pending_deletions(&cluster, 0).await.iter().all(|row| row["held_until"].is_string()));
    assert!(cli_output(&cluster, ["ring", "status"]).contains("retained for a backup until"));
    let release = json!({"hold_id": "0".repeat(32)});
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/backup/release", &release).await.0, 204);
    until("the file is taken", async || {
        cluster.put(&cluster.admin, 0, "/write?path=/b", noise(2, 4 * MIB), &[]).await.0 == 201
    })
    .await;
}

fn replicas(stat: &Value) -> Vec<u64> {
    let replicas = stat["replicas"].as_array().cloned().unwrap_or_default();
    let mut ids: Vec<u64> = replicas.iter().filter_map(|replica| replica["server_id"].as_u64()).collect();
    ids.sort_unstable();
    ids
}

/// A body without a length.
fn streamed(bytes: &[u8]) -> reqwest::Body {
    let pieces: Vec<Result<Vec<u8>, std::io::Error>> =
        bytes.chunks(256 << 10).map(|piece| Ok(piece.to_vec())).collect();
    reqwest::Body::wrap_stream(futures_util::stream::iter(pieces))
}

#[tokio::test(flavor = "multi_thread")]
async fn large_uploads_of_all_kinds_go_to_servers_with_space() {
    let cluster = small_servers(3, &["40MiB", "300MiB", "40MiB", "300MiB"]).await;
    let bytes = noise(1, 60 * MIB);
    let boundary = "----form";
    let mut form =
        format!("--{boundary}\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\n").into_bytes();
    form.extend_from_slice(&bytes);
    form.extend_from_slice(format!("\r\n--{boundary}--\r\n").as_bytes());
    let kind = format!("multipart/form-data; boundary={boundary}");
    // The small servers always have the fewest files.
    for turn in 0..3 {
        let call = |how: &str| format!("/write?path=/{how}");
        let stat = match turn {
            0 => cluster.put(&cluster.admin, 0, &call("streamed"), streamed(&bytes), &[]).await,
            1 => cluster.put(&cluster.admin, 1, &call("form"), form.clone(), &[("content-type", &kind)]).await,
            _ => cluster.put(&cluster.admin, 2, &call("known"), bytes.clone(), &[]).await,
        };
        assert_eq!((stat.0, replicas(&stat.1)), (201, vec![2, 4]), "{turn}: {}", stat.1);
    }
    for path in ["/streamed", "/form", "/known"] {
        assert!(cluster.read(&cluster.admin, 0, path).await.as_ref() == Ok(&bytes), "{path}");
    }
    // A file without space for two copies is refused before its body arrives.
    let start = Instant::now();
    let (status, reply) = cluster.put(&cluster.admin, 0, "/write?path=/huge", noise(2, 250 * MIB), &[]).await;
    assert_eq!((status, &reply["code"]), (507, &json!("storage_full")), "{reply}");
    println!("refused after {:?}", start.elapsed());
}

/// The remaining stream continues, and repair recreates the lost copy on a server with free space.
#[tokio::test(flavor = "multi_thread")]
async fn upload_survives_a_server_filling_up() {
    let cluster = small_servers(1, &["60MiB", "60MiB", "200MiB"]).await;
    let bytes = noise(1, 30 * MIB);
    let (sender, receiver) = tokio::sync::mpsc::channel::<Result<Vec<u8>, std::io::Error>>(1);
    let body = futures_util::stream::unfold(receiver, |mut receiver| async move {
        receiver.recv().await.map(|piece| (piece, receiver))
    });
    let body = reqwest::Body::wrap_stream(body);
    let call = format!("{}/write?path=/slow", cluster.url(0));
    let upload = tokio::spawn(cluster.http.put(call).bearer_auth(&cluster.admin.token).body(body).send());
    let mut pieces = bytes.chunks(MIB).map(<[u8]>::to_vec);
    for piece in pieces.by_ref().take(10) {
        sender.send(Ok(piece)).await.expect("it is taken");
    }
    // The upload uses the servers with the lowest ids. This file has its primary elsewhere and its backup on the first
    // server.
    let (status, stat) = cluster.put(&cluster.admin, 0, "/write?path=/between", noise(2, 45 * MIB), &[]).await;
    assert_eq!((status, replicas(&stat)), (201, vec![1, 3]), "{stat}");
    for piece in pieces {
        sender.send(Ok(piece)).await.expect("it is taken");
    }
    drop(sender);
    let response = upload.await.expect("no panic").expect("an answer");
    assert_eq!(response.status(), 201);
    let stat: Value = response.json().await.expect("JSON");
    assert_eq!(replicas(&stat), [2, 3], "{stat}");
    let log = cluster.nodes[0].log_text();
    assert!(log.contains("file server 1 has no free space for the blob"), "the first server ran full midway");
    assert_eq!(cluster.read(&cluster.admin, 0, "/slow").await, Ok(bytes));
}
