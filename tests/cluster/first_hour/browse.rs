//! Inferred media types, thumbnails and the search of subfolders.

use std::time::Duration;

use reqwest::{RequestBuilder, Response};
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use serde_json::{Value, json};

use crate::dav::DavClient;
use crate::s3::AccessKey;
use ringmaster::client::Page;
use ringmaster::protocol::api::FileName;
use ringmaster_harness::{Cluster, User};

const OCTETS: &str = "application/octet-stream";

/// A GIF with one pixel of data that declares a canvas of `side` by `side` pixels.
fn gif(side: u16) -> Vec<u8> {
    let rest = b"\x80\0\0\0\0\0\xff\xff\xff,\0\0\0\0\x01\0\x01\0\0\x02\x02\x44\x01\0;";
    [&b"GIF89a"[..], &side.to_le_bytes().repeat(2), rest].concat()
}

async fn write(cluster: &Cluster, path: &str, bytes: impl Into<reqwest::Body>) {
    let (status, body) = cluster.put(&cluster.admin, 0, &format!("/write?path={path}"), bytes, &[]).await;
    assert_eq!(status, 201, "{path}: {body}");
}

async fn post(cluster: &Cluster, call: &str, body: Value) -> Value {
    let (status, response) = cluster.post(&cluster.admin, 0, call, &body).await;
    assert!((200..300).contains(&status), "{call}: {status} {response}");
    response
}

fn get(cluster: &Cluster, user: &User, call: &str) -> RequestBuilder {
    cluster.http.get(format!("{}{call}", cluster.url(0))).bearer_auth(&user.token)
}

async fn send(request: RequestBuilder) -> Response {
    request.send().await.expect("a response")
}

fn header<'a>(response: &'a Response, name: &str) -> &'a str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// A read-only access key that is bound to `path`.
async fn bound_key(cluster: &Cluster, path: &str) -> AccessKey {
    let created = post(cluster, "/keys", json!({"name": "bound", "permission": "read", "path": path})).await;
    let field = |name: &str| created[name].as_str().expect("a key").to_owned();
    AccessKey(field("access_key"), field("secret_key"))
}

