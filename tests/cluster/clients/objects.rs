//! S3 keys, folder objects, copies and multipart uploads.

use std::process::Command;

use serde_json::json;

use crate::s3::{AccessKey, run_ok};
use ringmaster_harness::Cluster;
use ringmaster_testkit::packages::from_pypi;
use ringmaster_testkit::skip::skip;

/// A small cluster, and the command that runs a script of `tests/clients` against it.
async fn client(program: &str, script: &str) -> (Cluster, Command) {
    let cluster = Cluster::start(1, 2).await;
    let user = cluster.user("ada").await;
    let mut command = AccessKey::create(&cluster, &user).await.client(&cluster, program, script);
    // A second key, for the steps that change bucket settings.
    let request = json!({"name": "settings", "permission": "write", "manage": true});
    let (status, key) = cluster.post(&user, 0, "/keys", &request).await;
    assert_eq!(status, 201, "{key}");
    command.env("MANAGE_ACCESS_KEY", key["access_key"].as_str().expect("text"));
    command.env("MANAGE_SECRET_KEY", key["secret_key"].as_str().expect("text"));
    // Otherwise the AWS SDKs may ask the EC2 metadata service for a region.
    command.env("AWS_EC2_METADATA_DISABLED", "true");
    (cluster, command)
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_folders_copies_and_uploads_behave_as_in_s3() {
    let (_cluster, command) = client("/usr/bin/python3", "objects.py").await;
    run_ok(command).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_aws_cli_and_rclone_remove_folders_and_unfinished_uploads() {
    let (_cluster, command) = client("/bin/bash", "cleanup.sh").await;
    run_ok(command).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn s3cmd_works_with_its_defaults() {
    let (_cluster, command) = client("/bin/bash", "s3cmd.sh").await;
    run_ok(command).await;
}

/// Whether a shell command succeeds. If not, the test of `client` is reported as skipped.
fn is_available(client: &str, probe: &str) -> bool {
    let result = Command::new("sh").args(["-c", probe]).output();
    let works = result.as_ref().is_ok_and(|output| output.status.success());
    if !works {
        skip(client, &format!("`{probe}` failed (see scripts/prerequisites --test-all): {result:?}"));
    }
    works
}

#[tokio::test(flavor = "multi_thread")]
async fn s3fs_renames_and_changes_large_files() {
    if is_available("s3fs", "command -v s3fs && test -w /dev/fuse && unshare --mount true") {
        let (_cluster, command) = client("/bin/bash", "s3fs.sh").await;
        run_ok(command).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mc_uploads_and_moves_large_files() {
    // Midnight Commander has the same name.
    if is_available("mc", "MC_UPDATE=off mc --version | grep MinIO") {
        let (_cluster, command) = client("/bin/bash", "mc.sh").await;
        run_ok(command).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn minio_py_uploads_and_composes_large_objects() {
    let packages = match tokio::task::spawn_blocking(|| from_pypi("clients")).await.expect("pip ends") {
        Ok(found) => found,
        Err(why) => return skip("MinIO's Python SDK", &format!("it could not be fetched: {why}")),
    };
    let (_cluster, mut command) = client("/usr/bin/python3", "minio_multipart.py").await;
    command.env("PYTHONPATH", packages);
    run_ok(command).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pyarrow_deletes_a_directory_with_its_folder_objects() {
    let packages = match tokio::task::spawn_blocking(|| from_pypi("clients")).await.expect("it ends") {
        Ok(found) => found,
        Err(why) => return skip("pyarrow", &format!("it could not be fetched: {why}")),
    };
    let (_cluster, mut command) = client("/usr/bin/python3", "pyarrow_folders.py").await;
    command.env("PYTHONPATH", packages);
    run_ok(command).await;
}
