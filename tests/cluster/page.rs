//! Browser support: the web page and its assets, CORS, and download tickets.

use std::fs;
use std::process::Command;

use reqwest::{Method, StatusCode, header};
use serde_json::json;

use ringmaster_harness::{Cluster, User, noise};

const FOREIGN_ORIGIN: &str = "https://elsewhere.example";

#[tokio::test(flavor = "multi_thread")]
async fn every_node_serves_the_page_and_its_assets() {
    let cluster = Cluster::start(3, 0).await;
    for node in 0..3 {
        let response = cluster.http.get(cluster.url(node)).send().await.expect("an answer");
        let policy = response.headers()[header::CONTENT_SECURITY_POLICY].to_str().expect("text").to_owned();
        for other in 0..3 {
            assert!(policy.contains(cluster.url(other)), "the page may call node {other}: {policy}");
        }
        assert!(!policy.contains("unsafe") && policy.contains("default-src 'none'"), "{policy}");
        let page = response.text().await.expect("a page");
        let parts: Vec<&str> = page.split('"').filter(|text| text.starts_with("/web/")).collect();
        assert!(parts.len() > 50 && page.contains(cluster.url((node + 1) % 3)), "{page}");
        for part in parts {
            let url = format!("{}{part}", cluster.url(node));
            let response = cluster.http.get(&url).send().await.expect("an answer");
            assert_eq!(response.status(), StatusCode::OK, "{part}");
            let tag = response.headers()[header::ETAG].clone();
            let again = cluster.http.get(&url).header(header::IF_NONE_MATCH, tag).send().await.expect("an answer");
            assert_eq!(again.status(), StatusCode::NOT_MODIFIED, "{part}");
        }
        let none = cluster.http.get(format!("{}/web/app/none.js", cluster.url(node))).send().await.expect("an answer");
        assert_eq!(none.status(), StatusCode::NOT_FOUND);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cors_allows_only_member_origins() {
    let cluster = Cluster::start(3, 0).await;
    let call = async |method: Method, path: &str, origin: &str| {
        let request = cluster.http.request(method, format!("{}{path}", cluster.url(1))).header(header::ORIGIN, origin);
        let request = request.header("Access-Control-Request-Method", "PATCH").bearer_auth(&cluster.admin.token);
        request.send().await.expect("an answer")
    };
    for origin in [cluster.url(0), cluster.url(1), cluster.url(2)] {
        let ticket_request = call(Method::OPTIONS, "/uploads/00", origin).await;
        assert_eq!(ticket_request.status(), StatusCode::NO_CONTENT);
        assert!(
            ticket_request.headers()["access-control-allow-methods"].to_str().is_ok_and(|text| text.contains("PATCH"))
        );
        assert!(
            ticket_request.headers()["access-control-allow-headers"]
                .to_str()
                .is_ok_and(|text| text.contains("authorization"))
        );
        // Error responses need CORS headers too.
        for (path, status) in [("/usage", 200), ("/stat?path=/none", 404)] {
            let response = call(Method::GET, path, origin).await;
            assert_eq!(response.status().as_u16(), status);
            assert_eq!(response.headers()[header::ACCESS_CONTROL_ALLOW_ORIGIN], origin);
            assert!(!response.headers().contains_key(header::ACCESS_CONTROL_ALLOW_CREDENTIALS));
        }
    }
    for origin in [FOREIGN_ORIGIN, "null", &format!("{}0", cluster.url(0))] {
        for (method, path) in [(Method::OPTIONS, "/usage"), (Method::GET, "/usage")] {
            let response = call(method, path, origin).await;
            assert!(!response.headers().contains_key(header::ACCESS_CONTROL_ALLOW_ORIGIN), "{origin}");
        }
    }
}

/// Creates a ticket and returns the path and query that read the file without a token.
async fn ticket(cluster: &Cluster, user: &User, ticket_request: serde_json::Value) -> String {
    let (status, reply) = cluster.post(user, 0, "/ticket", &ticket_request).await;
    assert_eq!(status, 200, "{reply}");
    reply["url"].as_str().expect("a url").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_reads_one_version_at_every_node_until_its_session_ends() {
    let cluster = Cluster::start(3, 2).await;
    let ann = cluster.user("ann").await;
    let stat = cluster.put_with_retry(&ann, 0, "/write?path=/a.txt", b"first").await.1;
    let url = ticket(&cluster, &ann, json!({"path": "/a.txt", "download": "Größe \"1\".txt"})).await;
    cluster.put_with_retry(&ann, 0, "/update?path=/a.txt", b"second").await;
    let read = async |node: usize, url: &str| {
        let response = cluster.http.get(format!("{}{url}", cluster.url(node))).send().await.expect("an answer");
        (response.status().as_u16(), response.headers().clone(), response.text().await.unwrap_or_default())
    };
    for node in 0..3 {
        let (status, headers, text) = read(node, &url).await;
        assert_eq!((status, text.as_str()), (200, "first"), "at node {node}");
        assert_eq!(headers[header::CONTENT_DISPOSITION], "attachment; filename*=UTF-8''Gr%C3%B6%C3%9Fe%20%221%22.txt");
        assert_eq!(headers[header::CONTENT_SECURITY_POLICY], "sandbox");
        let other = url.replace("version=1", "version=2");
        assert_eq!(read(node, &other).await.0, 401, "another version needs another ticket");
        assert_eq!(read(node, &url.replace("/read", "/stat")).await.0, 401, "and nothing but a read takes it");
    }
    assert_eq!(cluster.post(&cluster.admin, 0, "/ticket", &json!({"file_id": stat["file_id"]})).await.0, 404);
    assert_eq!(cluster.post(&ann, 1, "/logout", &json!({})).await.0, 204);
    for node in 0..3 {
        assert_eq!(read(node, &url).await.0, 401, "at node {node}, after the session has ended");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_is_downloaded_as_one_archive() {
    let cluster = Cluster::start(3, 2).await;
    let ann = cluster.user("ann").await;
    let large = noise(3, 3 << 20);
    for (name, content) in
        [("a.txt", b"a".as_slice()), ("deep/large", &large), ("deep/nothing", b""), ("Größe & 1", b"b")]
    {
        let path: String = url::form_urlencoded::byte_serialize(format!("/trip/{name}").as_bytes()).collect();
        assert_eq!(cluster.put_with_retry(&ann, 0, &format!("/write?path={path}"), content).await.0, 201);
    }
    assert_eq!(cluster.post(&ann, 0, "/mkdir", &json!({"path": "/trip/empty"})).await.0, 201);

    let here = tempfile::tempdir().expect("a folder");
    let fetch = async |node: usize, url: &str| {
        let response = cluster.http.get(format!("{}{url}", cluster.url(node))).send().await.expect("an answer");
        assert_eq!(response.status(), StatusCode::OK, "{url}");
        let named = response.headers()[header::CONTENT_DISPOSITION].to_str().expect("text").to_owned();
        let archive = here.path().join("archive.zip");
        fs::write(&archive, response.bytes().await.expect("all of it")).expect("written");
        let unpacked = here.path().join(format!("at {node}"));
        // Python verifies the archive's checksums.
        let mut python = Command::new("python3");
        python.args(["-m", "zipfile", "-e"]).args([&archive, &unpacked]);
        assert!(python.status().expect("it is there").success());
        (unpacked, named)
    };
    let whole = ticket(&cluster, &ann, json!({"path": "/trip"})).await;
    let (folder, named) = fetch(1, &whole).await;
    assert_eq!(named, "attachment; filename*=UTF-8''trip.zip");
    let read = |name: &str| fs::read(folder.join("trip").join(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert_eq!((read("a.txt"), read("deep/nothing"), read("Größe & 1")), (b"a".to_vec(), Vec::new(), b"b".to_vec()));
    assert!(read("deep/large") == large && folder.join("trip/empty").is_dir());

    let some = ticket(&cluster, &ann, json!({"path": "/trip", "names": "a.txt/deep", "download": "some.zip"})).await;
    let (folder, _) = fetch(2, &some).await;
    assert!(folder.join("a.txt").is_file() && folder.join("deep/large").is_file() && !folder.join("trip").exists());

    for (who, path, status) in [
        (&ann, "/zip?path=/trip/a.txt", 400),
        (&ann, "/zip?path=/trip&names=none", 404),
        (&cluster.admin, "/zip?path=/trip", 404),
    ] {
        assert_eq!(cluster.get_as(who, 0, path).await.0, status, "{path}");
    }
}
