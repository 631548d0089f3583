//! Takes a disk out of service after a failed sync.
//!
//! After a failed sync it is unknown which pages reached the disk. The kernel reports the failure only once, so a
//! second attempt would succeed although data is lost. The store is therefore *fenced*: all its later syncs fail, so no
//! further copy is acknowledged, and its file server stops. The next start on that disk verifies the copies as after a
//! crash.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio_util::sync::CancellationToken;

use super::{BlobStoreError, disk};
use crate::hooks::FileServerRarePath;
use ringmaster_platform::fs::{self, File};

/// An empty file in the data directory, from a failed sync until the next start. It needs no sync of its own, because a
/// reboot leads to the same verification.
const MARKER: &str = "sync-failed";

/// Every sync of a store's data goes through its fence. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct SyncFence {
    closed: CancellationToken,
    /// Remembers the failure for the lifetime of the process, because the failing disk may be unable to store the
    /// marker file.
    has_failed: Arc<AtomicBool>,
    marker: Option<Arc<PathBuf>>,
}

impl SyncFence {
    /// An open fence for the next store on the same disk. The previous store stays fenced.
    pub(crate) fn renewed(&self, data_dir: &Path) -> Self {
        let marker = Some(Arc::new(data_dir.join(MARKER)));
        Self { closed: CancellationToken::new(), has_failed: Arc::clone(&self.has_failed), marker }
    }

    /// Calls `mark_crashed` if a sync of an earlier store has failed, and clears the failure once that has succeeded.
    ///
    /// # Errors
    /// If `mark_crashed` fails, or the marker cannot be examined or removed.
    pub(crate) fn take_previous_failure(
        &self,
        mark_crashed: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let Some(marker) = &self.marker else { return Ok(()) };
        if self.has_failed.load(Ordering::SeqCst) || disk::exists(marker)? {
            mark_crashed()?;
            disk::remove(marker)?;
            self.has_failed.store(false, Ordering::SeqCst);
        }
        Ok(())
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Waits until a sync has failed, and returns why the file server stops.
    pub(crate) async fn closed(&self) -> anyhow::Error {
        self.closed.cancelled().await;
        anyhow::anyhow!(
            "the disk failed to persist written data: check it (`dmesg`). The next start verifies its copies"
        )
    }

    /// Makes a file durable. A disk that is full or has become read-only is not fenced: the file is discarded before it
    /// is acknowledged.
    #[track_caller]
    pub(super) fn sync_file(&self, file: &File, path: &Path) -> Result<(), BlobStoreError> {
        self.check_file_sync(file.sync_all(), path)
    }

    /// As [`Self::sync_file`], without the metadata that reading does not need.
    #[track_caller]
    pub(super) fn sync_data(&self, file: &File, path: &Path) -> Result<(), BlobStoreError> {
        self.check_file_sync(file.sync_data(), path)
    }

    /// Opens a directory whose names are about to change. Opening it afterwards could fail for lack of descriptors, and
    /// a retry would then find the change and take it for durable.
    pub(super) fn open_dir<'a>(&'a self, path: &'a Path) -> Result<DirSyncHandle<'a>, BlobStoreError> {
        Ok(DirSyncHandle { dir: File::open(path).map_err(disk::failed("cannot open", path))?, path, fence: self })
    }

    fn check_file_sync(&self, synced: io::Result<()>, path: &Path) -> Result<(), BlobStoreError> {
        match synced {
            Err(error) if disk::is_full(&error) || error.kind() == ErrorKind::ReadOnlyFilesystem => {
                Err(disk::failed("cannot sync", path)(error))
            }
            synced => self.check_sync(synced, path),
        }
    }

    /// The fence is examined after the sync, because a concurrent one may have consumed the error.
    fn check_sync(&self, synced: io::Result<()>, path: &Path) -> Result<(), BlobStoreError> {
        if let Err(error) = synced {
            self.close(path, &error);
        }
        if self.is_closed() { Err(BlobStoreError::Refused(Arc::from("a sync has failed"))) } else { Ok(()) }
    }

    fn close(&self, path: &Path, error: &io::Error) {
        if self.is_closed() {
            return;
        }
        self.has_failed.store(true, Ordering::SeqCst);
        self.closed.cancel();
        FileServerRarePath::SyncFailed.reached();
        tracing::error!(
            path = %path.display(),
            %error,
            "the disk failed to persist written data, so durability cannot be guaranteed and the file server is stopping: \
             check the disk"
        );
        let mark = |marker: &Arc<PathBuf>| fs::private().create(true).truncate(false).open(marker.as_path());
        if let Some(Err(error)) = self.marker.as_ref().map(mark) {
            tracing::warn!(%error, "cannot record the failed sync: run `ringmaster ring scrub` once the disk works again");
        }
    }
}

/// An open directory whose entries can be synced. See [`SyncFence::open_dir`].
pub(super) struct DirSyncHandle<'a> {
    dir: File,
    path: &'a Path,
    fence: &'a SyncFence,
}

