//! Links with a password or a download limit, and shares that await acceptance.

use reqwest::redirect::Policy;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use crate::accounts::out;
use ringmaster_harness::{Cluster, User};

const BYTES: &[u8] = b"for some";

/// A browser without an account, which stores the cookie of one link.
struct Guest {
    http: reqwest::Client,
    cookie: Option<String>,
}

struct GuestResponse {
    status: u16,
    /// The redirect target.
    location: Option<String>,
    has_retry_after: bool,
    body: Vec<u8>,
}

impl GuestResponse {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

impl Guest {
    fn new() -> Self {
        Self {
            http: reqwest::Client::builder().no_proxy().redirect(Policy::none()).build().expect("a client"),
            cookie: None,
        }
    }

    async fn send(&mut self, request: RequestBuilder) -> GuestResponse {
        let mut request = request.header("Accept", "text/html,*/*");
        if let Some(cookie) = &self.cookie {
            request = request.header("Cookie", cookie);
        }
        let response = request.send().await.expect("an answer");
        let header = |name: &str| response.headers().get(name).map(|value| value.to_str().expect("text").to_owned());
        if let Some(set) = header("set-cookie") {
            assert!(set.contains("; Path=/link/") && set.contains("HttpOnly; SameSite=Lax"), "{set}");
            self.cookie = set.split(';').next().map(str::to_owned);
        }
        let (location, has_retry_after) = (header("location"), header("retry-after").is_some());
        GuestResponse {
            status: response.status().as_u16(),
            location,
            has_retry_after,
            body: response.bytes().await.expect("all of it").to_vec(),
        }
    }

    async fn get(&mut self, cluster: &Cluster, node: usize, path: &str) -> GuestResponse {
        let request = self.http.get(format!("{}{path}", cluster.url(node)));
        self.send(request).await
    }

