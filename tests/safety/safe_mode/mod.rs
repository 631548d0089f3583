//! Safe mode, and the evidence that every erasure needs.

mod rewind;

use std::process::Command;

use serde_json::{Value, json};

use ringmaster_harness::{Cluster, Setup, files_below, noise, until};

const SIZE: usize = 20_000;

/// Garbage collection within seconds, with every copy in a file of its own.
fn fast_garbage(nodes: usize, servers: usize) -> Setup {
    Setup::new(nodes, servers)
        .without_packs()
        .without_file_cache()
        .with("RINGMASTER__REPLICATION__INTERVAL", "500ms")
        .with("RINGMASTER__GARBAGE__LINGER", "1s")
        .with("RINGMASTER__GARBAGE__GRACE", "2s")
        .with("RINGMASTER__GARBAGE__INVENTORY", "1s")
}

/// Stores `/SEED` for each seed.
async fn store(cluster: &Cluster, seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let (status, response) =
            cluster.put_with_retry(&cluster.admin, 0, &format!("/write?path=/{seed}"), &noise(seed, SIZE)).await;
        assert_eq!(status, 201, "{response}");
    }
}

async fn wait_readable(cluster: &Cluster, seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let path = format!("/{seed}");
        until(&format!("{path} is read"), async || {
            cluster.read(&cluster.admin, 0, &path).await == Ok(noise(seed, SIZE))
        })
        .await;
    }
}

async fn admin(cluster: &Cluster, call: &str, body: Value) -> Value {
    let (status, response) = cluster.post_with_retry(&cluster.admin, 0, call, &body).await;
    assert!((200..300).contains(&status), "{call}: {status} {response}");
    response
}

async fn state(cluster: &Cluster) -> Value {
    cluster.get(0, "/safe-mode").await.1
}

async fn has_cause(cluster: &Cluster, reason: &str) -> bool {
    state(cluster).await["causes"].as_array().is_some_and(|causes| causes.iter().any(|cause| cause["reason"] == reason))
}

/// Waits until the leader has planned its garbage collection for longer than the linger and the grace period.
async fn let_garbage_collection_run(cluster: &Cluster) {
    let mut rounds = std::collections::BTreeSet::new();
    until("eight rounds of the repair job", async || {
        rounds.extend(cluster.get(0, "/replication").await.1["last_run_at"].as_str().map(str::to_owned));
        rounds.len() > 8
    })
    .await;
}

