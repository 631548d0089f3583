//! Commits and deletes copies. A large copy has its own file. A small copy is *packed*: it is a record in a shared,
//! append-only segment file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use super::file_writer::TempBlobFile;
use super::layout::position;
use super::mounts::mark_used;
use super::packs::PackSyncOutcome;
use super::sum::file_row;
use super::trailer::CopyRecord;
use super::{BlobShardState, BlobStore, BlobStoreError, disk};
use crate::hooks::{self, CopyConfirmedEvent, CopyErasedEvent, FileReliedOn, FileServerRarePath};
use ringmaster_platform::fs;
use ringmaster_types::injected_bug::{InjectedBug, is_injected};
use ringmaster_types::simulation::observe;
use ringmaster_types::{BlobId, CopyId};

/// A durable copy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DurableCopy {
    pub(crate) record: CopyRecord,
    /// Whether the same copy was already stored.
    pub(crate) existed: bool,
}

impl DurableCopy {
    /// Call this only just before acknowledging the copy to its sender, because it tells the simulator that the copy is
    /// durable.
    pub(crate) fn new(record: CopyRecord, existed: bool) -> Self {
        observe(|| hooks::CopyStoredEvent { blob_id: record.blob_id, copy_id: record.copy_id });
        Self { record, existed }
    }
}

/// A small copy to be packed.
#[derive(Clone, Copy, Debug)]
pub(super) struct InMemoryCopy<'a> {
    pub(super) record: CopyRecord,
    /// See [`NewCopy`](super::NewCopy).
    pub(super) replaces: Option<CopyId>,
    pub(super) bytes: &'a [u8],
}

/// The existing copy, if any, of a blob that is being stored.
enum BlobOccupant {
    None,
    /// A copy to remove, but only once the new one is durable: even a damaged copy may hold the last good chunks.
    Replaced,
    /// The same copy.
    Same(DurableCopy),
}

/// See [`BlobStore::delete`].
const NO_COPY: CopyId = CopyId(0);

/// Where the copy that a deletion names is stored.
struct DeletionTarget {
    in_pack: bool,
    in_file: bool,
    /// The blob has a packed copy, which reads and listings prefer to the file.
    is_file_hidden: bool,
}

impl BlobStore {
    /// Fails if the data directory's path no longer leads to this store, as after a lazy unmount.
    pub(crate) fn check_in_place(&self) -> Result<(), BlobStoreError> {
        self.packs.check_in_place()
    }

    /// Renames a synced file into place, which is the commit point.
    pub(super) fn commit_file(
        &self,
        record: &CopyRecord,
        replaces: Option<CopyId>,
        file: &mut TempBlobFile,
    ) -> Result<DurableCopy, BlobStoreError> {
        self.check_in_place()?;
        let blob_id = record.blob_id;
        let (shard_number, leaf_number) = position(blob_id);
        let mut shard = self.shard(shard_number);
        let is_replacing = match self.occupant(record, replaces)? {
            BlobOccupant::Same(existing) => return Ok(existing),
            BlobOccupant::Replaced => true,
            BlobOccupant::None => false,
        };
        self.ensure_leaves(&mut shard, shard_number)?;
        let leaf = self.layout.leaf(shard_number, leaf_number);
        let dir = self.layout.fence.open_dir(&leaf)?;
        if is_replacing && self.has_sidecar(blob_id) {
            // An earlier format stored a copy as a data file and a checksum file. One rename cannot replace both, so
            // remove them first.
            self.remove_file(&mut shard, blob_id)?;
        }
        self.unlink_sidecar(blob_id, &dir)?;
        let path = self.layout.data(blob_id);
        let replaced_bytes = if is_replacing { self.data_bytes(blob_id) } else { None };
        file.rename(&path)?;
        self.packs.update_file_rows(&[(blob_id, file_row(&file.data, record))]);
        if shard.counted[usize::from(leaf_number)] {
            saturating_decrease(&self.used, replaced_bytes.unwrap_or(0));
            saturating_decrease(&self.blobs, u64::from(replaced_bytes.is_some()));
            self.used.fetch_add(record.size, Ordering::Relaxed);
            self.blobs.fetch_add(1, Ordering::Relaxed);
        }
        if is_replacing && matches!(self.packs.head(blob_id), Ok(Some(_))) {
            dir.sync()?;
            observe(|| FileReliedOn(path.clone()));
            self.packs.delete(blob_id)?.map(|outcome| self.packs.wait_durable(&outcome)).transpose()?;
        }
        // Unlock before the sync, because blobs with neighbouring ids arrive together. A caller that finds this blob
        // meanwhile syncs its name too; see `occupant`.
        drop(shard);
        if !is_injected(InjectedBug::NoBlobDirectorySync) {
            dir.sync()?;
        }
        Ok(DurableCopy::new(*record, false))
    }

