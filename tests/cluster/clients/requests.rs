//! S3 parameters, headers and checksums. The requests are in `tests/clients/s3_requests`.

use std::time::Duration;

use rusty_s3::actions::{PutObject, S3Action as _};
use rusty_s3::{Bucket, Credentials, UrlStyle};
use serde_json::json;

use crate::s3::{AccessKey, run_ok};
use ringmaster_harness::{Cluster, Setup, until};
use ringmaster_testkit::packages::from_pypi;
use ringmaster_testkit::skip::skip;

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_of_the_service_model_works_or_is_refused() {
    let botocore = match tokio::task::spawn_blocking(|| from_pypi("clients/s3_requests")).await.expect("pip ends") {
        Ok(folder) => folder,
        Err(why) => return skip("the S3 service model", &format!("botocore could not be installed: {why}")),
    };
    let cluster = Cluster::start(1, 1).await;
    let key = AccessKey::create(&cluster, &cluster.admin).await;
    let mut client = key.client(&cluster, "/usr/bin/python3", "s3_requests/operations.py");
    client.env("PYTHONPATH", botocore).env("PYTHONDONTWRITEBYTECODE", "1");
    run_ok(client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_are_honoured_or_refused() {
    let cluster = Cluster::start(1, 1).await;
    let admin = &cluster.admin;
    assert_eq!(cluster.post(admin, 0, "/mkdir", &json!({"path": "/My_Files"})).await.0, 201);
    let source = "/write?path=/My_Files/gr%C3%B6%C3%9Fe";
    assert_eq!(cluster.put_with_retry(admin, 0, source, b"by the HTTP API").await.0, 201);
    let mut client =
        AccessKey::create(&cluster, admin).await.client(&cluster, "/usr/bin/python3", "s3_requests/headers.py");
    client.env("PYTHONDONTWRITEBYTECODE", "1");
    run_ok(client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn put_object_below_min_copies_is_refused() {
    let mut cluster = Cluster::prepare(&Setup::new(1, 2).with("RINGMASTER__REPLICATION__MIN_COPIES", 2));
    cluster.servers[1].set_environment("RINGMASTER__SERVER__CAPACITY", "1MiB".to_owned());
    cluster.open().await;
    let admin = &cluster.admin.clone();
    assert_eq!(cluster.post(admin, 0, "/mkdir", &json!({"path": "/bucket"})).await.0, 201);
    let AccessKey(access_key, secret_key) = AccessKey::create(&cluster, admin).await;
    let credentials = Credentials::new(access_key, secret_key);
    let endpoint = cluster.s3_url(0).parse().expect("a URL");
    let bucket = Bucket::new(endpoint, UrlStyle::Path, "bucket", "us-east-1").expect("a bucket");
    let url = PutObject::new(&bucket, Some(&credentials), "object").sign(Duration::from_secs(600));
    let http = cluster.http.clone();
    let put = async |body: Vec<u8>| {
        let response = http.put(url.clone()).body(body).send().await.expect("a response");
        (response.status().as_u16(), response.text().await.expect("a body"))
    };
    until("both servers take a copy", async || put(b"old".to_vec()).await.0 == 200).await;

    let (status, error) = put(vec![0; 2 << 20]).await;
    assert!(status == 507 && error.contains("<Code>StorageFull</Code>"), "{status} {error}");
    cluster.servers[1].kill();
    assert_eq!(put(b"new".to_vec()).await.0, 503, "before the server is declared down");
    until("the server is declared down", async || cluster.get(0, "/replication").await.1["servers_down"] == 1).await;
    let (status, error) = put(b"new".to_vec()).await;
    assert!(status == 503 && error.contains("min_copies is 2"), "{status} {error}");
    assert_eq!(cluster.read(admin, 0, "/bucket/object").await, Ok(b"old".to_vec()));
}
