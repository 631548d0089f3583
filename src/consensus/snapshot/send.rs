//! Sends a snapshot: several files concurrently, each in bounded chunks.

use std::io::Read;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;

use super::super::hooks::ConsensusRarePath;
use super::super::tasks::TaskSpawner;
use super::super::types::WireBytes;
use super::SnapshotFiles;
use super::receive::{SnapshotChunk, SnapshotFileOffer, SnapshotOffer, offer_of};
use ringmaster_platform::fs::File;

/// The receiving side of a transfer.
pub(crate) trait SnapshotDestination: Sync {
    /// Offers a snapshot. Returns how many bytes of each file the receiver already has.
    fn begin(&self, offer: &SnapshotOffer) -> BoxFuture<'_, anyhow::Result<Vec<u64>>>;
    fn write(&self, chunk: &SnapshotChunk) -> BoxFuture<'_, anyhow::Result<()>>;
}

/// The chunk size and concurrency of a transfer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotChunking {
    /// Maximum size of a chunk.
    pub bytes: usize,
    /// Each file has one chunk in flight, so this bounds memory. Sending several files hides the network's latency.
    pub concurrent_files: usize,
}

/// Sends all files of `source` and gives the name of the snapshot.
///
/// # Errors
/// When a file cannot be read, or the receiver refuses or is unreachable. No chunk is in flight afterwards.
pub(crate) async fn send(
    source: &SnapshotFiles,
    chunking: SnapshotChunking,
    tasks: &TaskSpawner,
    destination: &dyn SnapshotDestination,
) -> anyhow::Result<String> {
    let files = source.clone();
    let offer = blocking(tasks, move || offer_of(&files)).await?;
    let received = destination.begin(&offer).await?;
    ensure!(
        received.len() == offer.files.len(),
        "the response to the snapshot offer lists a different number of files"
    );
    let transfer = OutgoingSnapshot {
        source,
        snapshot: &offer.name,
        chunking,
        tasks,
        destination,
        failed: AtomicBool::new(false),
    };
    let mut files = Vec::new();
    for (index, (file, received)) in offer.files.iter().zip(received).enumerate() {
        files.push(transfer.send(index, file, received));
    }
    let sent = futures_util::stream::iter(files).buffer_unordered(chunking.concurrent_files);
    // Wait for all files even after a failure, because a late chunk would disturb the next transfer.
    let results: Vec<anyhow::Result<()>> = sent.collect().await;
    results.into_iter().collect::<anyhow::Result<()>>()?;
    source.0.verified.store(false, Ordering::Release);
    ConsensusRarePath::SnapshotSent.reached();
    Ok(offer.name)
}

/// How long the receiver may take to verify and install `source`: two minutes, and a second for each MiB.
pub(crate) async fn install_timeout(source: &SnapshotFiles, tasks: &TaskSpawner) -> Duration {
    let files = source.clone();
    let offer = blocking(tasks, move || offer_of(&files)).await;
    let bytes: u64 = offer.iter().flat_map(|offer| &offer.files).map(|file| file.size).sum();
    Duration::from_secs(120 + (bytes >> 20))
}

struct OutgoingSnapshot<'a> {
    source: &'a SnapshotFiles,
    snapshot: &'a str,
    chunking: SnapshotChunking,
    tasks: &'a TaskSpawner,
    destination: &'a dyn SnapshotDestination,
    /// Set when a file fails, to stop sending the others.
    failed: AtomicBool,
}

impl OutgoingSnapshot<'_> {
    /// Sends one file, of which the receiver has the first `received` bytes.
    async fn send(&self, index: usize, offered: &SnapshotFileOffer, received: u64) -> anyhow::Result<()> {
        let sent = self.send_rest(index, offered, received).await;
        self.failed.fetch_or(sent.is_err(), Ordering::Relaxed);
        sent
    }

    async fn send_rest(&self, index: usize, offered: &SnapshotFileOffer, received: u64) -> anyhow::Result<()> {
        let size = offered.size;
        if received == size && size > 0 {
            return Ok(());
        }
        ensure!(received <= size, "the receiver has more bytes of {} than were offered", offered.name);
        let path = self.source.database().join(&offered.name);
        let mut file = File::open(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let (mut offset, mut crc) = (0, 0);
        while !self.failed.load(Ordering::Relaxed) {
            // Bytes that the receiver already has are read only for the checksum.
            let checksum_only = offset < received;
            let end = if checksum_only { received } else { size };
            let step = usize::try_from(end - offset).unwrap_or(usize::MAX).min(self.chunking.bytes);
            let (returned, data) = blocking(self.tasks, move || read(file, step)).await?;
            file = returned;
            crc = crc32c::crc32c_append(crc, &data);
            let start = offset;
            offset += data.len() as u64;
            if !checksum_only {
                let snapshot = self.snapshot.to_owned();
                let chunk = SnapshotChunk { snapshot, file: index, offset: start, data: WireBytes(data), crc };
                self.destination.write(&chunk).await?;
            }
            if offset >= size {
                break;
            }
        }
        Ok(())
    }
}

fn read(mut file: File, count: usize) -> anyhow::Result<(File, Bytes)> {
    let mut data = vec![0; count];
    file.read_exact(&mut data).context("cannot read a snapshot file")?;
    Ok((file, data.into()))
}

async fn blocking<T: Send + 'static>(
    tasks: &TaskSpawner,
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    tasks.blocking(work).await.context("cannot read the snapshot")?
}
