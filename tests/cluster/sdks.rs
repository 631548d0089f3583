//! S3 with SDKs. The scripts for other languages are in `tests/clients`.

use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum, S3ConditionalPut, S3CopyIfNotExists};
use object_store::{ObjectStoreExt as _, RetryConfig, integration};
use serde_json::json;

use crate::s3::{AccessKey, run_ok};
use ringmaster_harness::Cluster;
use ringmaster_testkit::packages::{from_npm, from_pypi};
use ringmaster_testkit::skip::skip;

#[tokio::test(flavor = "multi_thread")]
async fn minio_s5cmd_and_the_sdk_for_javascript() {
    let fetch = || -> Result<_, String> { Ok((from_pypi("clients")?, from_npm("clients")?)) };
    let (python, javascript) = match tokio::task::spawn_blocking(fetch).await.expect("it ends") {
        Ok(found) => found,
        Err(why) => return skip("clients of S3", &format!("they could not be fetched: {why}")),
    };
    let cluster = Cluster::start(3, 2).await;
    let key = AccessKey::create(&cluster, &cluster.user("ada").await).await;
    let path = std::env::var("PATH").unwrap_or_default();
    for (program, script) in [("/usr/bin/python3", "minio_calls.py"), ("/bin/bash", "s5cmd.sh"), ("node", "sdk.mjs")] {
        let mut client = key.client(&cluster, program, script);
        client.env("PYTHONPATH", &python).env("MODULES", &javascript);
        client.env("PATH", format!("{}:{path}", python.join("bin").display()));
        run_ok(client).await;
    }
}

/// Runs the integration suite that `object_store` uses against Amazon S3.
#[tokio::test(flavor = "multi_thread")]
async fn object_store_integration_suite_passes() {
    let cluster = Cluster::start(3, 2).await;
    let user = cluster.user("ada").await;
    let key = AccessKey::create(&cluster, &user).await;
    assert_eq!(cluster.post(&user, 0, "/mkdir", &json!({"path": "/objects"})).await.0, 201);
    let store = |node, bucket: &str, checksum: Option<Checksum>| -> AmazonS3 {
        let mut builder = AmazonS3Builder::new()
            .with_endpoint(cluster.s3_url(node))
            .with_allow_http(true)
            .with_region("us-east-1")
            .with_bucket_name(bucket)
            .with_access_key_id(&key.0)
            .with_secret_access_key(&key.1)
            .with_conditional_put(S3ConditionalPut::ETagMatch)
            .with_copy_if_not_exists(S3CopyIfNotExists::Multipart)
            .with_retry(RetryConfig { retry_timeout: Duration::from_secs(30), ..RetryConfig::default() });
        if let Some(checksum) = checksum {
            builder = builder.with_checksum_algorithm(checksum);
        }
        builder.build().expect("a client")
    };
    let s3 = store(1, "objects", None);
    integration::put_get_delete_list(&s3).await;
    integration::list_with_offset_exclusivity(&s3).await;
    integration::get_opts(&s3).await;
    integration::list_uses_directories_correctly(&s3).await;
    integration::list_with_delimiter(&s3).await;
    integration::rename_and_copy(&s3).await;
    integration::copy_if_not_exists(&s3).await;
    integration::copy_rename_nonexistent_object(&s3).await;
    integration::stream_get(&s3).await;
    integration::multipart(&s3, &s3).await;
    integration::multipart_with_opts(&s3, &s3).await;
    integration::multipart_put_part_out_of_order(&s3, &s3).await;
    integration::multipart_race_condition(&s3, true).await;
    integration::multipart_out_of_order(&s3).await;
    integration::put_get_attributes(&s3).await;
    integration::list_paginated(&s3, &s3).await;
    integration::put_opts(&s3, true).await;
    for checksum in [Checksum::SHA256, Checksum::CRC64NVME] {
        integration::put_get_delete_list(&store(2, "objects", Some(checksum))).await;
    }
    let nowhere = store(0, "never-made", None).get(&"a".into()).await;
    assert!(matches!(nowhere, Err(object_store::Error::NotFound { .. })), "{nowhere:?}");
}
