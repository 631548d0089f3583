//! Small copies that are batched into shared calls.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use futures_util::future::join_all;
use ringmaster_client::blobs::{BlobClient, BlobError};
use ringmaster_platform::local::flags;
use ringmaster_protocol::batch::{BatchedCopy, MAX_COPY_BYTES};
use ringmaster_types::{BlobId, CopyId};
use rustix::fs::OFlags;

use crate::blobs::{BLOB, CHUNK};
use crate::support::*;

pub(crate) fn small(id: u128, size: usize) -> BatchedCopy {
    BatchedCopy { blob_id: BlobId(id), copy_id: CopyId(2), bytes: content(size).into() }
}

#[tokio::test(flavor = "multi_thread")]
async fn small_copies_that_go_together_share_no_fate() {
    let it = SingleServerCluster::start().await;
    put(&it.blobs, &it.at(), BLOB, b"another copy").await.expect("stored");
    let stored = || metric(it.server.server.monitored_at(), "stored_total");
    let before = stored().await;
    let sizes = [0, 1, 4096, CHUNK + 1, MAX_COPY_BYTES as usize];
    let puts = (0..100).map(|id| it.blobs.put_small(&it.at(), small(id, sizes[id as usize % 5])));
    let (refused, outcomes) = tokio::join!(it.blobs.put_small(&it.at(), small(BLOB.0, 5)), join_all(puts));
    assert!(matches!(refused, Err(BlobError::Refused { .. })), "{refused:?}");
    for (id, outcome) in outcomes.into_iter().enumerate() {
        let (stored, bytes) = (outcome.expect("stored"), content(sizes[id % 5]));
        assert_eq!((stored.copy_id, stored.size, stored.sha256), (CopyId(2), bytes.len() as u64, sha256(&bytes)));
    }
    assert_eq!(stored().await - before, 100);
    assert!((1..101).contains(&metric(it.server.server.monitored_at(), "batch_copies_count").await));
    let syncs = metric(it.server.server.monitored_at(), "pack_sync_seconds_count").await;
    assert!(syncs < 100 && (syncs > 0) == std::env::var(PACK_BELOW).is_ok(), "{syncs}");
    assert!(metric(it.server.server.monitored_at(), "index_memory_bytes").await > 0);
    assert_eq!(metric(it.server.server.monitored_at(), "index_stopped").await, 0);

    // Small reads are batched too, including those of damaged and missing copies.
    flip(&it.server.data_file(BlobId(2)), 17);
    it.blobs.delete(&it.at(), BlobId(7), CopyId(2)).await.expect("deleted");
    for blobs in [it.blobs.clone(), it.blobs.in_background()] {
        let reads = (0..100_u128).filter(|id| id % 5 != 0).map(async |id| {
            let size = sizes[id as usize % 5];
            (id, size, get(&blobs, &it.at(), BlobId(id), Some(size as u64 / 2..size as u64)).await)
        });
        for (id, size, read) in join_all(reads).await {
            match id {
                2 => assert!(matches!(read, Err(BlobError::Corrupt { .. })), "{read:?}"),
                7 => assert!(matches!(read, Err(BlobError::Missing { .. })), "{read:?}"),
                _ => assert_eq!(read.expect("read"), content(size)[size / 2..]),
            }
        }
    }
}

/// The disk hangs on one copy, as when it keeps retrying a bad sector.
#[tokio::test(flavor = "multi_thread")]
async fn a_small_copy_that_the_disk_does_not_give_holds_up_no_other() {
    let it = SingleServerCluster::start().await;
    let at = it.at();
    for id in 0..20 {
        it.blobs.put_small(&at, small(id, 100)).await.expect("stored");
    }
    // Opening a FIFO blocks until its other end is opened.
    let stuck = (0..5).map(|id| {
        let path = it.server.data_file(BlobId(id));
        std::fs::remove_file(&path).expect("it was there");
        assert!(std::process::Command::new("mkfifo").arg(&path).status().expect("mkfifo runs").success());
        File::options().read(true).custom_flags(flags(OFlags::PATH)).open(path).expect("a name is not waited for")
    });
    let stuck: Vec<File> = stuck.collect();
    let read = |id| get(&it.blobs, &at, BlobId(id), Some(0..100));
    let mut waits = Box::pin(join_all((0..5).map(read)));
    let others = join_all((5..20).map(read));
    let others = tokio::select! {
        _ = &mut waits => panic!("the disk gives nothing"),
        others = others => others,
    };
    for other in others {
        assert_eq!(other.expect("read"), content(100));
    }
    // Unblock the readers of the FIFOs. This repeats, through handles that outlive the names, because any server thread
    // that is still blocked would keep this test's runtime from ending.
    std::thread::spawn(move || {
        loop {
            for file in &stuck {
                let path = format!("/proc/self/fd/{}", file.as_raw_fd());
                drop(File::options().read(true).write(true).open(path));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    });
    for read in waits.await {
        assert!(read.is_err(), "{read:?}");
    }
}
