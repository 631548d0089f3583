//! tus 1.0.0, by hand and with its reference client.

use std::path::Path;
use std::process::Command;

use reqwest::RequestBuilder;
use serde_json::json;

use super::{MD5, Method, header, read, request, send, status, write};
use crate::s3::run_ok;
use ringmaster_harness::Cluster;
use ringmaster_testkit::packages::from_npm;
use ringmaster_testkit::skip::skip;

#[tokio::test(flavor = "multi_thread")]
async fn tus_js_client_reports_success_only_for_stored_files() {
    let modules = match tokio::task::spawn_blocking(|| from_npm("clients")).await.expect("it ends") {
        Ok(modules) => modules,
        Err(why) => return skip("tus-js-client", &format!("it could not be fetched: {why}")),
    };
    let cluster = Cluster::start(1, 1).await;
    let mut client = Command::new("node");
    client.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/tus.mjs"));
    client.env("MODULES", modules).env("ENDPOINT", cluster.url(0)).env("TOKEN", &cluster.admin.token);
    run_ok(client).await;
}

fn tus(cluster: &Cluster, method: Method, call: &str, headers: &[(&str, &str)]) -> RequestBuilder {
    request(cluster, method, call, headers).header("Tus-Resumable", "1.0.0")
}

/// Begins an upload of three bytes and returns its location.
async fn create(cluster: &Cluster, query: &str, headers: &[(&str, &str)]) -> String {
    let response =
        send(tus(cluster, Method::POST, &format!("/uploads?{query}"), headers).header("Upload-Length", 3)).await;
    header(&response, "location").unwrap_or_else(|| panic!("{response:?}")).to_owned()
}

fn patch(cluster: &Cluster, location: &str, offset: u64, bytes: &'static str) -> RequestBuilder {
    let request = tus(cluster, Method::PATCH, location, &[("Content-Type", "application/offset+octet-stream")]);
    request.header("Upload-Offset", offset).body(bytes)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_follows_the_protocol() {
    let cluster = Cluster::start(1, 1).await;

    // A refused upload asks for its last byte again, and that byte retries the commit.
    let metadata = "filename Zg==,binary /w==,flag";
    let location = create(&cluster, "", &[("Upload-Metadata", metadata)]).await;
    write(&cluster, "/f", b"other").await;
    for (offset, bytes) in [(0, "abc"), (2, "c")] {
        let refused = send(patch(&cluster, &location, offset, bytes)).await;
        assert_eq!((refused.status().as_u16(), header(&refused, "tus-resumable")), (409, Some("1.0.0")));
        let head = send(tus(&cluster, Method::HEAD, &location, &[])).await;
        let names = ["upload-offset", "upload-length", "ringmaster-uncommitted", "upload-metadata"];
        assert_eq!(names.map(|name| header(&head, name)), ["2", "3", "true", metadata].map(Some));
    }
    assert_eq!(cluster.post(&cluster.admin, 0, "/delete", &json!({"path": "/f"})).await.0, 204);
    assert_eq!(status(patch(&cluster, &location, 2, "cd")).await, 400);
    assert_eq!(header(&send(patch(&cluster, &location, 2, "")).await, "upload-offset"), Some("2"));
    assert_eq!(read(&cluster, "/f").await, Err(404));
    for _ in 0..2 {
        assert_eq!(header(&send(patch(&cluster, &location, 2, "c")).await, "upload-offset"), Some("3"));
    }
    assert_eq!(status(patch(&cluster, &location, 0, "xyz")).await, 404);
    assert_eq!(read(&cluster, "/f").await, Ok("abc".to_owned()));
    let elsewhere = json!({"upload_id": location.rsplit('/').next(), "path": "/elsewhere"});
    assert_eq!(cluster.post(&cluster.admin, 0, "/uploads/finish", &elsewhere).await.0, 409);

    // Refusals store nothing.
    let location = create(&cluster, "path=/g", &[]).await;
    let untyped = tus(&cluster, Method::PATCH, &location, &[("Upload-Offset", "0")]).body("abc");
    assert_eq!(status(untyped).await, 415);
    for method in [Method::HEAD, Method::PATCH, Method::DELETE] {
        let response = send(request(&cluster, method, &location, &[("Tus-Resumable", "0.2.2")])).await;
        assert_eq!((response.status().as_u16(), header(&response, "tus-version")), (412, Some("1.0.0")));
    }
    let checksum = format!("md5 {MD5}");
    for (name, value, expected) in [
        ("Upload-Checksum", checksum.as_str(), 422),
        ("Upload-Checksum", "crc32 AAAAAA==", 400),
        ("Content-Range", "bytes 3-5/6", 400),
        ("If-Match", "\"999-1\"", 412),
    ] {
        assert_eq!(status(patch(&cluster, &location, 0, "xyz").header(name, value)).await, expected, "{name}");
    }
    assert_eq!(status(patch(&cluster, &location, 0, "abc").header("Upload-Checksum", &checksum)).await, 204);
    assert_eq!(read(&cluster, "/g").await, Ok("abc".to_owned()));
    for sent in [("Upload-Concat", "partial"), ("Upload-Defer-Length", "2"), ("Upload-Offset", "1")] {
        let creation = tus(&cluster, Method::POST, "/uploads?path=/h", &[("Upload-Length", "3"), sent]);
        assert_eq!(status(creation).await, 400, "{sent:?}");
    }

    // The override replaces any method.
    let location = create(&cluster, "path=/h", &[]).await;
    let overridden = |method: &str| tus(&cluster, Method::POST, &location, &[("X-HTTP-Method-Override", method)]);
    assert_eq!(header(&send(overridden("HEAD")).await, "upload-offset"), Some("0"));
    assert_eq!(status(tus(&cluster, Method::POST, &location, &[])).await, 405);
    assert_eq!((status(overridden("DELETE")).await, status(overridden("HEAD")).await), (204, 404));
}
