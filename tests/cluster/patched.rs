//! Patched files: reading them through every API, compaction, digests, repair and backups.

mod backups;
mod model;

use std::collections::BTreeSet;

use serde_json::json;

use crate::backup::{fast_setup, write};
use crate::extents::{EXTENT, small_extents};
use crate::leader_kills::expect_clean;
use crate::s3::{AccessKey, run_ok};
use model::{ModelFile, expect_no_leak, patch, post, read_range};
use ringmaster_harness::rng::TestRng;
use ringmaster_harness::{Cluster, noise, sha256, until};

const COMPACTED: &str = "ringmaster_compacted_bytes_total";
const PENDING: &str = "ringmaster_compaction_pending_files";

async fn multipart(cluster: &Cluster, path: &'static str, parts: &[Vec<u8>]) -> ModelFile {
    let begun = post(cluster, "/uploads/parts", json!({"path": path})).await;
    let (upload, mut list) = (format!("/uploads/parts/{}", begun["upload_id"].as_str().expect("an id")), Vec::new());
    for (number, part) in (1..).zip(parts) {
        assert_eq!(cluster.put_with_retry(&cluster.admin, 0, &format!("{upload}?part={number}"), part).await.0, 200);
        list.push(json!({"part": number, "sha256": sha256(part)}));
    }
    post(cluster, &format!("{upload}/complete"), json!({"parts": list})).await;
    ModelFile { path, bytes: parts.concat() }
}

