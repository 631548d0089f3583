//! `kill -9` of file servers in the middle of large transfers, at random moments.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::large::from_environment;
use ringmaster_harness::rng::TestRng;
use ringmaster_harness::{Cluster, Setup, files_below, noise, until};

const BLOCK: usize = 1 << 20;

/// `RINGMASTER_TEST_TRANSFERS_KILLED=20` is the full number.
fn rounds() -> usize {
    from_environment("RINGMASTER_TEST_TRANSFERS_KILLED", 3) as usize
}

/// `RINGMASTER_TEST_TRANSFER_BYTES=1073741824` is the full size.
fn blocks() -> usize {
    (from_environment("RINGMASTER_TEST_TRANSFER_BYTES", 64 << 20) as usize / BLOCK).max(4)
}

fn block(base: &[u8], round: usize, at: usize) -> Bytes {
    let mut bytes = base.to_vec();
    bytes[..8].copy_from_slice(&(at as u64).to_be_bytes());
    bytes[8..16].copy_from_slice(&(round as u64).to_be_bytes());
    Bytes::from(bytes)
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_are_killed_in_the_middle_of_uploads_and_downloads() {
    // A server that restarts within 10 s is never declared down. Deleted data is erased within a minute, so twenty 1
    // GiB files do not need 40 GiB of disk.
    let setup = Setup::new(3, 4)
        .with("RINGMASTER__DETECTION__HEARTBEAT", "200ms")
        .with("RINGMASTER__DETECTION__DEAD_AFTER", "10s")
        .with("RINGMASTER__GARBAGE__LINGER", "5s")
        .with("RINGMASTER__REPLICATION__INTERVAL", "5s");
    let mut cluster = Cluster::set_up(setup).await;
    let (status, policy) = cluster.post(&cluster.admin, 0, "/admin/policy", &json!({"receipt_ttl_ms": 60_000})).await;
    assert_eq!(status, 200, "{policy}");
    let (mut dice, count) = (TestRng::for_this_run("kills of file servers"), blocks());
    let rounds = rounds();
    for round in 0..rounds {
        let node = dice.pick(3);
        let (stat, digest) = upload(&mut cluster, &mut dice, (round, node), count).await;
        assert_eq!(stat["sha256"], digest.as_str(), "round {round}: {stat}");
        assert_eq!(
            stat["replicas"].as_array().map(Vec::len),
            Some(2),
            "round {round}: two copies on servers that are up"
        );
        download(&mut cluster, &mut dice, (round, node), &stat, count, &digest).await;
        println!("round {} of {rounds}: {count} MiB up and down under kill -9, every byte right", round + 1);
        let (status, gone) =
            cluster.post(&cluster.admin, node, "/delete", &json!({"path": format!("/kills/{round}")})).await;
        assert!(status < 300, "{gone}");
    }
}

/// Restarts a server and waits for its admission. After a short absence the ring still lists it as up, but it accepts
/// data only once admitted.
async fn restart(cluster: &mut Cluster, server: usize) {
    cluster.servers[server].start();
    until("the server is admitted", async || {
        let metrics = cluster.try_metrics(&cluster.servers[server]).await;
        metrics.is_some_and(|text| !text.contains("\nringmaster_fileserver_epoch 0\n"))
    })
    .await;
    cluster.wait_for_servers(cluster.servers.len()).await;
}

/// Uploads a file, kills one of the two receiving servers midway, and restarts it afterwards.
async fn upload(
    cluster: &mut Cluster,
    dice: &mut TestRng,
    (round, node): (usize, usize),
    count: usize,
) -> (Value, String) {
    let moment = 2 + dice.pick(count - 2);
    let base = noise(7, BLOCK);
    let mut hasher = Sha256::new();
    (0..count).for_each(|at| hasher.update(block(&base, round, at)));
    let digest = hex::encode(hasher.finalize());
    let (reached, mut halfway) = tokio::sync::mpsc::channel::<()>(1);
    let (resume, resumed) = tokio::sync::watch::channel(false);
    let body = futures_util::stream::iter(0..count).then(move |at| {
        let (reached, mut resumed, piece) = (reached.clone(), resumed.clone(), block(&base, round, at));
        async move {
            if at == moment {
                let _ = reached.send(()).await;
                let _ = resumed.wait_for(|resumed| *resumed).await;
            }
            Ok::<_, std::io::Error>(piece)
        }
    });
    let request = cluster.http.put(format!("{}/write?path=/kills/{round}", cluster.url(node)));
    let request = request.bearer_auth(&cluster.admin.token).body(reqwest::Body::wrap_stream(body));
    let upload = tokio::spawn(request.send());
    halfway.recv().await.expect("the body has come so far");
    let mut receivers = Vec::new();
    until("two file servers take the bytes", async || {
        let takes = |at: &usize| !files_below(&cluster.servers[*at].data.join("tmp")).is_empty();
        receivers = (0..cluster.servers.len()).filter(takes).collect();
        receivers.len() >= 2 || upload.is_finished()
    })
    .await;
    let victim = receivers[dice.pick(receivers.len())];
    // Kills during the transfer or during a pause, with equal probability.
    if dice.pick(2) == 0 {
        let _ = resume.send(true);
        tokio::time::sleep(Duration::from_millis(dice.below(40))).await;
    }
    cluster.servers[victim].kill();
    let _ = resume.send(true);
    let response = tokio::time::timeout(Duration::from_secs(120), upload).await.expect("in time").expect("no panic");
    let response = response.expect("an answer");
    let status = response.status().as_u16();
    let stat: Value = response.json().await.expect("JSON");
    assert_eq!(status, 201, "round {round}, killed {victim} at block {moment} of {count}: {stat}");
    restart(cluster, victim).await;
    (stat, digest)
}

/// Downloads a file, kills its primary midway, and restarts it afterwards.
async fn download(
    cluster: &mut Cluster,
    dice: &mut TestRng,
    (round, node): (usize, usize),
    stat: &Value,
    count: usize,
    digest: &str,
) {
    let moment = dice.pick(count * BLOCK);
    let ring = cluster.get(node, "/ring").await.1;
    let rows = ring["servers"].as_array().expect("servers");
    let primary = rows.iter().find(|row| row["server_id"] == stat["replicas"][0]["server_id"]).expect("it is known");
    let victim =
        cluster.servers.iter().position(|server| primary["url"] == server.url.as_str()).expect("it is one of ours");
    let call = format!("{}/read?path=/kills/{round}", cluster.url(node));
    let response = cluster.http.get(call).bearer_auth(&cluster.admin.token).send().await.expect("an answer");
    assert_eq!(response.status(), 200);
    let (mut stream, mut hasher, mut received) = (response.bytes_stream(), Sha256::new(), 0);
    while let Some(piece) = stream.next().await {
        let piece = piece.unwrap_or_else(|error| panic!("round {round}, at {received}, killed at {moment}: {error}"));
        hasher.update(&piece);
        received += piece.len();
        if received > moment && cluster.servers[victim].is_started() {
            cluster.servers[victim].kill();
        }
    }
    assert_eq!((received, hex::encode(hasher.finalize()).as_str()), (count * BLOCK, digest), "round {round}");
    restart(cluster, victim).await;
}
