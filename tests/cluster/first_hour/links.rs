//! Public links: landing pages, listing them, and upload links.

use std::convert::Infallible;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use object_store::aws::AmazonS3Builder;
use object_store::{ObjectStoreExt as _, path::Path};
use reqwest::{Body, Method, RequestBuilder};
use serde_json::{Value, json};

use ringmaster_harness::{Cluster, User, until};

/// The `Accept` header of a browser that opens a URL in a tab.
const BROWSER_ACCEPT: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";
/// The default of Java's `HttpURLConnection`.
const JAVA_ACCEPT: &str = "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2";

async fn send(request: RequestBuilder) -> (u16, String) {
    let response = request.send().await.expect("a response");
    (response.status().as_u16(), String::from_utf8_lossy(&response.bytes().await.expect("a body")).into_owned())
}

fn request(cluster: &Cluster, method: Method, node: usize, path: &str) -> RequestBuilder {
    cluster.http.request(method, format!("{}{path}", cluster.url(node)))
}

async fn get(cluster: &Cluster, path: &str, accept: &str) -> (u16, String) {
    send(request(cluster, Method::GET, 0, path).header("Accept", accept)).await
}

async fn put(cluster: &Cluster, node: usize, path: &str, body: impl Into<Body>) -> (u16, String) {
    send(request(cluster, Method::PUT, node, path).body(body)).await
}

/// Creates a link and returns its path and the whole response.
async fn create(cluster: &Cluster, user: &User, endpoint: &str, mut fields: Value) -> (String, Value) {
    fields["name"] = json!("test");
    let (status, created) = cluster.post_with_retry(user, 0, endpoint, &fields).await;
    assert_eq!(status, 201, "{created}");
    (created["link"].as_str().expect("a link").to_owned(), created)
}

/// One field of each element of a list.
fn field_values(list: &Value, field: &str) -> Vec<String> {
    list.as_array().expect("a list").iter().map(|item| item[field].as_str().expect("text").to_owned()).collect()
}

