//! Writes whose session ends, or whose file is locked, while their bytes are arriving.

use reqwest::{Method, RequestBuilder};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

use super::{EXTENT, OFFSET_OCTETS, header, request, send, set_policy, tus};
use ringmaster_harness::{Cluster, Setup, User, files_below, noise, until};

/// Whether a file server is receiving a copy. Its periodic disk probe writes to the same folder.
fn is_arriving(cluster: &Cluster) -> bool {
    cluster.servers.iter().flat_map(|server| files_below(&server.data.join("tmp"))).any(|file| !file.ends_with("probe"))
}

/// Sends `first` and two more bytes as the body of `request`. The session of `user` ends before those two.
async fn log_out_during(cluster: &Cluster, user: &User, request: RequestBuilder, first: &[u8]) -> u16 {
    until("earlier writes have ended", async || !is_arriving(cluster)).await;
    let (mut writer, body) = tokio::io::duplex(1 << 16);
    let sending = send(request.body(reqwest::Body::wrap_stream(tokio_util::io::ReaderStream::new(body))));
    let meanwhile = async {
        writer.write_all(first).await.expect("it is sent");
        if first.len() > EXTENT {
            let has_extent = async || cluster.get(0, "/uploads").await.1["uploads"][0]["stored"] == EXTENT;
            until("the first extent is committed", has_extent).await;
        }
        until("bytes are arriving at a file server", async || is_arriving(cluster)).await;
        assert_eq!(cluster.post(user, 0, "/logout", &json!({})).await.0, 204);
        writer.write_all(b"..").await.expect("it is sent");
        drop(writer);
    };
    tokio::join!(sending, meanwhile).0.status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_commits_after_its_session_has_ended() {
    // A copy that is to be packed stays in memory until it is complete, where the test could not see it arrive.
    let cluster = Cluster::set_up(Setup::new(1, 2).without_packs()).await;
    let admin = &cluster.admin;
    set_policy(&cluster, json!({"extent_bytes": EXTENT})).await;
    assert_eq!(cluster.put_with_retry(admin, 0, "/write?path=/f", b"before").await.0, 201);
    let (small, large) = (noise(1, 1 << 20), noise(2, EXTENT + (1 << 20)));

    for (key, first) in [("small", &small), ("large", &large)] {
        let user = cluster.log_in("admin").await;
        let update = request(&cluster, &user, Method::PUT, "/update?path=/f").header("Idempotency-Key", key);
        assert_eq!(log_out_during(&cluster, &user, update, first).await, 401, "{key}");
    }
    until("the refused upload is cleaned up", async || cluster.get(0, "/uploads").await.1["uploads"] == json!([]))
        .await;

    let user = cluster.log_in("admin").await;
    let parts = cluster.post(admin, 0, "/uploads/parts", &json!({"path": "/parts"})).await.1;
    let call = format!("/uploads/parts/{}?part=1", parts["upload_id"].as_str().expect("an id"));
    assert_eq!(log_out_during(&cluster, &user, request(&cluster, &user, Method::PUT, &call), &small).await, 401);

    let user = cluster.log_in("admin").await;
    let begin = tus(&cluster, &user, Method::POST, "/uploads?path=/f&update=true");
    let location = header(&send(begin.header("Upload-Length", small.len() + 2)).await, "location");
    let patch = |user| {
        tus(&cluster, user, Method::PATCH, &location).header("Content-Type", OFFSET_OCTETS).header("Upload-Offset", 0)
    };
    assert_eq!(log_out_during(&cluster, &user, patch(&user), &small).await, 401);
    assert_eq!(cluster.read(admin, 0, "/f").await, Ok(b"before".to_vec()));

    // The upload belongs to the user, so another session continues it.
    let whole = [&small[..], b".."].concat();
    assert_eq!(send(patch(admin).body(whole.clone())).await.status(), 204);
    assert_eq!(cluster.read(admin, 0, "/f").await, Ok(whole));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_after_the_first_extent_is_recorded_under_the_key() {
    let cluster = Cluster::set_up(Setup::new(1, 2).without_packs()).await;
    let admin = &cluster.admin;
    set_policy(&cluster, json!({"extent_bytes": EXTENT})).await;
    assert_eq!(cluster.put_with_retry(admin, 0, "/write?path=/f", b"before").await.0, 201);
    let update = || request(&cluster, admin, Method::PUT, "/update?path=/f").header("Idempotency-Key", "key");
    let bytes = noise(1, EXTENT + 2);

    let (mut writer, body) = tokio::io::duplex(1 << 16);
    let sending = send(update().body(reqwest::Body::wrap_stream(tokio_util::io::ReaderStream::new(body))));
    let locking = async {
        let (first, rest) = bytes.split_at(1 << 20);
        writer.write_all(first).await.expect("it is sent");
        until("bytes are arriving at a file server", async || is_arriving(&cluster)).await;
        let lock = cluster.post(admin, 0, "/lock", &json!({"path": "/f"})).await.1;
        writer.write_all(rest).await.expect("it is sent");
        drop(writer);
        lock
    };
    let (refused, lock) = tokio::join!(sending, locking);
    assert_eq!(refused.status(), 423);

    assert_eq!(cluster.post(admin, 0, "/unlock", &json!({"lock_token": lock["lock_token"]})).await.0, 204);
    assert_eq!(send(update().body("other")).await.status(), 423);
    assert_eq!(cluster.read(admin, 0, "/f").await, Ok(b"before".to_vec()));
}
