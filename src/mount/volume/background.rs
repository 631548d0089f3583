//! Background work: write-back, renewals, and the last commits before the mount ends.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use ringmaster_platform::task;
use ringmaster_protocol::fs::{DRAFT_SECS, EditParams};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::Volume;
use crate::invalidation::KernelCacheItem;

const TICK: Duration = Duration::from_secs(1);
/// Uncommitted changes are written back at this age, which is Linux's default for dirty pages.
const WRITE_BACK_AGE: Duration = Duration::from_secs(30);
/// Interval between renewals of a draft, the private copy in the cluster that holds an unlinked open file. It is a
/// tenth of the draft's lifetime, so that the draft survives a long outage.
const DRAFT_RENEWAL: Duration = Duration::from_secs(DRAFT_SECS / 10);
/// A mount that is stopped during an outage waits this long, then keeps uncommitted data in the cache folder.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const PARALLEL_FILES: usize = 16;

impl Volume {
    /// Never returns.
    pub(crate) async fn maintain(self: Arc<Self>) {
        // Renew the lease in a separate task, because saving the data of a failed commit blocks this task.
        let volume = self.clone();
        let _renewal =
            AbortOnDropHandle::new(task::spawn(async move { volume.lease.keep_alive(&volume.remote).await }));
        tokio::join!(
            self.follow_feed(),
            self.repeat(TICK, |ino| self.write_back_if_due(ino)),
            self.repeat(DRAFT_RENEWAL, |ino| self.renew_draft(ino)),
        );
    }

    async fn repeat<F: Future<Output = ()>>(&self, interval: Duration, work: impl Fn(u64) -> F) {
        loop {
            sleep(interval).await;
            stream::iter(self.open_inodes()).for_each_concurrent(PARALLEL_FILES, &work).await;
        }
    }

    async fn write_back_if_due(&self, ino: u64) {
        let Some(file) = self.open_file(ino).filter(|file| file.local().is_some()) else { return };
        let state = &mut *file.state.write().await;
        let Some(dirty) = &state.dirty else { return };
        // An unlinked file, or one that was truncated to zero and is being rewritten, is written back only if the cache
        // is nearly full. Other clients thus see the old content until the rewrite is complete.
        let can_wait = state.draft.is_some() || (dirty.truncate == Some(0) && state.base.size > 0);
        let is_cache_full = self.cache.dirty_bytes() > self.cache.limit - self.cache.limit / 8;
        if is_cache_full || (!can_wait && dirty.since.elapsed() >= WRITE_BACK_AGE) {
            self.write_back(state).await.ok();
        }
    }

    async fn renew_draft(&self, ino: u64) {
        let Some(file) = self.open_file(ino).filter(|file| file.local().is_some_and(|it| !it.linked)) else { return };
        let Some(draft) = file.state.read().await.draft else { return };
        self.send_to_draft(draft, &EditParams::default(), None).await.ok();
    }

    /// Commits all open files and refuses further changes. Returns the number of commits that failed.
    pub(crate) async fn shut_down(&self) -> u64 {
        let failed = self.failed_commits.load(SeqCst);
        let mut closing = Box::pin(async {
            // Makes the kernel write out the pages that were changed through `mmap`.
            self.invalidator.invalidate(self.open_inodes().into_iter().map(KernelCacheItem::Pages)).await.ok();
            self.is_stopping.store(true, SeqCst);
            stream::iter(self.open_inodes()).for_each_concurrent(PARALLEL_FILES, |ino| self.finish(ino)).await;
            self.lease.end(&self.remote).await;
        });
        while timeout(STOP_TIMEOUT, &mut closing).await.is_err() {
            if self.progress.is_stalled() {
                self.remote.closed.cancel();
            }
        }
        self.remote.closed.cancel();
        self.cache.close();
        self.failed_commits.load(SeqCst) - failed
    }

    async fn finish(&self, ino: u64) {
        let Some(file) = self.open_file(ino) else { return };
        let state = &mut *file.state.write().await;
        self.commit(state).await.ok();
        if let Some(draft) = state.draft {
            self.remote.call(|it| async move { it.close_draft(draft).await }).await.ok();
        }
    }
}
