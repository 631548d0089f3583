//! Commits the changes of an open file. If they fit, they are sent as one patch, a request that changes byte ranges.
//! Otherwise they are sent in several patches to a draft, a private copy of the file in the cluster, which is then
//! committed atomically. An early upload may already have filled that draft while the file was being written.
//!
//! A commit whose outcome is unknown is never sent again, because it may have taken effect. Its data is kept for the
//! user instead.

use std::io;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use fuser::Errno;
use futures_util::{StreamExt, TryStreamExt, stream};
use ringmaster_protocol::fs::{EditParams, InodeInfo, PatchParams};
use tokio::sync::SemaphorePermit;

use super::Volume;
use crate::Result;
use crate::attributes::InodeAttributes;
use crate::dirty::{CommitEdits, DirtyData};
use crate::early_upload::EarlyUpload;
use crate::invalidation::KernelCacheItem;
use crate::open_file::OpenInodeState;
use crate::uploader::{DraftGuard, discard_draft};

/// How often a commit through a draft is attempted while other clients keep changing the file. The changes are then
/// committed as separate patches, which is not atomic.
const DRAFT_ATTEMPTS: usize = 3;
/// Attempts for a rewrite, which is a change that first truncates the file to zero. Its draft does not conflict with
/// other writers, and is lost only through server failures. After the last attempt the commit fails, because separate
/// patches would expose a truncated file.
const REWRITE_ATTEMPTS: usize = 10;
/// Concurrent patches per commit. Large patches are limited further by their memory.
const PARALLEL_PATCHES: usize = 8;

impl Volume {
    /// Makes the changes durable. Does nothing for an unlinked file, which does not outlive the mount anyway.
    pub(super) async fn commit(&self, state: &mut OpenInodeState) -> Result<()> {
        if state.draft.is_some() { Ok(()) } else { self.write_back(state).await }
    }

    /// Sends the uncommitted changes to the cluster. If that fails, they are removed from `state` all the same, and
    /// saved for manual recovery.
    pub(super) async fn write_back(&self, state: &mut OpenInodeState) -> Result<()> {
        if state.dirty.is_none() {
            return Ok(());
        }
        self.fence(state)?;
        let result = Box::pin(self.upload(state)).await;
        if result == Err(Errno::ESTALE) && state.lease().is_some() {
            self.lease.renew(&self.remote).await;
        }
        result.inspect_err(|errno| self.fail(state, *errno))
    }

    async fn upload(&self, state: &mut OpenInodeState) -> Result<()> {
        let early = state.dirty.as_mut().and_then(DirtyData::take_early).filter(|_| state.draft.is_none());
        let Some(dirty) = &state.dirty else { return Ok(()) };
        if let Some(draft) = state.draft {
            let staged = self.stage(draft, dirty, dirty.edits(None)).await;
            state.base.version += 1;
            staged?;
            (state.base, state.dirty) = (state.attributes(), None);
            state.publish();
        } else {
            let inode = self.send_all(state, dirty, early).await?;
            state.dirty = None;
            self.record_commit(state, &inode);
        }
        Ok(())
    }

    fn record_commit(&self, state: &mut OpenInodeState, inode: &InodeInfo) {
        // The kernel's pages stay valid unless another client has committed in between.
        if inode.version == state.paged_version + 1 {
            state.paged_version = inode.version;
        }
        state.last_commit = Some(InodeAttributes::new(inode, state.base.as_of));
        self.adopt(state, self.cache_response(inode));
    }

    async fn send_all(
        &self,
        state: &OpenInodeState,
        dirty: &DirtyData,
        mut early: Option<EarlyUpload>,
    ) -> Result<InodeInfo> {
        if let Some(inode) = self.with_quota(|| self.send_through_draft(state, dirty, early.take())).await? {
            return Ok(inode);
        }
        let send = |edit, bases: Vec<u64>| async move {
            let patch = PatchParams { set: dirty.set, ..conditional_patch(state, edit, dirty.writer) };
            self.with_quota(|| self.send(state.base.file_id, &patch, &bases, Some(dirty))).await
        };
        let (first, rest) = dirty.edits(None);
        let mut inode = send(first, base_versions(state, dirty.truncate)).await?;
        for edit in rest {
            inode = send(edit, vec![inode.version]).await?;
        }
        Ok(inode)
    }

