//! Sends patches within a memory limit, and opens and discards drafts. A patch is a request that changes byte ranges of
//! a file or a draft. A draft is a private copy of a file in the cluster, which can be committed atomically. An early
//! upload fills a draft while the file is still being written.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use ringmaster_client::DirectoryClient;
use ringmaster_platform::task;
use ringmaster_protocol::fs::{EditParams, InodeInfo, PatchParams};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::Result;
use crate::calls::UploadActivity;
use crate::remote::{RetryingClient, by_id, stale_if_missing};

/// The largest body of a patch. It is held in memory until the response arrives.
pub(crate) const PATCH_BYTES: u64 = 16 << 20;

#[derive(Clone)]
pub(crate) struct PatchUploader {
    remote: Arc<RetryingClient>,
    progress: Arc<UploadActivity>,
    /// One permit per byte of the patches in memory.
    memory: Arc<Semaphore>,
    /// Stops the early uploads, and waits for them.
    early: Arc<Mutex<(CancellationToken, TaskTracker)>>,
}

/// A draft that is discarded when this is dropped, unless it was committed.
pub(crate) struct DraftGuard {
    pub id: u64,
    directory: Option<DirectoryClient>,
}

impl DraftGuard {
    pub(crate) fn committed(mut self) {
        self.directory = None;
    }
}

impl Drop for DraftGuard {
    fn drop(&mut self) {
        if let Some(directory) = self.directory.take() {
            discard_draft(directory, self.id);
        }
    }
}

/// Closes a draft in the background. A failure is ignored, because the draft expires anyway.
pub(crate) fn discard_draft(directory: DirectoryClient, id: u64) {
    task::spawn(async move { directory.close_draft(id).await.ok() });
}

impl PatchUploader {
    pub(crate) fn new(remote: Arc<RetryingClient>, progress: Arc<UploadActivity>) -> Self {
        Self { remote, progress, memory: Semaphore::new(4 * PATCH_BYTES as usize).into(), early: Arc::default() }
    }

    /// The signal for an early upload to stop, and a token that it holds until its draft is complete or closed.
    pub(crate) fn register_early(&self) -> (CancellationToken, TaskTrackerToken) {
        let (stop, running) = &*self.early.lock();
        (stop.child_token(), running.token())
    }

    /// Stops all early uploads, which frees the quota that their drafts use. Returns whether there were any.
    pub(crate) async fn stop_early_uploads(&self) -> bool {
        let (stop, running) = std::mem::take(&mut *self.early.lock());
        let had_any = !running.is_empty();
        stop.cancel();
        running.close();
        running.wait().await;
        had_any
    }

    /// Discards a draft. Unlike dropping the guard, this waits for the response, so that the freed quota is available
    /// to the next draft.
    pub(crate) async fn close_draft(&self, mut draft: DraftGuard) {
        if let Some(directory) = draft.directory.take() {
            self.remote.closed.run_until_cancelled(directory.close_draft(draft.id)).await;
        }
    }

    /// Waits until a body of at most [`PATCH_BYTES`] may be loaded.
    pub(crate) async fn reserve(&self, bytes: u64) -> Option<SemaphorePermit<'_>> {
        self.memory.acquire_many(bytes as u32).await.ok()
    }

    pub(crate) async fn open_draft(&self, file_id: u64, empty: bool) -> Result<DraftGuard> {
        let opened = self.remote.call(|it| async move { it.open_draft(file_id, empty).await }).await;
        Ok(DraftGuard { id: opened.map_err(stale_if_missing)?.id, directory: Some(self.remote.directory.clone()) })
    }

    pub(crate) async fn patch(
        &self,
        file_id: u64,
        patch: &PatchParams,
        bases: &[u64],
        body: &Bytes,
    ) -> Result<InodeInfo> {
        let sent = self
            .remote
            .call(|it| async move { it.patch_based_on(&by_id(file_id), patch, bases, body.clone()).await })
            .await;
        sent.inspect(|_| self.progress.record()).map_err(stale_if_missing)
    }

    /// Returns the size of the draft.
    pub(crate) async fn patch_draft(&self, draft: u64, edit: &EditParams, body: &Bytes) -> Result<u64> {
        let sent = self.remote.call(|it| async move { it.patch_draft(draft, edit, body.clone()).await }).await;
        Ok(sent.inspect(|_| self.progress.record()).map_err(stale_if_missing)?.size)
    }
}
