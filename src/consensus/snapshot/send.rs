//! Sending a snapshot: some files at once, each in bounded pieces.

use std::io::Read;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;

use super::super::hooks::RarePath;
use super::super::tasks::Tasks;
use super::super::types::Blob;
use super::SnapshotFiles;
use super::receive::{FileOffer, Offer, Piece, offer_of};
use ringmaster_platform::fs::File;

/// The other side of a transfer.
pub(crate) trait Destination: Sync {
    /// Offers a snapshot, and hears how much of each file is there already.
    fn begin(&self, offer: &Offer) -> BoxFuture<'_, anyhow::Result<Vec<u64>>>;
    fn write(&self, piece: &Piece) -> BoxFuture<'_, anyhow::Result<()>>;
}

/// In what pieces a snapshot goes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pieces {
    /// Of one file, at the most.
    pub bytes: usize,
    /// So many files are on their way together, each by one piece after another. So it is no matter how far away the other
    /// side is, and memory has no more than as many pieces.
    pub at_once: usize,
}

/// Sends all files of `source` and gives the name of the snapshot.
///
/// # Errors
/// When a file cannot be read, or the other side refuses or cannot be reached. No piece is on its way any more then.
pub(crate) async fn send(
    source: &SnapshotFiles,
    pieces: Pieces,
    tasks: &Tasks,
    destination: &dyn Destination,
) -> anyhow::Result<String> {
    let files = source.clone();
    let offer = blocking(tasks, move || offer_of(&files)).await?;
    let there = destination.begin(&offer).await?;
    ensure!(there.len() == offer.files.len(), "the response to the snapshot offer lists a different number of files");
    let transfer =
        Transfer { source, snapshot: &offer.name, pieces, tasks, destination, failed: AtomicBool::new(false) };
    let mut files = Vec::new();
    for (number, (file, there)) in offer.files.iter().zip(there).enumerate() {
        files.push(transfer.send(number, file, there));
    }
    let sent = futures_util::stream::iter(files).buffer_unordered(pieces.at_once);
    // All are waited for: a piece that came after the next offer would not be what the other side expects then.
    let results: Vec<anyhow::Result<()>> = sent.collect().await;
    results.into_iter().collect::<anyhow::Result<()>>()?;
    source.0.verified.store(false, Ordering::Release);
    RarePath::SnapshotSent.reached();
    Ok(offer.name)
}

/// How long the receiver may take to verify and install `source`: two minutes, and a second for each MiB.
pub(crate) async fn install_timeout(source: &SnapshotFiles, tasks: &Tasks) -> Duration {
    let files = source.clone();
    let offer = blocking(tasks, move || offer_of(&files)).await;
    let bytes: u64 = offer.iter().flat_map(|offer| &offer.files).map(|file| file.size).sum();
    Duration::from_secs(120 + (bytes >> 20))
}

struct Transfer<'a> {
    source: &'a SnapshotFiles,
    snapshot: &'a str,
    pieces: Pieces,
    tasks: &'a Tasks,
    destination: &'a dyn Destination,
    /// Whether a file could not be sent: the others end where they are.
    failed: AtomicBool,
}

impl Transfer<'_> {
    /// Sends one file, of which the other side has the first `there` bytes.
    async fn send(&self, number: usize, offered: &FileOffer, there: u64) -> anyhow::Result<()> {
        let sent = self.send_rest(number, offered, there).await;
        self.failed.fetch_or(sent.is_err(), Ordering::Relaxed);
        sent
    }

    async fn send_rest(&self, number: usize, offered: &FileOffer, there: u64) -> anyhow::Result<()> {
        let size = offered.size;
        if there == size && size > 0 {
            return Ok(());
        }
        ensure!(there <= size, "the receiver has more bytes of {} than were offered", offered.name);
        let path = self.source.database().join(&offered.name);
        let mut file = File::open(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let (mut offset, mut crc) = (0, 0);
        while !self.failed.load(Ordering::Relaxed) {
            // What is there already is read for the checksum only.
            let read_only = offset < there;
            let end = if read_only { there } else { size };
            let step = usize::try_from(end - offset).unwrap_or(usize::MAX).min(self.pieces.bytes);
            let (returned, data) = blocking(self.tasks, move || read(file, step)).await?;
            file = returned;
            crc = crc32c::crc32c_append(crc, &data);
            let start = offset;
            offset += data.len() as u64;
            if !read_only {
                let snapshot = self.snapshot.to_owned();
                let piece = Piece { snapshot, file: number, offset: start, data: Blob(data), crc };
                self.destination.write(&piece).await?;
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
    tasks: &Tasks,
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    tasks.blocking(work).await.context("cannot read the snapshot")?
}
