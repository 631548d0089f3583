//! An access key acts for its user at every node, within its scope and lifetime.

use reqwest::Method;
use serde_json::{Value, json};

use crate::accounts::out;
use ringmaster_harness::{Cluster, PASSWORD, User, until};

/// A client that authenticates with an access key and its secret.
struct KeyClient {
    access: String,
    secret: String,
}

impl KeyClient {
    fn from_json(created: &Value) -> Self {
        let field = |from_json: &str| {
            created[from_json].as_str().unwrap_or_else(|| panic!("{from_json}: {created}")).to_owned()
        };
        Self { access: field("access_key"), secret: field("secret_key") }
    }

    async fn create(cluster: &Cluster, user: &User, key_request: &Value) -> Self {
        let (status, created) = cluster.post(user, 0, "/keys", key_request).await;
        assert_eq!(status, 201, "{created}");
        Self::from_json(&created)
    }

    async fn send(&self, cluster: &Cluster, node: usize, method: Method, call: &str, body: Vec<u8>) -> (u16, Vec<u8>) {
        let request = cluster.http.request(method, format!("{}{call}", cluster.url(node)));
        let response = request.basic_auth(&self.access, Some(&self.secret)).body(body).send().await.expect("an answer");
        (response.status().as_u16(), response.bytes().await.expect("all of it").to_vec())
    }

    async fn get(&self, cluster: &Cluster, node: usize, call: &str) -> (u16, Vec<u8>) {
        self.send(cluster, node, Method::GET, call, Vec::new()).await
    }

    async fn put(&self, cluster: &Cluster, node: usize, path: &str) -> u16 {
        self.send(cluster, node, Method::PUT, &format!("/write?path={path}"), b"bytes".to_vec()).await.0
    }