impl DirSyncHandle<'_> {
    /// Makes the directory entries durable.
    #[track_caller]
    pub(super) fn sync(&self) -> Result<(), BlobStoreError> {
        #[cfg(test)]
        SYNCED.with_borrow_mut(|synced| synced.push(self.path.to_owned()));
        self.fence.check_sync(self.dir.sync_all(), self.path)
    }

    /// As [`Self::sync`], but also succeeds on a file system that has become read-only. It is meant for callers that
    /// have changed nothing.
    #[track_caller]
    pub(super) fn sync_if_writable(&self) -> Result<(), BlobStoreError> {
        #[cfg(test)]
        SYNCED.with_borrow_mut(|synced| synced.push(self.path.to_owned()));
        match self.dir.sync_all() {
            Err(error) if error.kind() == ErrorKind::ReadOnlyFilesystem => self.fence.check_sync(Ok(()), self.path),
            synced => self.fence.check_sync(synced, self.path),
        }
    }
}

#[cfg(test)]
thread_local! {
    /// The directories that this thread has synced.
    pub(super) static SYNCED: std::cell::RefCell<Vec<PathBuf>> = const { std::cell::RefCell::new(Vec::new()) };
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;
    use tempfile::TempDir;

    use super::*;
    use crate::store::{BlobStore, BlobStoreOptions, NewCopy};
    use ringmaster_platform::clock::SharedClock;
    use ringmaster_types::{BlobId, CopyId};

    fn put(store: &Arc<BlobStore>, blob: u128, length: usize) -> Result<(), BlobStoreError> {
        let new = NewCopy { blob_id: BlobId(blob), copy_id: CopyId(1), length: Some(length as u64), replaces: None };
        let mut writer = store.begin(new)?;
        writer.write(&vec![7; length])?;
        writer.commit().map(drop)
    }

    fn reports_failure(fence: &SyncFence) -> bool {
        let mut is_called = false;
        let mark_crashed = || {
            is_called = true;
            Ok(())
        };
        fence.take_previous_failure(mark_crashed).unwrap();
        is_called
    }

    #[test]
    fn no_copy_is_acknowledged_after_a_failed_sync() {
        let dir = TempDir::new().unwrap();
        let (fence, options) =
            (SyncFence::default().renewed(dir.path()), BlobStoreOptions { capacity: None, pack_below: 100 });
        let store = BlobStore::open_with_fence(fence.clone(), dir.path(), options, SharedClock::system()).unwrap();
        put(&store, 1, 1000).unwrap();
        assert!(matches!(fence.check_file_sync(Err(Errno::NOSPC.into()), dir.path()), Err(BlobStoreError::Full)));
        put(&store, 2, 10).unwrap();

        fence.check_file_sync(Err(Errno::IO.into()), dir.path()).unwrap_err();
        for (blob, length) in [(1, 1000), (3, 1000), (4, 10)] {
            assert!(matches!(put(&store, blob, length), Err(BlobStoreError::Refused(_))), "blob {blob}");
        }
    }

    #[test]
    fn no_copy_is_acknowledged_after_two_disks_have_swapped_places() {
        let dir = TempDir::new().unwrap();
        let [a, b, aside] = ["a", "b", "aside"].map(|name| dir.path().join(name));
        let [store, _other] = [&a, &b].map(|path| {
            std::fs::create_dir(path).unwrap();
            BlobStore::open(path, BlobStoreOptions { capacity: None, pack_below: 100 }, SharedClock::system()).unwrap()
        });
        put(&store, 1, 1000).unwrap();
        for (from, to) in [(&a, &aside), (&b, &a), (&aside, &b)] {
            std::fs::rename(from, to).unwrap();
        }
        for (blob, length) in [(2, 1000), (3, 10)] {
            put(&store, blob, length).unwrap_err();
        }
    }

    #[test]
    fn the_failure_reaches_the_next_start_by_the_marker_or_from_memory() {
        let dir = TempDir::new().unwrap();
        let fence = SyncFence::default().renewed(dir.path());
        assert!(!reports_failure(&fence));
        fence.close(dir.path(), &Errno::IO.into());
        let restarted = SyncFence::default().renewed(dir.path());
        restarted.take_previous_failure(|| anyhow::bail!("the disk still fails")).unwrap_err();
        assert!(reports_failure(&restarted) && !reports_failure(&restarted));

        let reopened = fence.renewed(dir.path());
        assert!(reports_failure(&reopened) && !reports_failure(&reopened), "the marker is gone by now");
        assert!(fence.is_closed() && !reopened.is_closed());
    }
}