    /// Runs `step`. If it exceeds the quota while early uploads are using some of it, stops those uploads and runs
    /// `step` once more. A step that is refused must have changed nothing.
    async fn with_quota<T, F: Future<Output = Result<T>>>(&self, mut step: impl FnMut() -> F) -> Result<T> {
        let result = step().await;
        if result.as_ref().err() == Some(&Errno::EDQUOT) && self.uploader.stop_early_uploads().await {
            return step().await;
        }
        result
    }

    /// Commits the changes through a draft. Returns `None` if they have to be sent directly, because they fit into one
    /// patch or because every attempt conflicted with another writer.
    async fn send_through_draft(
        &self,
        state: &OpenInodeState,
        dirty: &DirtyData,
        early: Option<EarlyUpload>,
    ) -> Result<Option<InodeInfo>> {
        if let Some(early) = early {
            let edits = dirty.edits(Some(&early));
            if let Ok(draft) = early.finish().await
                && let Some(inode) = self.commit_draft(state, dirty, draft, edits).await?
            {
                return Ok(Some(inode));
            }
        }
        if dirty.edits(None).1.is_empty() {
            return Ok(None);
        }
        let empty = dirty.truncate == Some(0);
        for _ in 0..if empty { REWRITE_ATTEMPTS } else { DRAFT_ATTEMPTS } {
            let draft = self.uploader.open_draft(state.base.file_id, empty).await?;
            if let Some(inode) = self.commit_draft(state, dirty, draft, dirty.edits(None)).await? {
                return Ok(Some(inode));
            }
        }
        if empty { Err(Errno::EIO) } else { Ok(None) }
    }

    /// Completes a draft and commits it. `None` after a concurrent patch or a lost draft, which are worth another
    /// attempt.
    async fn commit_draft(
        &self,
        state: &OpenInodeState,
        dirty: &DirtyData,
        draft: DraftGuard,
        edits: CommitEdits,
    ) -> Result<Option<InodeInfo>> {
        let patch = PatchParams {
            draft: Some(draft.id),
            set: dirty.set,
            ..conditional_patch(state, EditParams::default(), dirty.writer)
        };
        let attempt = async {
            self.stage(draft.id, dirty, edits).await?;
            self.send(state.base.file_id, &patch, &base_versions(state, dirty.truncate), None).await
        };
        match attempt.await {
            Err(errno) if errno == Errno::ESTALE => self.uploader.close_draft(draft).await,
            Err(errno) if errno == Errno::EDQUOT => {
                self.uploader.close_draft(draft).await;
                return Err(errno);
            }
            result => return result.inspect(|_| draft.committed()).map(Some),
        }
        self.fetch(state.ino).await?;
        if let lease @ Some(_) = state.lease() {
            self.remote.call(|it| async move { it.renew_lease(lease).await }).await?;
        }
        Ok(None)
    }

    async fn stage(&self, draft: u64, dirty: &DirtyData, (first, rest): CommitEdits) -> Result<()> {
        let send = |edit| async move { self.send_to_draft(draft, &edit, Some(dirty)).await.map(drop) };
        send(first).await?;
        stream::iter(rest).map(send).buffer_unordered(PARALLEL_PATCHES).try_collect().await
    }

    pub(super) async fn send(
        &self,
        file_id: u64,
        patch: &PatchParams,
        bases: &[u64],
        dirty: Option<&DirtyData>,
    ) -> Result<InodeInfo> {
        let (body, _memory) = self.body(&patch.edit, dirty).await?;
        self.uploader.patch(file_id, patch, bases, &body).await
    }