    async fn post(&mut self, cluster: &Cluster, node: usize, link: &str, form: &str) -> GuestResponse {
        let request = self.http.request(Method::POST, format!("{}{link}", cluster.url(node)));
        let request = request.header("Content-Type", "application/x-www-form-urlencoded").body(form.to_owned());
        self.send(request).await
    }
}

/// Creates a link with the CLI and returns the path of its URL.
fn link(cluster: &Cluster, user: &User, arguments: &[&str]) -> String {
    let url: reqwest::Url = out(cluster, Some(user), arguments, 0).trim().parse().expect("a url");
    url.path().to_owned()
}

async fn find_key(cluster: &Cluster, user: &User, name: &str) -> Value {
    let keys = cluster.get_as(user, 1, "/keys").await.1;
    let found = keys["keys"].as_array().expect("a list").iter().find(|key| key["name"] == name).cloned();
    found.unwrap_or_else(|| panic!("{name} is not listed: {keys}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn download_limit_applies_across_nodes() {
    let cluster = Cluster::start(3, 2).await;
    let bob = cluster.user("bob").await;
    assert_eq!(cluster.put_with_retry(&bob, 0, "/write?path=/report%E2%80%AEfdp.exe", BYTES).await.0, 201);
    let name = "/report\u{202e}fdp.exe";
    let link = link(&cluster, &bob, &["link", name, "--downloads", "3", "--ttl", "1h"]);

    // Viewing the landing page does not count as a download.
    for node in [0, 1, 2, 0, 1, 2] {
        let page = Guest::new().get(&cluster, node, &link).await;
        let text = page.text();
        assert!(page.status == 200 && text.contains("<form method=\"post\">"), "{text}");
        assert!(text.contains("report\\u{202e}fdp.exe") && !text.contains('\u{202e}'), "{text}");
        let program = cluster.http.get(format!("{}{link}", cluster.url(node))).send().await.expect("an answer");
        assert_eq!(program.status(), 403);
    }

    // Twelve concurrent downloads, spread over the nodes.
    let visits = (0..12).map(|at| {
        let (cluster, link) = (&cluster, &link);
        async move {
            let mut guest = Guest::new();
            (guest.post(cluster, at % 3, link, &format!("visitor={at}")).await, guest)
        }
    });
    let (mut let_in, mut refused) = (Vec::new(), 0);
    for (output, guest) in futures_util::future::join_all(visits).await {
        match output.status {
            303 => let_in.push((output.location.expect("it is sent on"), guest)),
            404 => refused += 1,
            other => panic!("{other}: {}", output.text()),
        }
    }
    assert_eq!((let_in.len(), refused), (3, 9));
    for (location, guest) in &mut let_in {
        for node in 0..3 {
            let file = guest.get(&cluster, node, location).await;
            assert_eq!((file.status, &*file.body), (200, BYTES), "at node {node}");
        }
        assert_eq!(guest.post(&cluster, 0, &link, "").await.status, 303, "who comes again is not counted again");
    }
    assert_eq!(Guest::new().get(&cluster, 1, &link).await.status, 404);
    let key = find_key(&cluster, &bob, "link to /report\u{202e}fdp.exe").await;
    assert_eq!(
        (&key["downloads"], &key["downloaded"], &key["password"]),
        (&json!(3), &json!(3), &json!(false)),
        "{key}"
    );
    let shown = out(&cluster, Some(&bob), &["key", "ls"], 0);
    assert!(shown.contains("3 of 3 downloads") && !shown.contains('\u{202e}'), "{shown}");

    // A double click counts once, even before the first response arrives.
    let link_request = json!({"name": "one", "path": name, "permission": "read", "downloads": 1});
    let created = cluster.post(&bob, 0, "/keys", &link_request).await.1;
    let link = created["link"].as_str().expect("a link");
    for node in [0, 2] {
        assert_eq!(Guest::new().post(&cluster, node, link, "visitor=same").await.status, 303);
    }
    assert_eq!(Guest::new().post(&cluster, 1, link, "visitor=other").await.status, 404);

    // The link's access key and secret work in no other API, where downloads would not be counted.
    let field = |of: &str| created[of].as_str().expect("text");
    for node in 0..3 {
        let request = cluster.http.get(format!("{}/read", cluster.url(node))).query(&[("path", name)]);
        let request = request.basic_auth(field("access_key"), Some(field("secret_key")));
        assert_eq!(request.send().await.expect("an answer").status(), 401);
    }
    for (wrong, status) in [
        (json!({"name": "a", "path": name, "permission": "write", "downloads": 1}), 400),
        (json!({"name": "a", "permission": "read", "password": "x"}), 400),
        (json!({"name": "a", "path": name, "permission": "read", "downloads": 0}), 400),
        (json!({"name": "a", "path": name, "permission": "read", "password": ""}), 400),
    ] {
        assert_eq!(cluster.post(&bob, 0, "/keys", &wrong).await.0, status, "{wrong}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn protected_link_requires_its_password() {
    let cluster = Cluster::start(3, 2).await;
    let (ann, bob) = (cluster.user("ann").await, cluster.user("bob").await);
    assert_eq!(cluster.put_with_retry(&ann, 0, "/write?path=/trip/a.txt", BYTES).await.0, 201);
    let share = json!({"path": "/trip", "username": "bob", "permission": "read"});
    assert_eq!(cluster.post(&ann, 0, "/share", &share).await.0, 200);
    let link = link(&cluster, &bob, &["link", "ann:/trip", "--password=let me in"]);
    let find_key = find_key(&cluster, &bob, "link to ann:/trip").await;
    assert_eq!((&find_key["password"], &find_key["downloads"]), (&json!(true), &Value::Null));

    let mut guest = Guest::new();
    let page = guest.get(&cluster, 1, &link).await;
    assert!(page.status == 200 && page.text().contains("type=\"password\"") && !page.text().contains("trip"));
    assert_eq!(guest.get(&cluster, 1, &format!("{link}?path=/a.txt")).await.text().matches("<form").count(), 1);
    assert_eq!(guest.post(&cluster, 1, &link, "password=wrong").await.status, 403);
    assert_eq!(guest.post(&cluster, 1, &link, "").await.status, 403);
    assert_eq!(guest.post(&cluster, 2, &link, "password=let+me+in").await.status, 303);
    for node in 0..3 {
        assert!(guest.get(&cluster, node, &link).await.text().contains("a.txt"));
        assert_eq!(guest.get(&cluster, node, &format!("{link}?path=/a.txt")).await.body, BYTES);
    }
    for node in &cluster.nodes {
        let log = node.log_text();
        assert!(!log.contains("let me in") && !log.contains(&link), "the password, or the link, is in a log");
    }

    // Wrong passwords throttle only this link.
    let link_request = json!({"name": "b", "path": "/trip", "permission": "read", "password": "b"});
    let created = cluster.post(&ann, 0, "/keys", &link_request).await.1;
    let other = created["link"].as_str().expect("a link").to_owned();
    let mut last = 0;
    for _ in 0..12 {
        let output = Guest::new().post(&cluster, 0, &link, "password=guess").await;
        last = output.status;
        assert_eq!(output.has_retry_after, last == 429, "{}", output.text());
    }
    assert_eq!(last, 429);
    assert_eq!(Guest::new().post(&cluster, 0, &link, "password=let+me+in").await.status, 429, "unseen");
    assert_eq!(Guest::new().post(&cluster, 0, &other, "password=b").await.status, 303);

    // The link ends when its creator loses access, even for visitors already admitted.
    let back = json!({"path": "/trip", "username": "bob"});
    assert_eq!(cluster.post(&ann, 0, "/unshare", &back).await.0, 204);
    for node in 0..3 {
        assert_eq!(guest.get(&cluster, node, &link).await.status, 404);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shares_from_unknown_users_can_require_acceptance() {
    let cluster = Cluster::start(3, 1).await;
    let (ann, bob) = (cluster.user("ann").await, cluster.user("bob").await);
    for path in ["/a", "/b", "/c"] {
        assert_eq!(cluster.put_with_retry(&ann, 0, &format!("/write?path={path}"), BYTES).await.0, 201);
    }
    let share = async |path: &str| {
        let link_request = json!({"path": path, "username": "bob", "permission": "read"});
        let (status, granted) = cluster.post(&ann, 0, "/share", &link_request).await;
        assert_eq!(status, 200, "{granted}");
        granted["file_id"].as_u64().expect("an id").to_string()
    };
    let by_hand = |arguments: &[&str]| out(&cluster, Some(&bob), arguments, 0);
    share("/a").await;
    assert!(by_hand(&["shares"]).contains("ann:/a"), "nobody is asked unless he wants it");

    by_hand(&["shares", "--ask-first", "on"]);
    let (b, c) = (share("/b").await, share("/c").await);
    for node in 0..3 {
        for call in ["/shared", "/all"] {
            let shown = cluster.get_as(&bob, node, call).await.1.to_string();
            assert!(shown.contains("/a") && !shown.contains("/b") && !shown.contains("/c"), "{call}: {shown}");
        }
        assert_eq!(cluster.read(&bob, node, "/b&owner=ann").await, Err(404));
        assert_eq!(cluster.get_as(&bob, node, &format!("/stat?file_id={b}")).await.0, 404);
    }
    let waiting = by_hand(&["shares", "--waiting"]);
    assert!(["ann", &b, &c].iter().all(|reported| waiting.contains(reported)), "{waiting}");
    assert!(out(&cluster, Some(&ann), &["shares", "/b"], 0).contains("not accepted yet"));
    by_hand(&["shares", "--accept", &b]);
    by_hand(&["shares", "--decline", &c]);
    assert!(out(&cluster, Some(&bob), &["shares", "--accept", &c], 1).contains("no pending share"));
    assert_eq!(cluster.read(&bob, 2, "/b&owner=ann").await.as_deref(), Ok(BYTES));
    assert_eq!(cluster.read(&bob, 2, "/c&owner=ann").await, Err(404));
    assert!(!out(&cluster, Some(&ann), &["shares", "/c"], 0).contains("bob"));
}
