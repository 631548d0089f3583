//! Bucket settings, versions and access rules through boto3. The scripts are in `tests/clients/s3_features`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rusty_s3::actions::GetObject;
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use serde_json::Value;

use crate::s3::run_ok;
use ringmaster_harness::{Cluster, ServeProcess, Setup};
use ringmaster_testkit::packages::from_pypi;
use ringmaster_testkit::skip::skip;

const LIFECYCLE_DAY_SECONDS: u64 = 2;

/// `packages` has the Python packages that the script needs beyond boto3.
async fn run(script: &str, packages: Option<PathBuf>) {
    run_in(Setup::new(1, 2), script, &[], packages).await;
}

/// Runs the test functions `only`, or all if it is empty. The script fails if it has no function of such a name.
async fn run_in(setup: Setup, script: &str, only: &[&str], packages: Option<PathBuf>) {
    let setup = setup.with("RINGMASTER__TEST__LIFECYCLE_DAY", format!("{LIFECYCLE_DAY_SECONDS}s"));
    let cluster = Cluster::set_up(setup).await;
    let mut command = Command::new("/usr/bin/python3");
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/clients/s3_features/{script}.py")));
    command.args(only);
    command.current_dir(cluster.dir.path()).env("HOME", cluster.dir.path()).env("PYTHONDONTWRITEBYTECODE", "1");
    command.env("ENDPOINT", cluster.s3_url(0)).env("API_URL", cluster.url(0)).env("ADMIN_TOKEN", &cluster.admin.token);
    command.env("LIFECYCLE_DAY_SECONDS", LIFECYCLE_DAY_SECONDS.to_string());
    command.env("CLI", env!("CARGO_BIN_EXE_ringmaster"));
    command.envs(packages.map(|path| ("PYTHONPATH", path)));
    run_ok(command).await;
}

macro_rules! scripts {
    ($($script:ident),*) => {
        $(#[tokio::test(flavor = "multi_thread")]
        async fn $script() {
            run(stringify!($script), None).await;
        })*
    };
}

scripts!(documents, extensions, ignored);
scripts!(
    access,
    buckets,
    cors,
    digests,
    forms,
    imported_keys,
    interfaces,
    lifecycle,
    matrix,
    object_lock,
    objects,
    policy,
    signatures
);

#[tokio::test(flavor = "multi_thread")]
async fn lock_limits() {
    run_in(Setup::new(1, 2).with("RINGMASTER__S3__MAX_RETENTION_DAYS", "30"), "lock_limits", &[], None).await;
}

/// The part of `interfaces` that is quick enough for the gate.
#[tokio::test(flavor = "multi_thread")]
async fn a_deny_applies_to_the_http_api_webdav_and_mounts() {
    let only =
        ["test_a_folder_does_not_carry_its_files_past_a_deny", "test_a_mount_creates_no_file_that_it_cannot_write"];
    run_in(Setup::new(1, 2), "interfaces", &only, None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn applications() {
    match tokio::task::spawn_blocking(|| from_pypi("clients/s3_features")).await.expect("it ends") {
        Ok(packages) => run("applications", Some(packages)).await,
        Err(why) => skip("django-storages", &why),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn signature_version_2_can_be_disabled() {
    let mut cluster = Cluster::prepare(&Setup::new(1, 1));
    cluster.nodes[0].set_environment("RINGMASTER__S3__SIGNATURE_V2", "false".to_owned());
    cluster.open().await;
    let url = format!("{}/bucket/key?AWSAccessKeyId=key&Expires=9999999999&Signature=x", cluster.s3_url(0));
    let (status, text) = get(&url).await;
    assert!(status == 400 && text.contains("Signature Version 2 is disabled"), "{status} {text}");
}

async fn get(url: &str) -> (u16, String) {
    let client = ringmaster_trust::http().build().expect("a client");
    let response = client.get(url).send().await.expect("a response");
    (response.status().as_u16(), response.text().await.expect("a body"))
}

#[tokio::test(flavor = "multi_thread")]
async fn serve_takes_its_password_key_and_buckets_from_the_environment() {
    let ports = ServeProcess::ports();
    let home = tempfile::tempdir().expect("a directory");
    let (folder, secret) = (home.path().join("drive"), home.path().join("secret"));
    std::fs::write(&secret, "minio secret\n").expect("written");
    let serve = |password: &str| {
        let mut command = ServeProcess::command(&folder);
        command.args(["--json", "--port", &ports[0].number().to_string()]);
        command.env("HOME", home.path()).env("RINGMASTER_ADMIN_PASSWORD", password);
        command.env("RINGMASTER_S3_ACCESS_KEY", "minio").env("RINGMASTER_S3_SECRET_KEY_FILE", &secret);
        command.env("RINGMASTER_S3_BUCKETS", "photos,backups");
        command
    };
    assert_eq!(ServeProcess::spawn(&mut serve("short")).wait_exit(), Some(2));
    assert!(!folder.exists());

    let server = ServeProcess::start(&mut serve("correct horse battery"));
    let welcome = server.welcome();
    assert_eq!((&welcome["username"], &welcome["password"]), (&"admin".into(), &Value::Null));
    for (name, expected) in [("photos", "NoSuchKey"), ("backups", "NoSuchKey"), ("other", "NoSuchBucket")] {
        let endpoint = welcome["s3"].as_str().expect("an endpoint").parse().expect("a URL");
        let bucket = Bucket::new(endpoint, UrlStyle::Path, name, "us-east-1").expect("a bucket");
        let credentials = Credentials::new("minio", "minio secret");
        let url = GetObject::new(&bucket, Some(&credentials), "absent").sign(Duration::from_secs(60));
        let (status, text) = get(url.as_str()).await;
        assert!(status == 404 && text.contains(expected), "{name}: {status} {text}");
    }
}