    /// Returns the size of the draft.
    pub(super) async fn send_to_draft(&self, draft: u64, edit: &EditParams, dirty: Option<&DirtyData>) -> Result<u64> {
        let (body, _memory) = self.body(edit, dirty).await?;
        self.uploader.patch_draft(draft, edit, &body).await
    }

    async fn body(&self, edit: &EditParams, dirty: Option<&DirtyData>) -> Result<(Bytes, Option<SemaphorePermit<'_>>)> {
        let Some(dirty) = dirty else { return Ok((Bytes::new(), None)) };
        let memory = self.uploader.reserve(dirty.body_size(edit)).await;
        Ok((dirty.body(edit)?, memory))
    }

    /// Commits the pending changes, and then the change of size in a request of its own, so that no written data is
    /// lost if the new size is refused.
    pub(super) async fn resize_now(&self, state: &mut OpenInodeState, edit: EditParams, writer: u64) -> Result<()> {
        self.write_back(state).await?;
        if let Some(draft) = state.draft {
            state.base.size = self.send_to_draft(draft, &edit, None).await?;
            state.base.version += 1;
            state.publish();
        } else {
            let bases = base_versions(state, edit.truncate);
            let inode = self.send(state.base.file_id, &conditional_patch(state, edit, writer), &bases, None).await?;
            self.record_commit(state, &inode);
        }
        Ok(())
    }

    pub(super) fn discard_draft(&self, draft: u64) {
        discard_draft(self.remote.directory.clone(), draft);
    }

    /// Fails the open descriptors of a file whose locks were lost.
    pub(super) fn fence(&self, state: &mut OpenInodeState) -> Result<()> {
        if state.lease().is_none_or(|lease| Some(lease) == self.lease.current()) {
            return Ok(());
        }
        state.holders.clear();
        self.fail(state, Errno::ESTALE);
        Err(Errno::ESTALE)
    }

    pub(super) fn fail(&self, state: &mut OpenInodeState, errno: Errno) {
        (state.failures, state.last_failure, state.paged_version) = (state.failures + 1, errno, 0);
        state.last_commit = None;
        let Some(dirty) = state.dirty.take() else { return };
        let (file_id, error) = (state.base.file_id, io::Error::from_raw_os_error(errno.code()));
        self.failed_commits.fetch_add(1, Relaxed);
        self.inodes().expire(file_id);
        state.publish();
        self.invalidator.invalidate_attributes(state.ino);
        self.invalidator.invalidate([KernelCacheItem::Pages(state.ino)]);
        match tokio::task::block_in_place(|| dirty.save_for_recovery(file_id, state.base.version, self.random_id())) {
            Ok(Some(path)) => {
                tracing::error!(file_id, %error, "a commit failed: its data is kept in {}", path.display())
            }
            Ok(None) => tracing::error!(file_id, %error, "a commit without data failed"),
            Err(cause) => tracing::error!(file_id, %error, %cause, "a commit failed, and so did saving its data"),
        }
    }
}

/// A patch that the cluster refuses if the file was replaced or its locks were lost.
fn conditional_patch(state: &OpenInodeState, edit: EditParams, writer: u64) -> PatchParams {
    PatchParams { edit, writer, origin: Some(state.base.origin), lease: state.lease(), ..PatchParams::default() }
}

/// Returns the versions that a change builds on. The cluster refuses the change if a rollback may have lost one of
/// them. A change that truncates the file to zero builds on none.
fn base_versions(state: &OpenInodeState, truncate: Option<u64>) -> Vec<u64> {
    if truncate == Some(0) {
        return Vec::new();
    }
    let own = state.last_commit.filter(|own| (own.file_id, own.origin) == (state.base.file_id, state.base.origin));
    own.iter().chain([&state.base]).map(|attributes| attributes.version).collect()
}

#[cfg(test)]
mod tests;