    /// Appends small copies of different blobs to a pack. They share a sync, and each has its own result.
    ///
    /// The shard locks are released before the sync, so that the next batch can be written meanwhile.
    pub(super) fn pack(&self, copies: &[InMemoryCopy<'_>]) -> Vec<Result<DurableCopy, BlobStoreError>> {
        // Lock the shards in ascending order to prevent deadlocks between batches.
        let numbers: BTreeSet<u8> = copies.iter().map(|copy| position(copy.record.blob_id).0).collect();
        let mut shards: BTreeMap<u8, _> = numbers.into_iter().map(|number| (number, self.shard(number))).collect();
        let written: Vec<_> = copies
            .iter()
            .map(|InMemoryCopy { record, replaces, bytes }| {
                let shard = shards.get_mut(&position(record.blob_id).0).expect("it was locked");
                match self.occupant(record, *replaces)? {
                    BlobOccupant::Same(existing) => Ok(Err(existing)),
                    BlobOccupant::Replaced if fs::exists(self.layout.data(record.blob_id)) => {
                        let outcome = self.packs.put(record, bytes)?;
                        self.packs.wait_durable(&outcome)?;
                        self.remove_file(shard, record.blob_id).map(|()| Ok(outcome))
                    }
                    BlobOccupant::Replaced | BlobOccupant::None => self.packs.put(record, bytes).map(Ok),
                }
            })
            .collect();
        drop(shards);
        let settled = |copy: &InMemoryCopy<'_>,
                       written: Result<Result<PackSyncOutcome, DurableCopy>, BlobStoreError>| {
            match written? {
                Ok(outcome) => self.packs.wait_durable(&outcome).map(|()| DurableCopy::new(copy.record, false)),
                Err(existing) => Ok(existing),
            }
        };
        copies.iter().zip(written).map(|(copy, written)| settled(copy, written)).collect()
    }

    /// Fails with `Conflict` if another copy of the blob is here that is not to be replaced. The caller holds the
    /// shard's lock.
    fn occupant(&self, record: &CopyRecord, replaces: Option<CopyId>) -> Result<BlobOccupant, BlobStoreError> {
        self.packs.wait_for_blob(record.blob_id);
        match self.head(record.blob_id) {
            Err(BlobStoreError::Missing) => Ok(BlobOccupant::None),
            Ok(existing)
                if (existing.copy_id, existing.size, existing.sha256)
                    == (record.copy_id, record.size, record.sha256) =>
            {
                self.sync_name(record.blob_id)?;
                FileServerRarePath::CopyStoredAgain.reached();
                Ok(BlobOccupant::Same(DurableCopy::new(existing, true)))
            }
            Ok(existing) if replaces != Some(existing.copy_id) => Err(BlobStoreError::Conflict(existing.copy_id)),
            Ok(_) | Err(BlobStoreError::Damaged { .. }) => {
                FileServerRarePath::CopyReplaced.reached();
                self.observe_erasure(record.blob_id, Some(record.copy_id));
                Ok(BlobOccupant::Replaced)
            }
            Err(error) => Err(error),
        }
    }

    /// As [`Self::head`], but also makes sure that the copy is durable, so that it can be confirmed to the directory.
    ///
    /// # Errors
    /// `Missing`, `Damaged` or `Io`.
    pub(crate) fn confirm(&self, blob_id: BlobId) -> Result<CopyRecord, BlobStoreError> {
        let record = self.head(blob_id)?;
        self.sync_name(blob_id)?;
        observe(|| CopyConfirmedEvent { blob_id, copy_id: record.copy_id });
        Ok(record)
    }

    /// Appends a packed copy again if a later record that is not indexed yet, such as one in an unreadable part of a
    /// segment, might delete it. The directory is about to rely on the copy, and the new record takes precedence over
    /// all earlier ones.
    ///
    /// # Errors
    /// `Full`, `Refused`, `Unready` or `Io`.
    pub(crate) fn rewrite_if_at_risk(&self, record: &CopyRecord) -> Result<(), BlobStoreError> {
        let blob_id = record.blob_id;
        if !self.packs.may_be_overruled(blob_id)? {
            return Ok(());
        }
        // Check before taking the lock, which a hung write may hold.
        self.refusal().map_or(Ok(()), |reason| Err(BlobStoreError::Refused(reason)))?;
        let _shard = self.shard(position(blob_id).0);
        self.packs.wait_for_blob(blob_id);
        let found = if self.packs.head(blob_id)? == Some(*record) { self.packs.find(blob_id)? } else { None };
        let Some(Ok(bytes)) = found.map(|packed| packed.read(false)) else { return Ok(()) };
        self.track_write(|| self.packs.wait_durable(&self.packs.put_again(record, &bytes)?))?;
        observe(|| hooks::CopyStoredEvent { blob_id, copy_id: record.copy_id });
        Ok(())
    }

    /// Syncs the directory of an existing copy, which a killed process may have renamed without a sync. Packed copies
    /// are synced before they are indexed.
    fn sync_name(&self, blob_id: BlobId) -> Result<(), BlobStoreError> {
        if disk::exists(&self.layout.data(blob_id))? {
            let (shard_number, leaf_number) = position(blob_id);
            self.layout.fence.open_dir(&self.layout.leaf(shard_number, leaf_number))?.sync_if_writable()?;
        }
        Ok(())
    }

    /// Deletes exactly the named copy, and returns whether it existed. A copy with a damaged record is also deleted,
    /// unless the index identifies it as another copy. With [`NO_COPY`], only a copy with a damaged record is deleted.
    ///
    /// # Errors
    /// `Io` or `Refused`.
    pub(crate) fn delete(&self, blob_id: BlobId, copy_id: CopyId) -> Result<bool, BlobStoreError> {
        let mut shard = self.shard(position(blob_id).0);
        self.packs.wait_for_blob(blob_id);
        let DeletionTarget { in_pack, in_file, is_file_hidden } = self.deletion_target(blob_id, copy_id)?;
        match (in_pack, in_file) {
            (false, false) => return Ok(false),
            (false, true) if is_file_hidden => {
                observe(|| CopyErasedEvent { blob_id, copy_id: Some(copy_id), replaced_by: None })
            }
            _ => self.observe_erasure(blob_id, None),
        }
        let mut remove = || {
            if in_pack && let Some(outcome) = self.packs.delete(blob_id)? {
                self.packs.wait_durable(&outcome)?;
            }
            if in_file { self.remove_file(&mut shard, blob_id) } else { Ok(()) }
        };
        self.track_write(|| self.packs.retry_with_reserve(&mut remove)).map(|()| true)
    }

    /// Deletes packed copies with shared syncs, and returns a result for each as [`Self::delete`] does. `None` means
    /// that the copy must be passed to [`Self::delete`], because it has its own file or is not packed.
    pub(crate) fn delete_packed(&self, copies: &[(BlobId, CopyId)]) -> Vec<Option<Result<bool, BlobStoreError>>> {
        let begin = |&(blob_id, copy_id): &(BlobId, CopyId)| {
            let _shard = self.shard(position(blob_id).0);
            self.packs.wait_for_blob(blob_id);
            if fs::exists(self.layout.data(blob_id)) {
                return Ok(None);
            }
            match self.packs.head(blob_id)? {
                None => Ok(None),
                Some(_) if self.deletion_target(blob_id, copy_id)?.in_pack => {
                    self.observe_erasure(blob_id, None);
                    self.packs.delete(blob_id).map(Some)
                }
                Some(_) => Ok(Some(None)),
            }
        };
        let settle = |pending| match pending? {
            None => Ok(None),
            Some(None) => Ok(Some(false)),
            Some(Some(outcome)) => self.packs.wait_durable(&outcome).map(|()| Some(true)),
        };
        let delete = |copies: &[(BlobId, CopyId)]| {
            let pending: Vec<Result<Option<Option<PackSyncOutcome>>, BlobStoreError>> =
                copies.iter().map(begin).collect();
            pending.into_iter().map(settle).collect::<Vec<Result<Option<bool>, BlobStoreError>>>()
        };
        let is_disk_full = |outcome: &Result<_, _>| matches!(outcome, Err(BlobStoreError::Full));
        let all = || {
            let mut outcomes = delete(copies);
            if outcomes.iter().any(is_disk_full) {
                self.packs.release_reserve()?;
                let left = copies.iter().zip(&outcomes).filter(|(_, outcome)| is_disk_full(outcome));
                let left: Vec<_> = left.map(|(copy, _)| *copy).collect();
                let left = delete(&left);
                outcomes.iter_mut().filter(|outcome| is_disk_full(outcome)).zip(left).for_each(|(of, now)| *of = now);
            }
            Ok(outcomes)
        };
        match self.track_write(all) {
            Ok(outcomes) => outcomes.into_iter().map(|outcome| self.record_write_result(outcome).transpose()).collect(),
            Err(error) => copies.iter().map(|_| Some(Err(error.duplicate()))).collect(),
        }
    }

    /// Finds the copy to delete. A blob can be both in a pack and in its own file, so each is compared with `copy_id`
    /// separately. They hold the same copy during a migration, and different copies after an interrupted replacement or
    /// after a missing segment file was restored.
    fn deletion_target(&self, blob_id: BlobId, copy_id: CopyId) -> Result<DeletionTarget, BlobStoreError> {
        let is_named = |existing: CopyRecord| {
            copy_id != NO_COPY && (existing.copy_id == copy_id || is_injected(InjectedBug::DeleteWithoutCopyId))
        };
        let (in_pack, is_file_hidden, index_error) = match self.packs.head_if_present(blob_id) {
            Ok(packed) => (packed.is_some_and(is_named), packed.is_some(), None),
            Err(BlobStoreError::Damaged { .. }) => {
                (copy_id == NO_COPY || self.packs.head(blob_id)?.is_some_and(is_named), true, None)
            }
            Err(error) => (false, false, Some(error)),
        };
        let is_absent = is_file_hidden && !fs::exists(self.layout.data(blob_id));
        let in_file = match if is_absent { Err(BlobStoreError::Missing) } else { self.open_file(blob_id) } {
            Ok(file) => is_named(file.trailer.record),
            Err(BlobStoreError::Missing) => false,
            // Delete an unreadable file only if the index identifies it as this copy. The read error may be temporary,
            // and the deletion may be meant for the packed copy or for an earlier one.
            Err(BlobStoreError::Damaged { .. }) if is_file_hidden => self.indexed_file(blob_id)? == Some(copy_id),
            Err(BlobStoreError::Damaged { .. }) => {
                copy_id == NO_COPY || self.indexed_file(blob_id)?.is_none_or(|known| known == copy_id)
            }
            Err(error) => return Err(error),
        };
        index_error.filter(|_| !in_file).map_or(Ok(DeletionTarget { in_pack, in_file, is_file_hidden }), Err)
    }

    /// Reports to the simulator that the copy of a blob is about to be erased.
    fn observe_erasure(&self, blob_id: BlobId, replaced_by: Option<CopyId>) {
        observe(|| {
            let recorded = self.head(blob_id).ok().map(|record| record.copy_id);
            CopyErasedEvent { blob_id, copy_id: recorded.or_else(|| self.indexed_copy(blob_id).ok()?), replaced_by }
        });
    }

    /// Which copy of a blob is here, according to the index alone.
    fn indexed_copy(&self, blob_id: BlobId) -> Result<Option<CopyId>, BlobStoreError> {
        self.packs.head(blob_id)?.map_or_else(|| self.indexed_file(blob_id), |packed| Ok(Some(packed.copy_id)))
    }

    fn indexed_file(&self, blob_id: BlobId) -> Result<Option<CopyId>, BlobStoreError> {
        let inode = fs::metadata(self.layout.data(blob_id)).ok().map(|file| file.ino());
        let row = self.packs.files(&(blob_id.0..=blob_id.0))?.pop().map(|(_, row)| row);
        Ok(row.filter(|row| inode.is_none_or(|inode| inode == row.inode)).map(|row| row.copy_id))
    }

    pub(super) fn remove_file(&self, shard: &mut BlobShardState, blob_id: BlobId) -> Result<(), BlobStoreError> {
        let (shard_number, leaf_number) = position(blob_id);
        let (leaf, data) = (self.layout.leaf(shard_number, leaf_number), self.layout.data(blob_id));
        if !disk::exists(&leaf)? {
            return Ok(());
        }
        let dir = self.layout.fence.open_dir(&leaf)?;
        let bytes = self.data_bytes(blob_id).unwrap_or(0);
        if disk::remove(&data)? && shard.counted[usize::from(leaf_number)] {
            saturating_decrease(&self.used, bytes);
            saturating_decrease(&self.blobs, 1);
        }
        self.packs.update_file_rows(&[(blob_id, None)]);
        dir.sync()?;
        self.unlink_sidecar(blob_id, &dir)
    }

    /// Creates a shard's directories, and syncs them once per process, because an existing directory may not be durable
    /// yet.
    fn ensure_leaves(&self, shard: &mut BlobShardState, shard_number: u8) -> Result<(), BlobStoreError> {
        if shard.durable {
            return Ok(());
        }
        self.layout.make_leaves(shard_number)?;
        mark_used(&self.layout.blobs);
        shard.durable = true;
        Ok(())
    }
}

/// Subtracts from a total, but stops at 0, because a file may have grown or been added by hand since the blobs were
/// counted at startup.
fn saturating_decrease(total: &AtomicU64, by: u64) {
    _ = total.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |total| Some(total.saturating_sub(by)));
}
