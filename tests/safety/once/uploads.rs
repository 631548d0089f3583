//! Retries of requests that create uploads.

use reqwest::{Method, Response};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{OFFSET_OCTETS, header, request, send, set_policy, tus};
use ringmaster_harness::{Cluster, Process, Setup, until};

/// A cluster that keeps neither old versions nor trash.
async fn cluster_without_retention() -> Cluster {
    let cluster = Cluster::start(1, 2).await;
    set_policy(&cluster, json!({"versions_keep": 0, "trash_ms": 0})).await;
    cluster
}

/// `POST /uploads` with all of its bytes.
async fn upload(cluster: &Cluster, query: &str, key: &str, bytes: &'static str) -> Response {
    let request = tus(cluster, &cluster.admin, Method::POST, &format!("/uploads?{query}"));
    let request = request.header("Upload-Length", bytes.len()).header("Content-Type", OFFSET_OCTETS);
    send(request.header("Idempotency-Key", key).body(bytes)).await
}

fn summary(response: &Response) -> (u16, [String; 3]) {
    (response.status().as_u16(), ["location", "etag", "upload-offset"].map(|name| header(response, name)))
}

async fn delete(cluster: &Cluster, path: &str) {
    assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/delete", &json!({"path": path})).await.0, 204);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_upload_gets_the_first_response_and_undoes_nothing() {
    let cluster = cluster_without_retention().await;
    let admin = &cluster.admin;
    assert_eq!(cluster.put_with_retry(admin, 0, "/write?path=/f", b"first").await.0, 201);
    let first = summary(&upload(&cluster, "path=/f&update=true", "key", "second").await);
    assert_eq!(cluster.put_with_retry(admin, 0, "/update?path=/f", b"third").await.0, 200);

    assert_eq!(summary(&upload(&cluster, "path=/f&update=true", "key", "second").await), first);
    assert_eq!(upload(&cluster, "path=/f&update=true", "key", "other!").await.status(), 422, "other bytes");
    assert_eq!(upload(&cluster, "path=/g", "key", "second").await.status(), 422, "another target");
    assert_eq!(cluster.read(admin, 0, "/f").await, Ok(b"third".to_vec()));

    let location = &first.1[0];
    assert_eq!(header(&send(tus(&cluster, admin, Method::HEAD, location)).await, "etag"), first.1[1]);
    let finish = json!({"upload_id": location.rsplit('/').next()});
    let (status, stat) = cluster.post(admin, 0, "/uploads/finish", &finish).await;
    assert_eq!((status, &stat["version"]), (200, &json!(2)), "{stat}");

    let empty = summary(&upload(&cluster, "path=/empty", "empty", "").await);
    delete(&cluster, "/empty").await;
    assert_eq!(summary(&upload(&cluster, "path=/empty", "empty", "").await), empty);
    assert_eq!(cluster.read(admin, 0, "/empty").await, Err(404), "a deleted file stays deleted");
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_key_creates_an_upload_with_a_new_id() {
    let cluster = cluster_without_retention().await;
    set_policy(&cluster, json!({"operation_ttl_ms": 1000})).await;
    let first = header(&upload(&cluster, "path=/f", "key", "one").await, "location");
    delete(&cluster, "/f").await;
    let mut second = first.clone();
    until("the key is forgotten", async || {
        let response = upload(&cluster, "path=/f", "key", "two").await;
        let is_new = response.status() == 201;
        if is_new {
            second = header(&response, "location");
        }
        is_new
    })
    .await;
    assert_ne!(first, second);
    assert_eq!(cluster.read(&cluster.admin, 0, "/f").await, Ok(b"two".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_upload_is_not_acknowledged_unless_it_became_a_file() {
    let cluster = cluster_without_retention().await;
    let admin = &cluster.admin;
    let begin = async |query: &str, key: &str| {
        let request = tus(&cluster, admin, Method::POST, &format!("/uploads?{query}")).header("Upload-Length", 5);
        header(&send(request.header("Idempotency-Key", key)).await, "location")
    };

    let abandoned = begin("path=/abandoned", "abandoned").await;
    assert_eq!(send(tus(&cluster, admin, Method::DELETE, &abandoned)).await.status(), 204);
    assert_eq!(upload(&cluster, "path=/abandoned", "abandoned", "bytes").await.status(), 409);

    // All bytes arrive, and the path is taken by then.
    let refused = begin("path=/taken", "refused").await;
    assert_eq!(cluster.put_with_retry(admin, 0, "/write?path=/taken", b"other").await.0, 201);
    let patch = tus(&cluster, admin, Method::PATCH, &refused).header("Content-Type", OFFSET_OCTETS);
    assert_eq!(send(patch.header("Upload-Offset", 0).body("bytes")).await.status(), 409);
    assert_eq!(upload(&cluster, "path=/taken", "refused", "bytes").await.status(), 409);
    delete(&cluster, "/taken").await;
    assert_eq!(upload(&cluster, "path=/taken", "refused", "bytes").await.status(), 201);
    assert_eq!(cluster.read(admin, 0, "/taken").await, Ok(b"bytes".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_multipart_upload_undoes_nothing() {
    let cluster = cluster_without_retention().await;
    let admin = &cluster.admin;
    let begin = async || {
        let request = request(&cluster, admin, Method::POST, "/uploads/parts").header("Idempotency-Key", "key");
        let response = send(request.json(&json!({"path": "/f"}))).await;
        (response.status().as_u16(), response.json::<Value>().await.expect("JSON"))
    };
    let first = begin().await;
    let call = format!("/uploads/parts/{}", first.1["upload_id"].as_str().expect("an id"));
    let part = cluster.put(admin, 0, &format!("{call}?part=1"), "bytes", &[]).await.1;
    let (complete, list) = (format!("{call}/complete"), json!({"parts": [{"part": 1, "sha256": part["sha256"]}]}));
    let (status, stat) = cluster.post(admin, 0, &complete, &list).await;
    assert_eq!(status, 200, "{stat}");
    delete(&cluster, "/f").await;

    assert_eq!(begin().await, first);
    assert_eq!(cluster.put(admin, 0, &format!("{call}?part=1"), "bytes", &[]).await.0, 404);
    assert_eq!(cluster.post(admin, 0, &complete, &list).await, (200, stat));
    assert_eq!(cluster.read(admin, 0, "/f").await, Err(404));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_key_may_begin_and_finish_an_upload() {
    let cluster = cluster_without_retention().await;
    let admin = &cluster.admin;
    let keyed = |method, call: &str| tus(&cluster, admin, method, call).header("Idempotency-Key", "key");
    let location = header(&send(keyed(Method::POST, "/uploads?path=/f").header("Upload-Length", 5)).await, "location");
    assert_eq!(cluster.put_with_retry(admin, 0, "/write?path=/f", b"other").await.0, 201);
    let patch = keyed(Method::PATCH, &location).header("Content-Type", OFFSET_OCTETS).header("Upload-Offset", 0);
    assert_eq!(send(patch.body("bytes")).await.status(), 409);
    let finish = json!({"upload_id": location.rsplit('/').next(), "path": "/g"});
    assert_eq!(send(keyed(Method::POST, "/uploads/finish").json(&finish)).await.status(), 200);
    assert_eq!(cluster.read(admin, 0, "/g").await, Ok(b"bytes".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_bytes_of_an_outdated_update_fail_its_precondition() {
    let cluster = cluster_without_retention().await;
    let admin = &cluster.admin;
    let etag = header(&upload(&cluster, "path=/f", "key", "first").await, "etag");
    let begin = tus(&cluster, admin, Method::POST, "/uploads?path=/f&update=true").header("If-Match", etag);
    let location = header(&send(begin.header("Upload-Length", 5)).await, "location");
    assert_eq!(cluster.put_with_retry(admin, 0, "/update?path=/f", b"other").await.0, 200);
    let patch = tus(&cluster, admin, Method::PATCH, &location).header("Content-Type", OFFSET_OCTETS);
    assert_eq!(send(patch.header("Upload-Offset", 0).body("bytes")).await.status(), 412);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_parent_that_a_multipart_upload_creates_outlives_its_file() {
    let cluster = cluster_without_retention().await;
    let admin = &cluster.admin;
    let begun = cluster.post(admin, 0, "/uploads/parts", &json!({"path": "/parent/f"})).await.1;
    let call = format!("/uploads/parts/{}", begun["upload_id"].as_str().expect("an id"));
    let part = cluster.put(admin, 0, &format!("{call}?part=1"), "bytes", &[]).await.1;
    let list = json!({"parts": [{"part": 1, "sha256": part["sha256"]}]});
    assert_eq!(cluster.post(admin, 0, &format!("{call}/complete"), &list).await.0, 200);
    delete(&cluster, "/parent/f").await;
    assert_eq!(send(request(&cluster, admin, Method::GET, "/stat?path=/parent")).await.status(), 200);
}

fn signal(process: &Process, name: &str) {
    let status = std::process::Command::new("kill").args([name, &process.pid().to_string()]).status();
    assert!(status.expect("kill runs").success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lagging_follower_never_serves_the_bytes_of_a_deleted_upload_with_the_same_key() {
    let cluster = Cluster::set_up(Setup::new(3, 1).with_long_election_timeout()).await;
    set_policy(&cluster, json!({"versions_keep": 0, "trash_ms": 0, "operation_ttl_ms": 1000})).await;
    // Uploads go to the first node, so the one that lags is another follower.
    let lagging = if cluster.leader().await == 1 { 2 } else { 1 };
    let first = header(&upload(&cluster, "path=/f", "key", "old bytes").await, "location");
    assert_eq!(cluster.read(&cluster.admin, lagging, "/f").await, Ok(b"old bytes".to_vec()));

    signal(&cluster.nodes[lagging], "-STOP");
    delete(&cluster, "/f").await;
    until("the key is forgotten", async || {
        let response = upload(&cluster, "path=/f", "key", "new bytes").await;
        response.status() == 201 && header(&response, "location") != first
    })
    .await;
    // These reads wait in the follower's sockets, and race with the entries that it has missed.
    let (address, token) = (cluster.nodes[lagging].ports[0].address(), &cluster.admin.token);
    let read = format!(
        "GET /read?path=/f HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\r\n"
    );
    let mut connections = Vec::new();
    for _ in 0..16 {
        let mut connection = TcpStream::connect(&address).await.expect("the kernel accepts it");
        connection.write_all(read.as_bytes()).await.expect("sent");
        connections.push(connection);
    }
    signal(&cluster.nodes[lagging], "-CONT");
    for mut connection in connections {
        let mut response = String::new();
        connection.read_to_string(&mut response).await.expect("a response");
        let is_current = response.starts_with("HTTP/1.1 200") && response.ends_with("new bytes");
        assert!(is_current || response.starts_with("HTTP/1.1 503"), "{response}");
    }
    until("the follower serves the new file", async || {
        cluster.read(&cluster.admin, lagging, "/f").await == Ok(b"new bytes".to_vec())
    })
    .await;
}