/// `path permission` for each hit.
async fn hits(request: RequestBuilder) -> Vec<String> {
    let page: Value = send(request).await.json().await.expect("JSON");
    let files = page["files"].as_array().unwrap_or_else(|| panic!("no listing: {page}"));
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    files.iter().map(|file| format!("{} {}", text(&file["path"]), text(&file["permission"]))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn media_types_are_inferred_except_over_s3() {
    let cluster = Cluster::start(1, 1).await;
    let admin = &cluster.admin;
    write(&cluster, "/bucket/beach.JPG", "bytes").await;
    let declared = [("Content-Type", "text/x-mine")];
    assert_eq!(cluster.put(admin, 0, "/write?path=/bucket/typed.jpg", "bytes", &declared).await.0, 201);

    let key = AccessKey::create(&cluster, admin).await;
    let mount = DavClient { cluster: &cluster, node: 0, key: &key };
    let endpoint = cluster.s3_url(0).parse().expect("a URL");
    let bucket = Bucket::new(endpoint, UrlStyle::Path, "bucket", "us-east-1").expect("a bucket");
    let credentials = Credentials::new(&key.0, &key.1);
    for (name, served, stored) in [("beach.JPG", "image/jpeg", OCTETS), ("typed.jpg", "text/x-mine", "text/x-mine")] {
        let path = format!("/bucket/{name}");
        assert_eq!(cluster.get(0, &format!("/stat?path={path}")).await.1["content_type"], served);
        assert_eq!(cluster.get(0, &format!("/all?prefix={path}")).await.1["files"][0]["content_type"], served);
        assert_eq!(cluster.get(0, &format!("/versions?path={path}")).await.1["versions"][0]["content_type"], served);
        let ticket = post(&cluster, "/ticket", json!({"path": path})).await;
        let link = post(&cluster, "/keys", json!({"name": name, "permission": "read", "path": path})).await;
        let public = |url: &Value| cluster.http.get(format!("{}{}", cluster.url(0), url.as_str().expect("a URL")));
        for request in [
            get(&cluster, admin, &format!("/read?path={path}")),
            public(&ticket["url"]),
            public(&link["link"]),
            mount.request("GET", &format!("/dav{path}")),
        ] {
            let response = send(request).await;
            assert_eq!(header(&response, "content-type"), served, "{}", response.url());
        }
        let properties = mount.propfind(&format!("/dav{path}"), "0", "").await.1;
        assert!(properties.contains(&format!("getcontenttype>{served}<")), "{properties}");

        // A copy has the stored type, not the inferred one.
        post(&cluster, "/copy", json!({"path": path, "to": format!("{path}.pdf")})).await;
        for object in [name.to_owned(), format!("{name}.pdf")] {
            let url = bucket.get_object(Some(&credentials), &object).sign(Duration::from_secs(600));
            assert_eq!(header(&send(cluster.http.get(url)).await, "content-type"), stored, "{object}");
        }
    }
    assert_eq!(cluster.get(0, "/list?path=/bucket").await.1["files"][1]["content_type"], "application/pdf");

    for (path, served) in [("/a.html", "text/html"), ("/a.svg", "image/svg+xml"), ("/a.xml", "text/xml")] {
        write(&cluster, path, "<script>alert(1)</script>").await;
        for request in
            [get(&cluster, admin, &format!("/read?path={path}")), mount.request("GET", &format!("/dav{path}"))]
        {
            let response = send(request).await;
            let sent = ["content-type", "content-security-policy", "x-content-type-options"];
            assert_eq!(sent.map(|name| header(&response, name)), [served, "sandbox", "nosniff"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn thumbnails_need_read_permission_and_refuse_bad_images() {
    let cluster = Cluster::start(1, 1).await;
    let (admin, bob) = (&cluster.admin, &cluster.user("bob").await);
    write(&cluster, "/photos/a.gif", gif(1)).await;
    let call = "/thumbnail?path=/photos/a.gif&owner=admin";
    let first = send(get(&cluster, admin, call)).await;
    assert_eq!((first.status().as_u16(), header(&first, "content-type")), (200, "image/jpeg"));
    let etag = header(&first, "etag").to_owned();
    assert!(first.bytes().await.expect("a body").starts_with(b"\xff\xd8"));
    assert_eq!(send(get(&cluster, admin, call).header("If-None-Match", &etag)).await.status(), 304);

    // The thumbnail is cached now.
    assert_eq!(send(get(&cluster, bob, call)).await.status(), 404);
    assert_eq!(send(get(&cluster, bob, call).header("If-None-Match", &etag)).await.status(), 404);
    write(&cluster, "/other/empty.png", "").await;
    let key = bound_key(&cluster, "/other").await;
    assert_eq!(send(DavClient { cluster: &cluster, node: 0, key: &key }.request("GET", call)).await.status(), 404);
    post(&cluster, "/share", json!({"path": "/photos", "username": "bob", "permission": "read"})).await;
    assert_eq!(send(get(&cluster, bob, call)).await.status(), 200);

    // The larger canvas is mostly transparent.
    assert_eq!(cluster.put(admin, 0, "/update?path=/photos/a.gif", gif(8), &[]).await.0, 200);
    let second = send(get(&cluster, bob, call).header("If-None-Match", &etag)).await;
    assert_eq!((second.status().as_u16(), header(&second, "content-type")), (200, "image/png"));
    assert_eq!(send(get(&cluster, admin, call).header("If-Match", &etag)).await.status(), 412);
    let old = format!("{call}&version=1");
    assert_eq!(header(&send(get(&cluster, admin, &old)).await, "content-type"), "image/jpeg");
    assert_eq!(send(get(&cluster, bob, &old)).await.status(), 403);

    write(&cluster, "/bomb.gif", gif(u16::MAX)).await;
    write(&cluster, "/cut.gif", gif(1)[..15].to_vec()).await;
    write(&cluster, "/gif.txt", gif(1)).await;
    write(&cluster, "/huge.gif", [gif(1), vec![0; 32 << 20]].concat()).await;
    for (path, status, detail) in [
        ("/bomb.gif", 413, "52 million pixels"),
        ("/huge.gif", 413, "32 MiB"),
        ("/cut.gif", 400, "damaged"),
        ("/gif.txt", 400, "only for JPEG"),
        ("/other/empty.png", 400, "only for JPEG"),
        ("/photos", 400, "directory"),
    ] {
        let (actual, problem) = cluster.get(0, &format!("/thumbnail?path={path}")).await;
        assert!(actual == status && problem["detail"].to_string().contains(detail), "{path}: {actual} {problem}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_finds_only_what_listings_show() {
    let cluster = Cluster::start(1, 1).await;
    let (admin, bob) = (&cluster.admin, &cluster.user("bob").await);
    let paths = ["/a/Cafe\u{301}/edit/caf\u{e9} 1", "/a/Cafe\u{301}/menu CAF\u{c9}", "/a/caf\u{e9} private", "/tea"];
    for path in paths {
        write(&cluster, path, "bytes").await;
    }
    write(&cluster, "/a/deleted caf\u{e9}", "bytes").await;
    post(&cluster, "/delete", json!({"path": "/a/deleted caf\u{e9}"})).await;
    let ([edited, menu, private, _], folder) = (paths, "/a/Cafe\u{301}");
    let call = "/search?q=cAF\u{c9}";
    let with = |permission: &str, paths: &[&str]| -> Vec<String> {
        paths.iter().map(|path| format!("{path} {permission}")).collect()
    };
    assert_eq!(hits(get(&cluster, admin, call)).await, with("owner", &[folder, edited, menu, private]));

    let (client, mut page, mut found) = (cluster.client(), Page { cursor: None, limit: Some(3) }, Vec::new());
    let directory = FileName { file_id: None, path: Some("/a".to_owned()), owner: None };
    for _ in 0..2 {
        let listing = client.search(&directory, "cafe\u{301}", &page).await.expect("a page");
        found.extend(listing.files.into_iter().map(|file| file.path));
        page.cursor = listing.next_cursor;
    }
    assert!(found == [folder, edited, menu, private] && page.cursor.is_none(), "{found:?}");

    let shared = format!("{call}&owner=admin&path={folder}");
    assert_eq!(cluster.get_as(bob, 0, &shared).await.0, 404);
    post(&cluster, "/share", json!({"path": folder, "username": "bob", "permission": "read"})).await;
    post(&cluster, "/share", json!({"path": format!("{folder}/edit"), "username": "bob", "permission": "write"})).await;
    assert_eq!(hits(get(&cluster, bob, &shared)).await, [with("write", &[edited]), with("read", &[menu])].concat());
    assert_eq!(cluster.get_as(bob, 0, &format!("{call}&owner=admin&path=/a")).await.0, 404);
    assert_eq!(hits(get(&cluster, bob, call)).await, [""; 0]);

    for (bound, visible) in [(folder, &[folder, edited, menu][..]), (menu, &[menu]), ("/tea", &[])] {
        let key = bound_key(&cluster, bound).await;
        let mount = DavClient { cluster: &cluster, node: 0, key: &key };
        assert_eq!(hits(mount.request("GET", call)).await, with("read", visible), "{bound}");
    }

    let cursor = cluster.get(0, "/list?limit=1").await.1["next_cursor"].as_str().expect("a cursor").to_owned();
    let (too_long, foreign_cursor) = (format!("q={}", "x".repeat(1025)), format!("q=a&cursor={cursor}"));
    for query in ["", "q=", "q=a&path=/tea", "q=a&limit=1001", &too_long, &foreign_cursor] {
        assert_eq!(cluster.get(0, &format!("/search?{query}")).await.0, 400, "{query}");
    }
}