fn assert_refused((status, body): (u16, String), expected: u16, text: &str) {
    assert!(status == expected && body.contains(text), "expected {expected} with {text:?}, got {status} {body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn browsers_get_a_page_programs_get_bytes_and_creators_see_their_links() {
    let cluster = Cluster::start(1, 1).await;
    let (ann, bob) = (cluster.user("ann").await, cluster.user("bob").await);
    for name in ["202.jpg", "2010.jpg", "201.jpg", "zoo/%22%3E%3Cb%3E.html"] {
        assert_eq!(cluster.put_with_retry(&ann, 0, &format!("/write?path=/trip/{name}"), b"<script>").await.0, 201);
    }
    let link = async |path: &str, mut terms: Value| {
        (terms["path"], terms["permission"]) = (json!(path), json!("read"));
        create(&cluster, &ann, "/keys", terms).await
    };

    let (file, key) = link("/trip/201.jpg", json!({})).await;
    let page = get(&cluster, &file, BROWSER_ACCEPT).await.1;
    for part in ["<h1>201.jpg</h1>", "8 B · Shared by ann", "<img src=\"?raw=true\"", "?download=201.jpg"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("trip"), "{page}");
    for (query, accept) in
        [("", "*/*"), ("", JAVA_ACCEPT), ("?raw=true", BROWSER_ACCEPT), ("?download=a", BROWSER_ACCEPT)]
    {
        assert_eq!(get(&cluster, &format!("{file}{query}"), accept).await, (200, "<script>".to_owned()), "{accept}");
    }

    let (folder, _) = link("/trip", json!({})).await;
    let page = get(&cluster, &folder, BROWSER_ACCEPT).await.1;
    let places = [">zoo/<", ">201.jpg<", ">202.jpg<", ">2010.jpg<"].map(|name| page.find(name).expect("it is listed"));
    assert!(places.is_sorted() && page.contains("Shared by ann"), "{page}");
    let html = format!("{folder}?path=/zoo/%22%3E%3Cb%3E.html");
    let page = get(&cluster, &html, BROWSER_ACCEPT).await.1;
    assert!(page.contains("data-text") && !page.contains("<b>") && !page.contains("<script>"), "{page}");
    let raw = request(&cluster, Method::GET, 0, &format!("{html}&raw=true")).send().await.expect("a response");
    assert_eq!(raw.headers()["content-security-policy"], "sandbox");

    // A preview neither bypasses a password or limit nor counts as a download.
    let (limited, _) = link("/trip/202.jpg", json!({"downloads": 1})).await;
    let (locked, _) = link("/trip/202.jpg", json!({"password": "secret"})).await;
    for gated in [&limited, &locked] {
        let page = get(&cluster, &format!("{gated}?raw=true"), BROWSER_ACCEPT).await.1;
        assert!(page.contains("<form") && !page.contains("<img") && !page.contains("<script"), "{page}");
        assert_eq!(page.contains("Shared by ann"), *gated == limited, "{page}");
        assert_eq!(get(&cluster, &format!("{gated}?raw=true"), "image/*").await.0, 403);
    }
    assert!(get(&cluster, &limited, BROWSER_ACCEPT).await.1.contains("Downloads left: 1 of 1"));

    let (inbox, _) = create(&cluster, &ann, "/links/upload", json!({"path": "/trip"})).await;
    let whole_account = json!({"name": "not a link", "permission": "read"});
    let whole_account = cluster.post(&ann, 0, "/keys", &whole_account).await.1;
    let listed = async |user: &User, query: &str| {
        let mut links = field_values(&cluster.get_as(user, 0, &format!("/links{query}")).await.1["links"], "link");
        links.sort();
        links
    };
    let sorted = |links: &[&String]| {
        let mut links: Vec<String> = links.iter().map(ToString::to_string).collect();
        links.sort();
        links
    };
    assert_eq!(listed(&ann, "").await, sorted(&[&file, &folder, &limited, &locked, &inbox]));
    assert_eq!(listed(&ann, "?path=/trip/201.jpg").await, sorted(&[&file, &folder]));
    assert_eq!(listed(&ann, "?path=/trip").await, sorted(&[&folder, &inbox]));
    assert!(listed(&ann, "?path=/").await.is_empty() && listed(&bob, "").await.is_empty());
    for key in [&key, &whole_account] {
        for path in ["/links", "/shares/given"] {
            let (name, secret) = (key["access_key"].as_str().expect("text"), key["secret_key"].as_str());
            assert_eq!(send(request(&cluster, Method::GET, 0, path).basic_auth(name, secret)).await.0, 403, "{path}");
        }
    }

    assert_eq!(cluster.put_with_retry(&bob, 0, "/write?path=/of-bob", b"").await.0, 201);
    for (user, path, with) in [(&ann, "/trip/zoo", "bob"), (&bob, "/of-bob", "ann"), (&ann, "/trip/201.jpg", "bob")] {
        let share = json!({"path": path, "username": with, "permission": "read"});
        assert_eq!(cluster.post(user, 0, "/share", &share).await.0, 200);
    }
    assert_eq!(cluster.post(&ann, 0, "/delete", &json!({"path": "/trip/201.jpg"})).await.0 / 100, 2);
    let given = cluster.get_as(&ann, 0, "/shares/given").await.1;
    assert_eq!(field_values(&given["shares"], "path"), ["/trip/zoo"]);
    assert_eq!((&given["shares"][0]["with"], &given["next_cursor"]), (&json!(["bob"]), &Value::Null));
    assert_eq!(cluster.get_as(&ann, 0, "/shares/given?cursor=x").await.0, 400);
    assert_refused(get(&cluster, &file, BROWSER_ACCEPT).await, 404, "This link is invalid");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_link_only_adds_files_and_is_bounded_across_nodes() {
    let cluster = Cluster::start(3, 1).await;
    let ann = cluster.user("ann").await;
    assert_eq!(cluster.put_with_retry(&ann, 0, "/write?path=/inbox/private.txt", b"old").await.0, 201);
    let upload_link = async |mut limits: Value| {
        limits["path"] = json!("/inbox");
        create(&cluster, &ann, "/links/upload", limits).await
    };
    let names = async || field_values(&cluster.get_as(&ann, 0, "/list?path=/inbox").await.1["files"], "path");
    let (link, key) = upload_link(json!({})).await;

    // The response is the same whether or not the name was in use, and a retry stores nothing more.
    for node in [1, 2] {
        let upload = request(&cluster, Method::PUT, node, &format!("{link}/private.txt")).body("new");
        let response = send(upload.header("Idempotency-Key", "once").header("Content-Type", "text/html")).await;
        assert_eq!(response, (201, r#"{"name":"private.txt","size":3}"#.to_owned()));
    }
    assert_eq!(names().await, ["/inbox/private (2).txt", "/inbox/private.txt"]);
    assert_eq!(cluster.read(&ann, 0, "/inbox/private.txt").await, Ok(b"old".to_vec()));
    let stored = cluster.get_as(&ann, 0, "/stat?path=/inbox/private%20(2).txt").await.1;
    assert!(stored["content_type"].as_str().is_some_and(|it| it.starts_with("text/plain")), "{stored}");
    for name in ["..%2Fout", "a%2Fb", "a%0Ab", &"x".repeat(256)] {
        assert_refused(put(&cluster, 0, &format!("{link}/{name}"), "x").await, 400, "invalid_path");
    }
    assert_refused(put(&cluster, 0, &link, "x").await, 405, "final slash");

    // Nothing can be read, at this route or any other.
    let (status, page) = get(&cluster, &link, BROWSER_ACCEPT).await;
    assert!(status == 200 && page.contains("Upload to inbox") && !page.contains("private"), "{page}");
    for query in ["path=/private.txt", "path=/missing", "download=a.zip", "raw=true", "cursor=a"] {
        assert_refused(get(&cluster, &format!("{link}?{query}"), "*/*").await, 403, "uploads only");
    }
    let (name, secret) = (key["access_key"].as_str().expect("text"), key["secret_key"].as_str().expect("text"));
    for (method, path) in [
        ("GET", "/read?path=/inbox/private.txt"),
        ("GET", "/list?path=/inbox"),
        ("GET", "/zip?path=/inbox"),
        ("GET", "/search?q=private&path=/inbox"),
        ("PUT", "/write?path=/inbox/b"),
        ("GET", "/dav/inbox/private.txt"),
        ("PROPFIND", "/dav/inbox"),
        ("PUT", "/dav/inbox/b"),
        ("DELETE", "/dav/inbox/private.txt"),
    ] {
        let other = request(&cluster, method.parse().expect("a method"), 0, path).basic_auth(name, Some(secret));
        assert_eq!(send(other).await.0, 401, "{method} {path}");
    }
    let s3 = AmazonS3Builder::new().with_endpoint(cluster.s3_url(0)).with_allow_http(true).with_region("us-east-1");
    let s3 = s3.with_bucket_name("inbox").with_access_key_id(name).with_secret_access_key(secret);
    let s3 = s3.build().expect("a client");
    let object = Path::from("private.txt");
    for error in [s3.get(&object).await.err(), s3.put(&object, "x".into()).await.err()] {
        assert!(matches!(error, Some(object_store::Error::PermissionDenied { .. })), "{error:?}");
    }
    let (readable, _) = create(&cluster, &ann, "/keys", json!({"path": "/inbox", "permission": "read"})).await;
    assert_refused(put(&cluster, 0, &format!("{readable}/b"), "x").await, 403, "does not accept uploads");
    let (locked, _) = upload_link(json!({"password": "secret"})).await;
    assert_refused(put(&cluster, 0, &format!("{locked}/b"), "x").await, 403, "needs a password");

    // Eighteen uploads of one name race at three nodes against a limit of five files.
    let (few, _) = upload_link(json!({"max_files": 5})).await;
    let same = format!("{few}/same");
    let responses = join_all((0..18).map(|at| put(&cluster, at % 3, &same, "x"))).await;
    let (stored, refused): (Vec<_>, Vec<_>) = responses.into_iter().partition(|(status, _)| *status == 201);
    assert_eq!((stored.len(), names().await.len()), (5, 7), "{refused:?}");
    refused.into_iter().for_each(|response| assert_refused(response, 507, "reached its file limit (5)"));
    assert!(get(&cluster, &few, BROWSER_ACCEPT).await.1.contains("reached its file limit"));

    // The size limit holds for files of several extents, and for bodies without a length.
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/policy", &json!({"extent_bytes": 4 << 20})).await.0, 200);
    let (small, _) = upload_link(json!({"max_bytes": (5 << 20) + 10})).await;
    let (large, chunked) = (vec![7; 5 << 20], |bytes: usize| stream::iter([Ok::<_, Infallible>(vec![0; bytes])]));
    assert_eq!(put(&cluster, 0, &format!("{small}/private.txt"), large.clone()).await.0, 201);
    assert!(cluster.read(&ann, 1, "/inbox/private (3).txt").await == Ok(large));
    for body in [Body::from(vec![0; 11]), Body::wrap_stream(chunked(11))] {
        assert_refused(put(&cluster, 0, &format!("{small}/b"), body).await, 507, "10 bytes are left");
    }
    assert_eq!(put(&cluster, 2, &format!("{small}/b"), Body::wrap_stream(chunked(10))).await.0, 201);
    let listed = cluster.get_as(&ann, 0, "/links").await.1;
    let full = json!({"max_files": 1000, "max_bytes": (5 << 20) + 10, "files": 2, "bytes": (5 << 20) + 10});
    assert_eq!((&listed["links"][0]["kind"], &listed["links"][0]["uploads"]), (&json!("upload"), &full));

    // One of nine stalled uploads is refused. The slots are freed when the clients disconnect.
    let stalled = format!("{link}/stalled");
    let never_ending = || Body::wrap_stream(chunked(1).chain(stream::pending()));
    let uploads = (0..9).map(|_| Box::pin(put(&cluster, 0, &stalled, never_ending())));
    let (first, _, others) = futures_util::future::select_all(uploads).await;
    assert_refused(first, 429, "8 uploads at a time");
    drop(others);
    let next = format!("{link}/next");
    until("the link accepts uploads again", async || put(&cluster, 0, &next, "x").await.0 == 201).await;

    let quota = json!({"username": "ann", "max_bytes": 1, "max_files": null});
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/quota", &quota).await.0 / 100, 2);
    assert_refused(put(&cluster, 0, &next, "x").await, 507, "recipient's storage quota");
    let revoke = request(&cluster, Method::DELETE, 0, &format!("/keys/{name}")).bearer_auth(&ann.token);
    assert_eq!(send(revoke).await.0, 204);
    assert_refused(put(&cluster, 1, &next, "x").await, 404, "was revoked");
}