fn cli(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_ringmaster"))
        .args(arguments)
        .env("RINGMASTER_URL", cluster.url(0))
        .env("RINGMASTER_TOKEN", &cluster.admin.token)
        .env("HOME", cluster.dir.path())
        .env_remove("XDG_CONFIG_HOME")
        .output()
        .unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_erased_until_an_admin_turns_safe_mode_off() {
    let cluster = Cluster::set_up(fast_garbage(3, 2).with("RINGMASTER__REPLICATION__MIN_COPIES", 2)).await;
    store(&cluster, 0..2).await;
    let guest = cluster.user("guest").await;
    assert_eq!(cluster.post(&guest, 0, "/admin/safe-mode", &json!({"on": true})).await.0, 403);
    for wrong in [
        json!({}),
        json!({"on": false, "note": "x"}),
        json!({"on": false, "accept": ["x"]}),
        json!({"on": true, "note": "x".repeat(1001)}),
    ] {
        assert_eq!(cluster.post(&cluster.admin, 0, "/admin/safe-mode", &wrong).await.0, 400, "{wrong}");
    }

    cli(&cluster, &["safe-mode", "on", "--note", "disk migration"]);
    admin(&cluster, "/delete", json!({"path": "/0", "permanently": true})).await;
    store(&cluster, 2..3).await;
    let_garbage_collection_run(&cluster).await;
    assert_eq!(cluster.blobs_on_disks().len(), 6);
    assert!(cli(&cluster, &["safe-mode", "status"]).contains("cause (operator): disk migration"));
    assert!(cli(&cluster, &["ring", "status"]).contains("safe mode is on"));
    assert_eq!(cluster.metric(0, "ringmaster_safe_mode").await, 1);
    assert_eq!(cluster.post(&guest, 0, "/admin/safe-mode", &json!({"on": false})).await.0, 403);
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/safe-mode", &json!({"on": false, "accept": []})).await.0, 412);

    let printed = cli(&cluster, &["safe-mode", "off"]);
    assert!(printed.contains("2 copies of deleted") && printed.ends_with("safe mode is off\n"), "{printed}");
    until("the deleted file's copies are erased", async || cluster.blobs_on_disks().len() == 4).await;
    assert_eq!(cluster.metric(0, "ringmaster_safe_mode").await, 0);
    wait_readable(&cluster, 1..3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_cluster_in_safe_mode_names_it_in_the_error() {
    let mut cluster = Cluster::prepare(&Setup::new(1, 1));
    cluster.servers[0].set_environment("RINGMASTER__SERVER__CAPACITY", "2MiB".to_owned());
    cluster.open().await;
    admin(&cluster, "/admin/safe-mode", json!({"on": true})).await;
    let (status, response) = cluster.put_with_retry(&cluster.admin, 0, "/write?path=/large", &noise(1, 3 << 20)).await;
    assert_eq!(status, 507, "{response}");
    assert!(response["detail"].as_str().unwrap().contains("safe mode is on"), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_many_files_does_not_turn_safe_mode_on() {
    let cluster = Cluster::set_up(fast_garbage(1, 1)).await;
    store(&cluster, 0..80).await;
    for seed in 0..80 {
        admin(&cluster, "/delete", json!({"path": format!("/{seed}"), "permanently": true})).await;
    }
    until("every copy is erased", async || cluster.blobs_on_disks().is_empty()).await;
    assert_eq!(state(&cluster).await["on"], false);
}

/// Stores one file on two servers and flips a bit in its first copy. Returns the position of the other server.
async fn store_with_corrupt_first_copy(cluster: &Cluster) -> usize {
    // The scrubber's first pass must not find the damage.
    let_garbage_collection_run(cluster).await;
    store(cluster, 0..1).await;
    let first = cluster.get(0, "/stat?path=/0").await.1["replicas"][0]["server_id"].as_u64().unwrap();
    let first = cluster.positions().await[&first];
    let blobs = files_below(&cluster.servers[first].data.join("blobs"));
    let [copy] = &blobs[..] else { panic!("{blobs:?}") };
    let mut bytes = std::fs::read(copy).unwrap();
    bytes[1000] ^= 1;
    std::fs::write(copy, bytes).unwrap();
    1 - first
}

#[tokio::test(flavor = "multi_thread")]
async fn lowering_copies_keeps_the_good_copy() {
    let cluster = Cluster::set_up(fast_garbage(1, 2)).await;
    store_with_corrupt_first_copy(&cluster).await;
    admin(&cluster, "/admin/policy", json!({"copies": 1})).await;
    until("one copy is left", async || cluster.blobs_on_disks().len() == 1).await;
    assert_eq!(cluster.read(&cluster.admin, 0, "/0").await, Ok(noise(0, SIZE)));
}

#[tokio::test(flavor = "multi_thread")]
async fn lowering_copies_keeps_the_good_copy_of_a_server_that_is_down() {
    let mut cluster = Cluster::set_up(fast_garbage(1, 2).without_grace_periods()).await;
    let good = store_with_corrupt_first_copy(&cluster).await;
    cluster.servers[good].kill();
    cluster.wait_state(good, "down").await;
    admin(&cluster, "/admin/policy", json!({"copies": 1})).await;
    let_garbage_collection_run(&cluster).await;
    cluster.servers[good].start();
    wait_readable(&cluster, 0..1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_is_refused_in_its_commit_leaves_no_orphan() {
    let cluster = Cluster::set_up(fast_garbage(1, 1)).await;
    let user = cluster.user("guest").await;
    let (sender, receiver) = tokio::sync::mpsc::channel::<std::io::Result<Vec<u8>>>(1);
    let body = futures_util::stream::unfold(receiver, async |mut receiver| Some((receiver.recv().await?, receiver)));
    let request = cluster.http.put(format!("{}/write?path=/late", cluster.url(0))).bearer_auth(&user.token);
    let response = tokio::spawn(request.body(reqwest::Body::wrap_stream(body)).send());
    sender.send(Ok(noise(1, 4 << 20))).await.unwrap();
    until("the upload has begun", async || !files_below(&cluster.servers[0].data.join("tmp")).is_empty()).await;
    assert_eq!(cluster.post(&user, 0, "/logout", &json!({})).await.0, 204);
    drop(sender);
    assert_eq!(response.await.unwrap().unwrap().status(), 401);
    until("the copy is erased without a quarantine", async || cluster.blobs_on_disks().is_empty()).await;
}
