//! Small files that a node keeps in memory.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use ringmaster_harness::{Cluster, noise, until};

#[tokio::test(flavor = "multi_thread")]
async fn cached_files_need_no_file_server_and_stay_current() {
    let mut cluster = Cluster::start(3, 2).await;
    let (first, second) = (noise(1, 5_000), noise(2, 6_000));
    for path in ["/read", "/unread"] {
        let (status, reply) = cluster.put_with_retry(&cluster.admin, 0, &format!("/write?path={path}"), &first).await;
        assert_eq!(status, 201, "{reply}");
    }
    for node in 0..3 {
        assert_eq!(cluster.read(&cluster.admin, node, "/read").await.as_ref(), Ok(&first));
    }
    // Every read still checks the current version and the permissions.
    let (status, reply) = cluster.put_with_retry(&cluster.admin, 0, "/update?path=/read", &second).await;
    assert_eq!(status, 200, "{reply}");
    for node in 0..3 {
        assert_eq!(cluster.read(&cluster.admin, node, "/read").await.as_ref(), Ok(&second));
    }
    let other = cluster.user("other").await;
    for server in &mut cluster.servers {
        server.kill();
    }
    for node in 0..3 {
        assert_eq!(cluster.read(&cluster.admin, node, "/read").await.as_ref(), Ok(&second));
        assert_eq!(cluster.read(&other, node, "/read&owner=admin").await, Err(404));
        assert_eq!(cluster.read(&cluster.admin, node, "/unread").await, Err(503));
        assert!(cluster.metric(node, "ringmaster_reads_from_memory_total").await >= 1);
    }
}

/// Readers at every node race with updates. All versions have the same size, so only their identity tells them apart.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_reads_from_the_cache_are_never_stale_and_match_their_etag() {
    const VERSIONS: u64 = 40;
    const READERS: usize = 6;
    let content = |version: u64| noise(version, 5_000);
    let cluster = Cluster::start(3, 2).await;
    let (status, stat) = cluster.put_with_retry(&cluster.admin, 0, "/write?path=/file", &content(1)).await;
    assert_eq!(status, 201, "{stat}");
    let (acknowledged, done) = (AtomicU64::new(1), AtomicBool::new(false));
    let reads: [AtomicU64; READERS] = Default::default();

    let read = async |node: usize| {
        let oldest_allowed = acknowledged.load(Ordering::SeqCst);
        let request = cluster.http.get(format!("{}/read?path=/file", cluster.url(node)));
        let response = request.bearer_auth(&cluster.admin.token).send().await.expect("a response");
        // A node may be unavailable during an election. Such a read returns no data and is not counted.
        if matches!(response.status().as_u16(), 503 | 504) {
            return false;
        }
        assert_eq!(response.status(), 200);
        let etag = response.headers()["etag"].to_str().expect("text").trim_matches('"');
        let version: u64 = etag.split_once('-').and_then(|(_, version)| version.parse().ok()).expect("a version");
        assert!(version >= oldest_allowed, "version {version} was read after {oldest_allowed} was acknowledged");
        assert!(response.bytes().await.expect("a body") == content(version), "wrong bytes for version {version}");
        true
    };
    let readers = reads.iter().enumerate().map(async |(reader, count)| {
        while !done.load(Ordering::SeqCst) {
            count.fetch_add(u64::from(read(reader % 3).await), Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    });
    let writer = async {
        for version in 2..=VERSIONS {
            let node = version as usize % 3;
            let (status, stat) =
                cluster.put_with_retry(&cluster.admin, node, "/update?path=/file", &content(version)).await;
            assert_eq!((status, stat["version"].as_u64()), (200, Some(version)), "{stat}");
            acknowledged.store(version, Ordering::SeqCst);
            // One read may have begun before the update, the second fills the cache, and the third hits it.
            let wanted = reads.each_ref().map(|count| count.load(Ordering::SeqCst) + 3);
            until("every reader has read the new version twice", async || {
                reads.iter().zip(wanted).all(|(count, wanted)| count.load(Ordering::SeqCst) >= wanted)
            })
            .await;
        }
        done.store(true, Ordering::SeqCst);
    };
    tokio::join!(join_all(readers), writer);
    for node in 0..3 {
        let hits = cluster.metric(node, "ringmaster_reads_from_memory_total").await;
        assert!(hits >= VERSIONS - 1, "only {hits} reads at node {} hit the cache", node + 1);
    }
}
