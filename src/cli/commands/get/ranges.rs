//! Downloads a large file in several streams. The file is divided into segments of `SEGMENT_BYTES`, and each is written
//! at its offset in the partial file, which holds the unfinished download.
//!
//! The partial file has holes, and nothing else records the progress. Two rules let a later run work out the progress,
//! even after a kill: segment `n` starts only when all segments up to `n - STREAMS` are complete, and each segment is
//! written from its start to its end. So only the last `STREAMS` segments in the partial file can lack bytes, and each
//! is valid up to its last byte that is not zero.
//!
//! A node keeps a deleted or replaced file only for requests that are already open. So a paused request for the whole
//! rest of the file is held in reserve, and completes the download if a later segment is refused.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use tokio::io::AsyncWrite;
use tokio::sync::{Notify, watch};

use ringmaster_platform::hashing::Sha256Hasher;
use ringmaster_platform::task::{BlockingTask, spawn_blocking};

/// The default size of an extent, so that the streams read from different file servers. Partial files depend on this
/// and on
/// [`STREAMS`]: a change needs a new [`LAYOUT`].
pub(super) const SEGMENT_BYTES: u64 = 64 << 20;
const STREAMS: usize = 4;
/// Part of the identity of a partial file, so that a release that expects no holes does not resume it.
pub(super) const LAYOUT: &str = "4x64";
/// How much of the partial file is read at once.
const CHUNK_BYTES: u64 = 1 << 20;
/// How much one blocking job hashes, which bounds the delay of an interrupt.
const HASH_JOB_BYTES: u64 = 8 << 20;
/// How often the reserve request is reopened. Proxies commonly close a response that is not read for a minute.
const RESERVE_RENEWAL: Duration = Duration::from_secs(15);

/// Returns the missing range of each segment of a file of `size` bytes, in order, from the first segment that may be
/// incomplete.
pub(super) async fn missing(file: &Arc<File>, size: u64) -> io::Result<Vec<Range<u64>>> {
    let file = file.clone();
    let finding = spawn_blocking(move || {
        let length = file.metadata()?.len().min(size);
        let first = length.div_ceil(SEGMENT_BYTES).saturating_sub(STREAMS as u64);
        let rest_of = |segment: u64| -> io::Result<Range<u64>> {
            let (start, end) = (segment * SEGMENT_BYTES, size.min((segment + 1) * SEGMENT_BYTES));
            Ok(written_until(&file, start..end.min(length))?..end)
        };
        (first..size.div_ceil(SEGMENT_BYTES)).map(rest_of).collect::<io::Result<Vec<_>>>()
    });
    finding.await?
}

/// The offset after the last byte of `range` that is not zero, or its start.
fn written_until(file: &File, mut range: Range<u64>) -> io::Result<u64> {
    while !range.is_empty() {
        let from = range.end.saturating_sub(CHUNK_BYTES).max(range.start);
        if let Some(last) = read(file, from..range.end)?.iter().rposition(|byte| *byte != 0) {
            return Ok(from + last as u64 + 1);
        }
        range.end = from;
    }
    Ok(range.start)
}

fn read(file: &File, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    file.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes)
}

