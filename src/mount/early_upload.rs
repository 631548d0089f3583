//! Uploads long runs of written bytes while the file is still being written, so that its commit has little left to
//! send. They go to a draft, a private copy of the file in the cluster, in write requests called patches.
//!
//! The local spool file keeps every byte until the commit, which sends them again if this upload fails or its draft is
//! lost.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use fuser::Errno;
use futures_util::{StreamExt, TryStreamExt, stream};
use ringmaster_platform::task;
use ringmaster_protocol::fs::EditParams;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::DropGuard;

use crate::Result;
use crate::ranges::ByteRangeSet;
use crate::uploader::{DraftGuard, PATCH_BYTES, PatchUploader};

/// Concurrent patches per early upload. The uploader has memory for four, so one is left for the commits of other
/// files.
const PARALLEL_PATCHES: usize = 3;

/// A background upload to a draft. Dropping it stops the upload and discards the draft.
pub(crate) struct EarlyUpload {
    /// The draft started empty, not with the file's content.
    pub is_rewrite: bool,
    /// The bytes that were queued and have not changed since.
    pub sent: ByteRangeSet,
    /// The end of the last queued range. Ranges are queued in order, so they never overlap.
    pub end: u64,
    _stop: DropGuard,
    /// The queue is bounded by the cache size, because its ranges refer to bytes in the spool.
    queue: mpsc::UnboundedSender<Range<u64>>,
    task: JoinHandle<Result<DraftGuard>>,
}

impl EarlyUpload {
    pub(crate) fn start(uploader: PatchUploader, file_id: u64, is_rewrite: bool, spool: File) -> Self {
        let ((queue, mut ranges), (stop, running)) = (mpsc::unbounded_channel(), uploader.register_early());
        let (guard, spool) = (stop.clone().drop_guard(), Arc::new(spool));
        let task = task::spawn(async move {
            let _running = running;
            let draft = uploader.open_draft(file_id, is_rewrite).await?;
            let patches = stream::poll_fn(|context| ranges.poll_recv(context))
                .map(|range| send(&uploader, draft.id, spool.clone(), range))
                .buffer_unordered(PARALLEL_PATCHES);
            match stop.run_until_cancelled(patches.try_collect()).await.unwrap_or(Err(Errno::ECANCELED)) {
                Ok(()) => Ok(draft),
                Err(errno) => {
                    uploader.close_draft(draft).await;
                    Err(errno)
                }
            }
        });
        Self { is_rewrite, sent: ByteRangeSet::default(), end: 0, _stop: guard, queue, task }
    }

    /// Queues the part of a run of written bytes that lies beyond [`Self::end`], in ranges of exactly `PATCH_BYTES`. A
    /// shorter remainder is not queued.
    pub(crate) fn offer(&mut self, run: &Range<u64>) {
        let mut start = run.start.max(self.end);
        while run.end.saturating_sub(start) >= PATCH_BYTES {
            self.end = start + PATCH_BYTES;
            self.sent.insert(start..self.end);
            // If the task has failed, `finish` reports it.
            self.queue.send(start..self.end).ok();
            start = self.end;
        }
    }

    /// Waits until the draft has all queued bytes.
    pub(crate) async fn finish(self) -> Result<DraftGuard> {
        drop(self.queue);
        self.task.await.map_err(|_| Errno::EIO)?
    }
}

/// A write may change the range while it is read. That write's bytes are no longer in `sent`, so the commit replaces
/// them.
async fn send(uploader: &PatchUploader, draft: u64, spool: Arc<File>, range: Range<u64>) -> Result<()> {
    let (offset, _memory) = (range.start, uploader.reserve(PATCH_BYTES).await);
    let read = move || {
        let mut body = vec![0; PATCH_BYTES as usize];
        spool.read_exact_at(&mut body, offset).map(|()| Bytes::from(body))
    };
    let body = task::spawn_blocking(read).await.map_err(|_| Errno::EIO)??;
    uploader.patch_draft(draft, &EditParams { writes: vec![range], ..EditParams::default() }, &body).await.map(drop)
}