    async fn post(&self, cluster: &Cluster, node: usize, call: &str, body: &Value) -> u16 {
        self.send(cluster, node, Method::POST, call, body.to_string().into_bytes()).await.0
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn access_key_works_at_every_node_within_its_scope() {
    let cluster = Cluster::start(3, 2).await;
    let bob = cluster.user("bob").await;
    for path in ["/in", "/in/deep", "/out"] {
        assert_eq!(cluster.post(&bob, 0, "/mkdir", &json!({"path": path})).await.0, 201);
    }
    let everywhere = KeyClient::create(&cluster, &bob, &json!({"name": "all", "permission": "write"})).await;
    let bound = KeyClient::create(&cluster, &bob, &json!({"name": "in", "permission": "write", "path": "/in"})).await;
    let reader = KeyClient::create(&cluster, &bob, &json!({"name": "look", "permission": "read"})).await;
    for node in 0..3 {
        assert_eq!(everywhere.put(&cluster, node, &format!("/out/{node}")).await, 201);
        assert_eq!(bound.put(&cluster, node, &format!("/in/deep/{node}")).await, 201);
        assert_eq!(reader.put(&cluster, node, &format!("/in/other{node}")).await, 403);
        for key in [&everywhere, &bound, &reader] {
            let read = key.get(&cluster, node, &format!("/read?path=/in/deep/{node}")).await;
            assert_eq!(read, (200, b"bytes".to_vec()));
        }
        assert_eq!(everywhere.get(&cluster, node, "/read?path=/out/0").await.0, 200);

        // Everything outside the key's directory is invisible.
        for call in ["/read?path=/out/0", "/stat?path=/out", "/list?path=/out"] {
            let (status, response) = bound.get(&cluster, node, call).await;
            assert!([403, 404].contains(&status), "{call}: {status} {}", String::from_utf8_lossy(&response));
        }
        let shown = String::from_utf8(bound.get(&cluster, node, "/all").await.1).expect("text");
        assert!(shown.contains("/in/deep/0") && !shown.contains("/out"), "{shown}");
        let into = json!({"from": "/in/deep/0", "to": "/out/stolen"});
        assert!([403, 404].contains(&bound.post(&cluster, node, "/move", &into).await));
    }

    // Calls that require a login session.
    for (call, body) in [
        ("/share", json!({"path": "/in", "username": "admin", "permission": "read"})),
        ("/delete", json!({"path": "/out/0", "permanently": true})),
        ("/trash/empty", json!({})),
        ("/keys", json!({"name": "another", "permission": "write"})),
        ("/sessions/end", json!({"all": true})),
        ("/password", json!({"old_password": PASSWORD, "new_password": "another good password"})),
    ] {
        assert_eq!(everywhere.post(&cluster, 1, call, &body).await, 403, "{call}");
    }
    assert_eq!(everywhere.get(&cluster, 2, "/keys").await.0, 403);
    assert_eq!(cluster.get_as(&bob, 2, "/sessions").await.0, 200, "his session goes on");

    // A key may move its user's files to the trash.
    assert_eq!(everywhere.post(&cluster, 1, "/delete", &json!({"path": "/out/0"})).await, 204);
    assert_eq!(cluster.get_as(&bob, 0, "/stat?path=/out/0").await.0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn key_creation_is_idempotent_and_revocation_reaches_every_node() {
    let cluster = Cluster::start(3, 1).await;
    let bob = cluster.user("bob").await;
    let create = async |node: usize, name: &str| {
        let request = cluster.http.post(format!("{}/keys", cluster.url(node))).bearer_auth(&bob.token);
        let request = request.header("Idempotency-Key", "k").json(&json!({"name": name, "permission": "write"}));
        let response = request.send().await.expect("an answer");
        (response.status().as_u16(), response.json::<Value>().await.expect("JSON"))
    };
    let (status, created) = create(0, "first").await;
    assert_eq!(status, 201, "{created}");
    assert_eq!(create(1, "first").await, (201, created.clone()), "the same request, the same key");
    assert_eq!(create(2, "other").await.0, 422);
    let key = KeyClient::from_json(&created);
    let listed = cluster.get_as(&bob, 2, "/keys").await.1;
    assert_eq!(listed["keys"].as_array().map(Vec::len), Some(1), "{listed}");
    assert!(!listed.to_string().contains(&key.secret), "nobody is shown the secret again");

    // The access key alone, the secret alone and a password are all rejected.
    let wrong = [(&*key.access, "0000"), (&*key.access, ""), ("bob", PASSWORD), ("0".repeat(32).leak(), &*key.secret)];
    for (access, secret) in wrong {
        let wrong = KeyClient { access: access.to_owned(), secret: secret.to_owned() };
        assert_eq!(wrong.get(&cluster, 0, "/all").await.0, 401, "{access}");
    }

    // Only its owner can revoke a key.
    let revoke = async |user: &User, access: &str| {
        let request = cluster.http.delete(format!("{}/keys/{access}", cluster.url(1))).bearer_auth(&user.token);
        request.send().await.expect("an answer").status().as_u16()
    };
    assert_eq!(revoke(&cluster.admin, &key.access).await, 404);
    assert_eq!(revoke(&bob, "no key").await, 400);
    assert_eq!(key.put(&cluster, 0, "/a").await, 201);
    until("its use is written down", async || {
        !cluster.get_as(&bob, 0, "/keys").await.1["keys"][0]["seen_at"].is_null()
    })
    .await;
    assert_eq!(revoke(&bob, &key.access).await, 204);
    assert_eq!(revoke(&bob, &key.access).await, 404);
    for node in 0..3 {
        assert_eq!(key.get(&cluster, node, "/all").await.0, 401, "at node {node}");
        assert_eq!(key.put(&cluster, node, &format!("/b{node}")).await, 401, "at node {node}");
    }

    // The keys of a disabled user are rejected.
    let other = KeyClient::create(&cluster, &bob, &json!({"name": "second", "permission": "write"})).await;
    out(&cluster, Some(&cluster.admin), &["users", "disable", "bob"], 0);
    for node in 0..3 {
        assert!([401, 403].contains(&other.put(&cluster, node, &format!("/c{node}")).await));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_creates_lists_and_revokes_keys() {
    let cluster = Cluster::start(1, 1).await;
    let bob = cluster.user("bob").await;
    cluster.post(&bob, 0, "/mkdir", &json!({"path": "/backup"})).await;
    let output = out(&cluster, Some(&bob), &["key", "make", "nightly", "/backup", "--read-only", "--ttl", "90d"], 0);
    let field = |of: &str| {
        let line = output.lines().find_map(|line| line.strip_prefix(of)).unwrap_or_else(|| panic!("{of}: {output}"));
        line.trim().to_owned()
    };
    let key = KeyClient { access: field("access key:"), secret: field("secret key:") };
    assert_eq!(key.get(&cluster, 0, "/list?path=/backup").await.0, 200);
    let shown = out(&cluster, Some(&bob), &["key", "ls"], 0);
    assert!(["nightly", "/backup", "read", &key.access].iter().all(|reported| shown.contains(reported)), "{shown}");
    out(&cluster, Some(&bob), &["key", "revoke", &key.access], 0);
    let again = out(&cluster, Some(&bob), &["key", "revoke", &key.access], 1);
    assert!(again.contains("no such access key"), "{again}");
    assert_eq!(key.get(&cluster, 0, "/list?path=/backup").await.0, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_opens_one_file_or_folder_without_an_account() {
    let cluster = Cluster::start(3, 2).await;
    let bob = cluster.user("bob").await;
    for path in ["/trip/a%3Cb%3E.txt", "/trip/deep/c.txt", "/private"] {
        assert_eq!(cluster.put_with_retry(&bob, 0, &format!("/write?path={path}"), b"bytes").await.0, 201);
    }
    let follow = async |node: usize, link: &str| {
        let response = cluster.http.get(format!("{}{link}", cluster.url(node))).send().await.expect("an answer");
        (response.status().as_u16(), response.bytes().await.expect("all of it").to_vec())
    };
    let by_hand = |arguments: &[&str]| {
        let url: reqwest::Url = out(&cluster, Some(&bob), arguments, 0).trim().parse().expect("a url");
        url.path().to_owned()
    };

    let file = by_hand(&["link", "/trip/deep/c.txt"]);
    let folder = by_hand(&["link", "/trip", "--ttl", "1h"]);
    for node in 0..3 {
        assert_eq!(follow(node, &file).await, (200, b"bytes".to_vec()), "at node {node}");
        let (status, page) = follow(node, &folder).await;
        let page = String::from_utf8(page).expect("text");
        assert!(status == 200 && page.contains("a&lt;b&gt;.txt") && page.contains("?path=/deep\""), "{page}");
        assert!(!page.contains("private") && page.contains("Shared by bob"), "{page}");
    }
    assert_eq!(follow(1, &format!("{folder}?path=/deep/c.txt")).await, (200, b"bytes".to_vec()));
    assert!(follow(1, &format!("{folder}?path=/deep")).await.1.starts_with(b"<!doctype html>"));
    assert!(follow(1, &format!("{folder}?download=trip.zip")).await.1.starts_with(b"PK"));
    for (outside, status) in [("?path=/../private", 400), ("?path=/none", 404), ("?path=/trip/deep", 404)] {
        assert_eq!(follow(2, &format!("{folder}{outside}")).await.0, status, "{outside}");
    }

    // A key with broader rights gets no link URL, and a URL constructed for it is rejected.
    for key_request in
        [json!({"name": "a", "permission": "write", "path": "/trip"}), json!({"name": "b", "permission": "read"})]
    {
        let created = cluster.post(&bob, 0, "/keys", &key_request).await.1;
        assert!(created["link"].is_null(), "{created}");
        let key = KeyClient::from_json(&created);
        let access_key = ringmaster::domain::AccessKey::parse(&key.access).expect("one");
        let link = ringmaster::protocol::keys::link_of(access_key, &key.secret);
        assert_eq!(follow(0, &format!("/link/{link}")).await.0, 404);
    }

    let listed = cluster.get_as(&bob, 0, "/keys").await.1;
    let key = listed["keys"].as_array().expect("a list").iter().find(|key| key["name"] == "link to /trip/deep/c.txt");
    let revoke =
        format!("{}/keys/{}", cluster.url(2), key.expect("it is listed")["access_key"].as_str().expect("text"));
    assert_eq!(cluster.http.delete(revoke).bearer_auth(&bob.token).send().await.expect("an answer").status(), 204);
    for node in 0..3 {
        assert_eq!(follow(node, &file).await.0, 404, "it was revoked");
    }
    assert_eq!(follow(0, "/link/none").await.0, 404);
}
