//! Startup work: removes the temporary files of a crash, then counts the stored blobs.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::Ordering;

use super::layout::{MAX_LEAVES, blob_in, ids_of, leaves, shards};
use super::write_errors::PROBE_FILE;
use super::{BlobShardState, BlobStore, BlobStoreError, disk};
use ringmaster_platform::fs::{self, DirEntry};
use ringmaster_types::BlobId;

impl BlobStore {
    /// Removes unfinished copies from `tmp/`. Files with other names are not this store's, and stay.
    pub(super) fn recover(&self) -> Result<(), BlobStoreError> {
        for entry in files_of(&self.layout.tmp)? {
            let is_own = |name: &str| {
                name == PROBE_FILE || name.split_once('.').is_some_and(|(id, _)| BlobId::parse(id).is_some())
            };
            if entry.file_name().to_str().is_some_and(is_own) {
                disk::remove(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Completes the recovery that a running server does in the background, and destroys nothing.
    ///
    /// # Errors
    /// `Full` or `Io`.
    pub(crate) fn finish_recovery(&self) -> Result<(), BlobStoreError> {
        self.packs.finish_recovery()
    }

    /// As [`Self::count_all`]. After a failure the totals are still used, but are too low until the next call.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn count(&self, stop: impl Fn() -> bool) -> Result<(), BlobStoreError> {
        let counted = self.count_all(&stop);
        if !stop() {
            self.used_at_start.store(0, Ordering::Relaxed);
        }
        counted
    }

    /// Adds the existing blobs to the totals, one directory at a time, until `stop` returns true. The store serves
    /// meanwhile: ten million blobs take minutes, and a server absent for that long is considered dead.
    ///
    /// # Errors
    /// `Io`.
    fn count_all(&self, stop: impl Fn() -> bool) -> Result<(), BlobStoreError> {
        // One unreadable directory must not keep the others from being counted.
        let mut outcome = Ok(());
        for shard_number in shards() {
            let is_absent = || matches!(disk::exists(&self.layout.shard(shard_number)), Ok(false));
            if is_absent() {
                let mut shard = self.shard(shard_number);
                // Check again under the lock, because a commit may have created the shard meanwhile.
                if is_absent() {
                    shard.counted = [true; MAX_LEAVES];
                    leaves().for_each(|leaf| self.sidecar_leaves.update((shard_number, leaf), &[]));
                    continue;
                }
            }
            for leaf_number in leaves() {
                if stop() {
                    return Ok(());
                }
                outcome = outcome.and(self.count_leaf(&mut self.shard(shard_number), shard_number, leaf_number));
            }
        }
        outcome
    }

    fn count_leaf(&self, shard: &mut BlobShardState, shard_number: u8, leaf_number: u8) -> Result<(), BlobStoreError> {
        if shard.counted[usize::from(leaf_number)] {
            return Ok(());
        }
        let dir = self.layout.leaf(shard_number, leaf_number);
        // If the index is unavailable, the sizes come from the files.
        let known = self.packs.files(&ids_of(shard_number, leaf_number)).unwrap_or_default();
        let known: BTreeMap<_, _> = known.into_iter().collect();
        let (mut used, mut blobs) = (0, 0);
        let entries = files_of(&dir)?;
        self.sidecar_leaves.update((shard_number, leaf_number), &entries);
        for entry in entries {
            let Some(blob_id) = blob_in(&entry) else { continue };
            let size = match known.get(&blob_id).filter(|row| row.inode == entry.ino()) {
                Some(row) => row.size,
                None => {
                    let file = entry.metadata().map_err(disk::failed("cannot stat", &entry.path()))?;
                    self.size_in(blob_id, file.len())
                }
            };
            let has_small = &mut shard.has_small[usize::from(leaf_number)];
            *has_small = *has_small || self.is_packed(size) || !matches!(self.packs.head(blob_id), Ok(None));
            used += size;
            blobs += 1;
        }
        self.used.fetch_add(used, Ordering::Relaxed);
        self.blobs.fetch_add(blobs, Ordering::Relaxed);
        shard.counted[usize::from(leaf_number)] = true;
        Ok(())
    }
}

/// The entries of a directory; empty if it does not exist.
pub(super) fn files_of(dir: &Path) -> Result<Vec<DirEntry>, BlobStoreError> {
    match fs::read_dir(dir) {
        Ok(entries) => entries.collect::<Result<_, _>>().map_err(disk::failed("cannot list", dir)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(disk::failed("cannot list", dir)(error)),
    }
}
