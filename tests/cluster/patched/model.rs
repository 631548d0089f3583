//! A file in the cluster together with its expected content.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};

use crate::backup::write;
use ringmaster_harness::rng::TestRng;
use ringmaster_harness::{Cluster, noise, sha256, until};

#[derive(Clone)]
pub(super) struct ModelFile {
    pub(super) path: &'static str,
    pub(super) bytes: Vec<u8>,
}

pub(super) async fn patch(cluster: &Cluster, path: &str, query: &str, bytes: &[u8]) {
    static KEYS: AtomicU64 = AtomicU64::new(0);
    let key = KEYS.fetch_add(1, Ordering::Relaxed);
    until("the patch is committed", async || {
        let request = cluster.http.post(format!("{}/patch?path={path}&{query}", cluster.url(0))).body(bytes.to_vec());
        let response = request
            .bearer_auth(&cluster.admin.token)
            .header("Idempotency-Key", format!("patch-{key}"))
            .send()
            .await
            .expect("a response");
        let (status, body) = (response.status().as_u16(), response.text().await);
        assert!(matches!(status, 200 | 503 | 504), "{query}: {body:?}");
        status == 200
    })
    .await;
}

pub(super) async fn read_range(cluster: &Cluster, node: usize, path: &str, range: Range<usize>) -> Vec<u8> {
    let request = cluster.http.get(format!("{}/read?path={path}", cluster.url(node))).bearer_auth(&cluster.admin.token);
    let response = request.header("Range", format!("bytes={}-{}", range.start, range.end - 1)).send().await;
    response.and_then(reqwest::Response::error_for_status).expect("a range").bytes().await.expect("its bytes").to_vec()
}

impl ModelFile {
    pub(super) async fn create(cluster: &Cluster, path: &'static str, bytes: Vec<u8>) -> Self {
        write(cluster, path, bytes.clone()).await;
        Self { path, bytes }
    }

    /// Patches of one `writer` other than 0 leave one version.
    pub(super) async fn write(&mut self, cluster: &Cluster, writer: u64, offset: usize, bytes: &[u8]) {
        patch(cluster, self.path, &format!("offset={offset}&writer={writer}"), bytes).await;
        self.bytes.resize(self.bytes.len().max(offset + bytes.len()), 0);
        self.bytes[offset..][..bytes.len()].copy_from_slice(bytes);
    }

    pub(super) async fn truncate(&mut self, cluster: &Cluster, size: usize) {
        patch(cluster, self.path, &format!("truncate={size}&writer=1"), &[]).await;
        self.bytes.resize(size, 0);
    }

    /// Writes 16 ranges of 50 bytes, 100 bytes apart, in one patch.
    pub(super) async fn scatter(&mut self, cluster: &Cluster, offset: usize) {
        let (bytes, mut ranges) = (noise(offset as u64, 800), Vec::new());
        for (at, part) in (offset..).step_by(100).zip(bytes.chunks(50)) {
            self.bytes[at..at + 50].copy_from_slice(part);
            ranges.push(format!("{at}:50"));
        }
        patch(cluster, self.path, &format!("writes={}&writer=1", ranges.join(",")), &bytes).await;
    }

    pub(super) async fn patch_randomly(&mut self, cluster: &Cluster, dice: &mut TestRng) {
        let (size, max_length) = (self.bytes.len(), [10, 5000, 5000, 200_000][dice.pick(4)]);
        let (offset, length) = (dice.pick(size), 1 + dice.pick(max_length));
        let bytes = noise(dice.below(u64::MAX), length);
        match dice.pick(10) {
            0 => self.truncate(cluster, size - size / 50 + dice.pick(size / 25)).await,
            1 => self.write(cluster, 1, size + dice.pick(max_length), &bytes).await,
            2 => {
                patch(cluster, self.path, &format!("holes={offset}:{length}"), &[]).await;
                self.bytes[offset..size.min(offset + length)].fill(0);
            }
            3 => self.scatter(cluster, offset / 2).await,
            _ => self.write(cluster, 1, offset, &bytes).await,
        }
    }

    pub(super) async fn check(&self, cluster: &Cluster, node: usize) {
        let read = cluster.read(&cluster.admin, node, self.path).await;
        assert_eq!(read.map(|bytes| sha256(&bytes)), Ok(sha256(&self.bytes)), "{}", self.path);
    }

    pub(super) async fn stat(&self, cluster: &Cluster) -> Value {
        cluster.get(0, &format!("/stat?path={}", self.path)).await.1
    }

    pub(super) async fn wait_for_digest(&self, cluster: &Cluster) {
        until("the file has a digest", async || self.stat(cluster).await["sha256"].is_string()).await;
        assert_eq!(self.stat(cluster).await["sha256"], json!(sha256(&self.bytes)), "{}", self.path);
        self.check(cluster, 0).await;
    }
}

pub(super) async fn post(cluster: &Cluster, call: &str, body: Value) -> Value {
    let (status, response) = cluster.post_with_retry(&cluster.admin, 0, call, &body).await;
    assert!((200..300).contains(&status), "{call}: {response}");
    response
}

/// Deletes a directory that holds all files, and waits until no blob is left.
pub(super) async fn expect_no_leak(cluster: &Cluster, path: &str) {
    post(cluster, "/delete", json!({"path": path, "permanently": true, "recursive": true})).await;
    until("no blob is left", async || cluster.blobs_on_disks().is_empty()).await;
}
