//! Bucket settings, delete markers and object locks across `ringmaster backup` and `ringmaster restore`.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::backup::{back_up, empty_cluster, fast_setup, login, restore, run, text, verify};
use crate::s3::run_ok;
use ringmaster_harness::{Cluster, User, files_below};

/// Runs one step of the script as the admin.
async fn step(cluster: &Cluster, admin: &User, name: &str) {
    let mut command = Command::new("/usr/bin/python3");
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/s3_features/restored.py")).arg(name);
    command.env("HOME", cluster.dir.path()).env("PYTHONDONTWRITEBYTECODE", "1");
    command.env("ENDPOINT", cluster.s3_url(0)).env("API_URL", cluster.url(0)).env("ADMIN_TOKEN", &admin.token);
    run_ok(command).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_versions_survive_a_leader_kill_a_restore_and_a_damaged_backup() {
    let mut old = Cluster::set_up(fast_setup(3, 2)).await;
    step(&old, &old.admin, "test_before").await;
    let leader = old.leader().await;
    old.nodes[leader].kill();
    old.leader().await;
    old.nodes[leader].start();
    old.wait_ready().await;
    step(&old, &old.admin, "test_intact").await;
    let dir = old.dir.path().join("backup");
    back_up(&old, &dir).await;
    assert_eq!(verify(&dir).await.code, Some(0));

    let new = empty_cluster(1, 2).await;
    for _ in 0..2 {
        let restored = restore(&dir, &new).await;
        // Two buckets, one set of tags and one name.
        assert_eq!((restored.code, restored.out["bucket_settings"].as_u64()), (Some(0), Some(4)), "{}", restored.err);
        assert_eq!(restored.out["retentions"], 2);
    }
    step(&new, &login(&new, "admin").await, "test_intact").await;

    let blobs = files_below(&dir.join("blobs")).into_iter();
    let largest = blobs.max_by_key(|path| fs::metadata(path).expect("it exists").len()).expect("a blob");
    fs::remove_file(largest).expect("it is removed");
    let poorer = empty_cluster(1, 2).await;
    let args = ["restore", text(&dir), "--config", text(&poorer.nodes[0].config), "--without-damaged"];
    let restored = run(poorer.url(0), "none", &args).await;
    assert_eq!((restored.code, restored.out["left_out"].as_u64()), (Some(0), Some(1)), "{}", restored.err);
    step(&poorer, &login(&poorer, "admin").await, "test_after_skipping_the_largest_file").await;
}