/// Calls `fetch` for the `missing` ranges, and reports through `complete` up to which offset the file has no holes.
///
/// `fetch` passes its second argument to [`RangeWriter::new`]. `is_gone` recognises the errors after which only an open
/// request can still read the file.
pub(super) async fn fetch_all<E, F: Future<Output = Result<(), E>>>(
    missing: Vec<Range<u64>>,
    complete: &watch::Sender<u64>,
    fetch: impl Fn(Range<u64>, Option<Arc<Notify>>) -> F,
    is_gone: impl Fn(&E) -> bool,
) -> Result<(), E> {
    let Some(size) = missing.last().map(|range| range.end).filter(|_| missing.len() > STREAMS) else {
        return fetch_segments(missing, complete, |range| fetch(range, None)).await;
    };
    // A reserve request starts where the complete segments end, so it too writes each segment from start to end. It is
    // paused once its first bytes arrive. The closure returns `None` if the request has already read the rest of the
    // file.
    let open_reserve = async || {
        let (from, started) = (*complete.borrow(), Arc::new(Notify::new()));
        let mut reading = Box::pin(fetch(from..size, Some(started.clone())));
        tokio::select! {
            biased;
            read = &mut reading => read.map(|()| None),
            () = started.notified() => Ok(Some(reading)),
        }
    };
    let mut reserve = open_reserve().await?;
    let renewing = async {
        while reserve.is_some() {
            tokio::time::sleep(RESERVE_RENEWAL).await;
            match open_reserve().await {
                Ok(next) => reserve = next,
                Err(error) if is_gone(&error) => return Err(error),
                // Keep the old reserve request. A persistent failure also fails a segment.
                Err(_) => {}
            }
        }
        Ok(())
    };
    let fetched = tokio::select! {
        fetched = fetch_segments(missing, complete, |range| fetch(range, None)) => fetched,
        renewed = renewing => renewed,
    };
    match (fetched, reserve) {
        (Err(error), Some(reserve)) if is_gone(&error) => reserve.await?,
        (fetched, _) => fetched?,
    }
    complete.send_replace(size);
    Ok(())
}

async fn fetch_segments<E, F: Future<Output = Result<(), E>>>(
    missing: Vec<Range<u64>>,
    complete: &watch::Sender<u64>,
    fetch: impl Fn(Range<u64>) -> F,
) -> Result<(), E> {
    let mut ends = missing.iter().map(|range| range.end).collect::<Vec<_>>().into_iter();
    // `buffered` yields in order, and starts a segment only after it has yielded the oldest one.
    let mut fetching = stream::iter(missing).map(fetch).buffered(STREAMS);
    while let (Some(fetched), Some(end)) = (fetching.next().await, ends.next()) {
        fetched?;
        complete.send_replace(end);
    }
    Ok(())
}

/// Computes the SHA-256 of the file's `size` bytes. Each part is hashed as soon as `complete` reports it as downloaded,
/// while it is still in the page cache.
pub(super) async fn digest(file: &Arc<File>, size: u64, mut complete: watch::Receiver<u64>) -> io::Result<String> {
    let (mut hasher, mut offset) = (Sha256Hasher::new(), 0);
    while offset < size {
        let (file, end) = (file.clone(), size.min(offset + HASH_JOB_BYTES));
        complete.wait_for(|complete| *complete >= end).await.map_err(io::Error::other)?;
        let hashing = spawn_blocking(move || {
            for from in (offset..end).step_by(CHUNK_BYTES as usize) {
                hasher.update(read(&file, from..end.min(from + CHUNK_BYTES))?);
            }
            Ok::<_, io::Error>(hasher)
        });
        (hasher, offset) = (hashing.await??, end);
    }
    Ok(hasher.finish().to_string())
}

/// Writes one range of a file in order. Bytes beyond it fail with [`io::ErrorKind::Unsupported`]: the server ignores
/// ranges.
pub(super) struct RangeWriter {
    file: Arc<File>,
    remaining: Range<u64>,
    writing: Option<BlockingTask<io::Result<()>>>,
    /// Notified when the first bytes arrive.
    started: Option<Arc<Notify>>,
}

impl RangeWriter {
    pub(super) const fn new(file: Arc<File>, range: Range<u64>, started: Option<Arc<Notify>>) -> Self {
        Self { file, remaining: range, writing: None, started }
    }
}

impl AsyncWrite for RangeWriter {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.as_mut().poll_flush(context))?;
        let (file, offset, length) = (self.file.clone(), self.remaining.start, bytes.len());
        if length as u64 > self.remaining.end - offset {
            return Poll::Ready(Err(io::ErrorKind::Unsupported.into()));
        }
        if let Some(started) = self.started.take() {
            started.notify_one();
        }
        let bytes = bytes.to_vec();
        self.remaining.start += length as u64;
        self.writing = Some(spawn_blocking(move || file.write_all_at(&bytes, offset)));
        Poll::Ready(Ok(length))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(writing) = &mut self.writing else { return Poll::Ready(Ok(())) };
        let written = ready!(Pin::new(writing).poll(context));
        self.writing = None;
        Poll::Ready(written?)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(context)
    }
}
