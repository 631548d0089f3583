//! Sends several extents of one resumable upload at once.
//!
//! A multipart upload would be parallel too, but its file has no SHA-256. Here each extent after the first carries the
//! state of the file's SHA-256 at its offset, which the node continues and later verifies. The last extent, which
//! commits the file, and all recovery are left to the single stream of `resumable`.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use http::HeaderName;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::{DirectoryRequest, UploadBody};
use super::retry::AttemptFailure;
use super::source::{ProgressCallback, RunningDigest, UploadSource, hash_up_to};
use ringmaster_protocol::uploads::HASH_STATE;

/// Extents in flight. While one is synced and committed, the others keep the network busy.
pub(super) const STREAMS: usize = 4;
/// The block size of SHA-256, whose state is defined only between blocks.
const BLOCK_BYTES: u64 = 64;
/// Further streams start only if the first sends this many bytes, or half an extent, within `PROBE_TIME`. A slower link
/// gains nothing from them, and an interruption would lose their data.
const PROBE_BYTES: u64 = 8 << 20;
const PROBE_TIME: Duration = Duration::from_secs(2);

/// The extents of an upload from `offset` on, except the last.
pub(super) struct ParallelExtents<'a> {
    /// The upload's URL path.
    pub(super) path: &'a str,
    pub(super) source: &'a UploadSource,
    pub(super) progress: Option<&'a ProgressCallback>,
    /// The running SHA-256 of the source. It must cover at most `offset` bytes initially, and advances as the node
    /// acknowledges extents.
    pub(super) digest: &'a Mutex<RunningDigest>,
    pub(super) offset: u64,
    pub(super) extent_bytes: u64,
}

impl ParallelExtents<'_> {
    /// Whether at least two extents can be sent at once.
    pub(super) fn can_parallelize(&self) -> bool {
        self.extent_bytes > 0
            && self.extent_bytes.is_multiple_of(BLOCK_BYTES)
            && self.range(1).is_some()
            && self.digest.lock().offset() <= self.offset
    }

    /// The bytes to send for an extent, or `None` from the last extent on.
    fn range(&self, index: u64) -> Option<Range<u64>> {
        // Extents start at a SHA-256 block boundary. The node already holds the bytes between the last boundary and
        // `offset`, and puts them into the next extent.
        let start = index.checked_mul(self.extent_bytes)?.checked_add(self.offset - self.offset % BLOCK_BYTES)?;
        let end = start.checked_add(self.extent_bytes)?;
        (end < self.source.length()).then_some(start.max(self.offset)..end)
    }

    /// Returns a callback that adds one request's progress to `total`, and notifies `probed` when the total shows that
    /// the link is fast.
    fn counter(&self, total: &Arc<AtomicU64>, probed: &Arc<Notify>) -> ProgressCallback {
        let (total, probed, progress) = (total.clone(), probed.clone(), self.progress.cloned());
        let (offset, probe, counted) = (self.offset, PROBE_BYTES.min(self.extent_bytes / 2), AtomicU64::new(0));
        Arc::new(move |sent| {
            let more = sent.saturating_sub(counted.fetch_max(sent, Ordering::Relaxed));
            let total = total.fetch_add(more, Ordering::Relaxed) + more;
            if total >= probe {
                probed.notify_one();
            }
            if let Some(progress) = &progress {
                progress(offset + total);
            }
        })
    }
}

impl DirectoryClient {
    /// Sends the extents, `streams` at a time. On a slow link, only the first extent is sent. Each extent gets one
    /// attempt, with `limit` as its response timeout, and the first failure cancels the other requests.
    pub(super) async fn send_extents(
        &self,
        extents: &ParallelExtents<'_>,
        streams: usize,
        limit: Duration,
    ) -> Result<(), AttemptFailure> {
        let (total, probed) = (&Arc::new(AtomicU64::new(0)), &Arc::new(Notify::new()));
        let ahead = &Mutex::new(extents.digest.lock().clone());
        let prepare = move |index: u64| async move {
            let Some(range) = extents.range(index) else { return Ok(None) };
            if index == 1 && tokio::time::timeout(PROBE_TIME, probed.notified()).await.is_err() {
                return Ok(None);
            }
            hash_up_to(extents.source, ahead, range.start).await?;
            let before = ahead.lock().clone();
            let (source, progress) = (extents.source.section(range.clone()), Some(extents.counter(total, probed)));
            let mut request =
                DirectoryRequest::patch(extents.path.to_owned(), range.start, UploadBody { source, progress })?;
            // The first extent is an ordinary request, so the node keeps its partial data after an interruption.
            if index > 0 {
                request.set(HeaderName::from_static(HASH_STATE), &before.state())?;
            }
            Ok::<_, ClientError>(Some(((request, before), index + 1)))
        };
        let send = move |(request, before): (DirectoryRequest, RunningDigest)| async move {
            let node = self.node_for(&request, limit).await;
            let sent = self.attempt_buffered(&node, &request, limit, 0).await;
            self.transport.record_result(&node, sent).map(|_| before)
        };
        let requests = stream::try_unfold(0, prepare).map_err(AttemptFailure::Final);
        // Without the box, the compiler cannot prove that a caller's future is `Send`.
        let mut sent = requests.map_ok(send).try_buffered(streams).boxed();
        while let Some(before) = sent.next().await {
            *extents.digest.lock() = before?;
        }
        Ok(())
    }
}
