//! Retried patches take effect once and leave only the copies that are in use. Leases survive overload.

use std::convert::Infallible;

use futures_util::future::{join, join_all};
use futures_util::{StreamExt, stream};
use serde_json::json;
use tokio::sync::oneshot;

use super::calls::{client, file, post};
use crate::leader_kills::expect_clean;
use ringmaster_harness::{Cluster, Setup, noise, sha256, until};

const APPEND: &str = "/patch?path=/f&append=true";

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_append_takes_effect_once_and_keeps_its_copies() {
    let mut cluster = Cluster::set_up(Setup::new(3, 2).without_packs().without_file_cache()).await;
    file(&client(&cluster, &cluster.admin), "f").await;
    let (bytes, key) = (noise(1, 300_000), [("Idempotency-Key", "k")]);
    // Simultaneous attempts each store a blob before they learn of one another.
    let attempts = join_all((0..6).map(|at| post(&cluster, at % 3, APPEND, bytes.clone(), &key))).await;
    assert!(attempts.iter().all(|attempt| attempt.0 == 200 && *attempt == attempts[0]), "{attempts:?}");
    let copies = || cluster.blobs_on_disks().iter().filter(|blob| blob.2 == sha256(&bytes)).count();
    until("the copies of the other attempts are deleted", async || copies() == 2).await;
    assert_eq!(post(&cluster, 0, APPEND, "other", &key).await.1["code"], "idempotency_key_reused");

    assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/move", &json!({"from": "/f", "to": "/g"})).await.0, 200);
    assert_eq!(post(&cluster, 1, APPEND, bytes.clone(), &key).await, attempts[0]);
    assert!(cluster.read(&cluster.admin, 2, "/g").await.unwrap() == bytes);

    // A refusal by the precheck is final for its key, although the file appears later.
    let refused = [("Idempotency-Key", "r")];
    assert_eq!(post(&cluster, 0, APPEND, bytes.clone(), &refused).await.0, 404);
    file(&client(&cluster, &cluster.admin), "f").await;
    assert_eq!(post(&cluster, 0, APPEND, bytes.clone(), &refused).await.0, 404);
    assert_eq!(copies(), 2);
    expect_clean(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_is_renewed_while_writes_are_shed() {
    let cluster = Cluster::set_up(Setup::new(1, 1).with("RINGMASTER__SHEDDING__WRITES", "2")).await;
    let lease = post(&cluster, 0, "/fs/lease", "{}", &[]).await.1["id"].clone();
    // A large unfinished body holds this user's only slot.
    let (release, released) = oneshot::channel::<()>();
    let end = stream::once(released).map(|_| "{}".to_owned());
    let slow = reqwest::Body::wrap_stream(stream::iter([" ".repeat(20_000)]).chain(end).map(Ok::<_, Infallible>));
    let renew = async {
        let is_held = |line: &str| line.ends_with("{class=\"writes\"} 1");
        until("the slot is held", async || cluster.metrics(&cluster.nodes[0]).await.lines().any(is_held)).await;
        let write = async || post(&cluster, 0, "/fs/draft/close", r#"{"draft":1}"#, &[]).await.1;
        until("writes are shed", async || write().await["code"] == "overloaded").await;
        assert_eq!(post(&cluster, 0, "/fs/lease", json!({"lease": lease}).to_string(), &[]).await.0, 200);
        drop(release);
    };
    join(post(&cluster, 0, "/mkdir", slow, &[]), renew).await;
}