/// The digests of the blobs on one file server.
fn held_by(cluster: &Cluster, server: usize) -> BTreeSet<String> {
    cluster.blobs_on_disks().into_iter().filter(|blob| blob.0 == server).map(|blob| blob.2).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn random_patches_match_a_model_through_a_repair_and_a_new_leader() {
    let mut cluster = Cluster::set_up(fast_setup(3, 3).without_grace_periods().without_file_cache()).await;
    small_extents(&cluster).await;
    let mut dice = TestRng::for_this_run("patches");
    let mut files = [
        ModelFile::create(&cluster, "/d/one", noise(1, 50_000)).await,
        ModelFile::create(&cluster, "/d/many", noise(2, EXTENT + 900_000)).await,
        multipart(&cluster, "/d/parts", &[noise(3, (5 << 20) + 5), noise(5, 600_000)]).await,
    ];
    for file in &mut files {
        for step in 0..50 {
            file.patch_randomly(&cluster, &mut dice).await;
            let start = dice.pick(file.bytes.len());
            let range = start..file.bytes.len().min(start + 1 + dice.pick(300_000));
            assert!(read_range(&cluster, step % 3, file.path, range.clone()).await == file.bytes[range], "step {step}");
            if step % 25 == 0 {
                file.check(&cluster, step % 3).await;
            }
        }
    }
    cluster.servers[0].kill();
    for file in &files {
        file.check(&cluster, 1).await;
    }
    let leader = cluster.leader().await;
    cluster.nodes[leader].kill();
    cluster.leader().await;
    cluster.nodes[leader].start();
    until("the node is back", async || cluster.read(&cluster.admin, leader, "/d/one").await.is_ok()).await;
    for file in &files {
        file.wait_for_digest(&cluster).await;
    }
    cluster.wait_state(0, "down").await;
    until("the copies are repaired", async || cluster.get(0, "/replication").await.1["pending"] == 0).await;
    cluster.servers[1].kill();
    for file in &files {
        file.check(&cluster, 2).await;
    }
    expect_clean(&mut cluster).await;
}

async fn check_other_apis(cluster: &Cluster, key: &AccessKey, file: &ModelFile) {
    std::fs::write(cluster.dir.path().join("expected"), &file.bytes).expect("it is written");
    let get = |call: &str| cluster.http.get(format!("{}{call}", cluster.url(0)));
    let dav = get("/dav/data/file").basic_auth(&key.0, Some(&key.1)).send().await.expect("a response");
    assert!(dav.bytes().await.expect("the file") == file.bytes);
    let zip = get("/zip?path=/data&names=file").bearer_auth(&cluster.admin.token).send().await.expect("a response");
    std::fs::write(cluster.dir.path().join("file.zip"), zip.bytes().await.expect("an archive")).expect("it is written");
    run_ok(key.client(cluster, "/usr/bin/python3", "patched.py")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_frees_space_and_adds_a_digest_and_changes_nothing_else() {
    let mut cluster = Cluster::set_up(fast_setup(1, 2)).await;
    cluster.disable_retention().await;
    post(&cluster, "/admin/safe-mode", json!({"on": true})).await;
    let far = 1 << 35;
    write(&cluster, "/data/sparse", b"start".to_vec()).await;
    patch(&cluster, "/data/sparse", &format!("offset={far}"), b"end").await;
    let mut cut = ModelFile::create(&cluster, "/data/cut", noise(1, 3 << 20)).await;
    cut.truncate(&cluster, 1 << 20).await;
    // Enough patches for a step while the file is busy, and more slices than one plan sees.
    let mut file = ModelFile::create(&cluster, "/data/file", noise(2, 220_000)).await;
    for at in 0..130 {
        file.scatter(&cluster, at * 1600).await;
    }
    until("the files are pending", async || cluster.metric(0, PENDING).await == 3).await;
    let (key, before) = (AccessKey::create(&cluster, &cluster.admin).await, file.stat(&cluster).await);
    check_other_apis(&cluster, &key, &file).await;
    assert!(before["sha256"].is_null());
    assert_eq!(cluster.metric(0, COMPACTED).await, 0, "safe mode pauses the job");

    post(&cluster, "/admin/safe-mode", json!({"on": false})).await;
    file.wait_for_digest(&cluster).await;
    cut.wait_for_digest(&cluster).await;
    until("nothing is pending", async || cluster.metric(0, PENDING).await == 0).await;
    let after = file.stat(&cluster).await;
    for field in ["version", "etag", "size", "modified_at"] {
        assert_eq!(before[field], after[field], "{field}");
    }
    check_other_apis(&cluster, &key, &file).await;
    assert!((1 << 20..2 << 20).contains(&cluster.metric(0, COMPACTED).await));
    assert_eq!(read_range(&cluster, 0, "/data/sparse", far - 1..far + 3).await, b"\0end");
    let blobs = BTreeSet::from([&file.bytes[..], &cut.bytes, b"start", b"end"].map(sha256));
    until("only the compacted blobs are left", async || held_by(&cluster, 0) == blobs).await;
    expect_no_leak(&cluster, "/data").await;
    expect_clean(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_slice_fails_its_reads_and_does_not_block_other_files() {
    let cluster = Cluster::set_up(fast_setup(1, 2).without_packs().without_file_cache()).await;
    let mut lost = ModelFile::create(&cluster, "/lost", noise(1, 9000)).await;
    lost.write(&cluster, 0, 5000, b"lost").await;
    let mut other = ModelFile::create(&cluster, "/other", noise(2, 9000)).await;
    other.write(&cluster, 0, 3 << 20, b"behind a hole").await;
    for (server, name, _) in cluster.blobs_on_disks().into_iter().filter(|blob| blob.2 == sha256(b"lost")) {
        let files = ringmaster_harness::files_below(&cluster.servers[server].data.join("blobs"));
        std::fs::remove_file(files.iter().find(|path| path.ends_with(&name)).expect("a copy")).expect("it is removed");
    }
    assert_eq!(cluster.read(&cluster.admin, 0, lost.path).await, Err(503));
    assert_eq!(read_range(&cluster, 0, lost.path, 0..5000).await, lost.bytes[..5000]);
    other.wait_for_digest(&cluster).await;
    until("one file is pending", async || cluster.metric(0, PENDING).await == 1).await;
    assert!(lost.stat(&cluster).await["sha256"].is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_reader_keeps_the_slices_of_a_deleted_file() {
    let cluster = Cluster::set_up(fast_setup(1, 2).with("RINGMASTER__GARBAGE__LINGER", "2s")).await;
    let mut file = ModelFile::create(&cluster, "/d/file", b"start".to_vec()).await;
    // The hole is larger than the sockets' buffers, so the last slice is opened after the deletion.
    file.write(&cluster, 0, 64 << 20, b"end").await;
    ModelFile::create(&cluster, "/d/unread", b"unread".to_vec()).await.write(&cluster, 0, 9, b"x").await;
    let request = cluster.http.get(format!("{}/read?path=/d/file", cluster.url(0)));
    let response = request.bearer_auth(&cluster.admin.token).send().await.expect("a response");
    post(&cluster, "/delete", json!({"path": "/d", "permanently": true, "recursive": true})).await;
    until("the other file is erased", async || cluster.blobs_on_disks().len() <= 4).await;
    assert!(response.bytes().await.expect("the whole file") == file.bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_file_is_compacted_between_its_patches() {
    let mut cluster = Cluster::set_up(fast_setup(1, 2)).await;
    let mut file = ModelFile::create(&cluster, "/d/file", noise(1, 100_000)).await;
    for at in 0..40 {
        file.scatter(&cluster, at * 1600).await;
    }
    let first = sha256(&noise(1600, 800));
    assert!(held_by(&cluster, 0).contains(&first));
    until("the blob of an early patch is erased", async || {
        for _ in 0..10 {
            let size = file.bytes.len();
            file.write(&cluster, 1, size, &noise(size as u64, 100)).await;
        }
        !held_by(&cluster, 0).contains(&first)
    })
    .await;
    file.check(&cluster, 0).await;
    expect_clean(&mut cluster).await;
}
