//! Disk space reserved for operations that free space.
//!
//! A deletion writes a record and updates the index, so nothing could be deleted from a disk that another program has
//! filled. A reserve file therefore occupies some space. It is removed when a deletion runs out of space, or when a
//! starting server lacks the few kilobytes that it needs to register.

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use super::super::disk::UsableDiskSpace;
use super::super::{BlobStoreError, SyncFence, disk};
use crate::hooks::FileServerRarePath;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs::{self, File, Metadata};
use ringmaster_types::simulation::tuned;

/// The reserve is at most the disk's size divided by this.
const DISK_SIZE_DIVISOR: u64 = 50;
/// The size of one write when the reserve has to be filled.
const FILL_BYTES: usize = 64 << 10;

/// The space that a server needs to start, including its pack index.
fn bytes_to_start() -> u64 {
    tuned("free bytes to start", 1 << 20, 32_768..=65_536)
}

/// Enough to flush the index and record a few thousand deletions.
fn max_bytes() -> u64 {
    tuned("deletion reserve bytes", 16 << 20, 65_536..=262_144)
}

pub(super) struct DeletionReserve {
    path: PathBuf,
    fence: SyncFence,
}

/// The size of the reserve on this disk.
pub(super) fn target_size(space: &UsableDiskSpace) -> u64 {
    max_bytes().min(space.total / DISK_SIZE_DIVISOR)
}

/// Whether a file holds a reserve of `bytes`. Half is enough, because the size of a ZFS dataset, and with it
/// [`target_size`], varies. The file's length is accepted in place of its allocated blocks, which ZFS reports some
/// seconds late. That is safe because only writing data increases the length.
fn occupies(metadata: &Metadata, bytes: u64) -> bool {
    // `st_blocks` counts units of 512 bytes.
    metadata.len().max(metadata.blocks() * 512) >= bytes / 2
}

impl DeletionReserve {
    /// The reserve of the packs in `dir`.
    pub(super) fn new(dir: &Path, fence: SyncFence) -> Self {
        Self { path: dir.join("reserve"), fence }
    }

    /// Releases the reserve if there is too little free space to start.
    pub(super) fn ensure_startup_space(&self) -> Result<(), BlobStoreError> {
        if disk::exists(&self.path)? && disk::space(&self.path)?.free < bytes_to_start() {
            self.release()?;
        }
        Ok(())
    }

    /// Allocates the reserve if it is missing and there is plenty of free space. Returns whether it is held.
    pub(super) fn ensure(&self) -> Result<bool, BlobStoreError> {
        self.ensure_with(|file, bytes| disk::preallocate(file, &self.path, 0..bytes))
    }

    fn ensure_with(
        &self,
        preallocate: impl FnOnce(&File, u64) -> Result<(), BlobStoreError>,
    ) -> Result<bool, BlobStoreError> {
        let space = disk::space(self.path.parent().unwrap_or(&self.path))?;
        let bytes = target_size(&space);
        match fs::metadata(&self.path) {
            Ok(metadata) if occupies(&metadata, bytes) => return Ok(true),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(disk::failed("cannot check for", &self.path)(error));
            }
            _ => {}
        }
        if space.read_only || space.free < 4 * bytes {
            return Ok(false);
        }
        let file = fs::private()
            .create(true)
            .truncate(true)
            .open(&self.path)
            .map_err(disk::failed("cannot create", &self.path))?;
        if let Err(error) = preallocate(&file, bytes).and_then(|()| self.fill_if_unallocated(&file, bytes)) {
            tracing::warn!(%error, "cannot reserve disk space for deletions yet");
            disk::remove(&self.path)?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Writes the reserve on file systems where `fallocate` is unsupported or, as on ZFS, allocates nothing. The bytes
    /// are random so that neither compression nor deduplication shrinks them.
    fn fill_if_unallocated(&self, mut file: &File, bytes: u64) -> Result<(), BlobStoreError> {
        if occupies(&file.metadata().map_err(disk::failed("cannot measure", &self.path))?, bytes) {
            return Ok(());
        }
        let clock = SharedClock::system();
        for _ in 0..bytes.div_ceil(FILL_BYTES as u64) {
            file.write_all(&clock.random::<FILL_BYTES>()).map_err(disk::failed("cannot fill", &self.path))?;
        }
        self.fence.sync_file(file, &self.path)
    }

    /// Removes the reserve file. Returns whether it existed.
    pub(super) fn release(&self) -> Result<bool, BlobStoreError> {
        let was_held = disk::remove(&self.path)?;
        if was_held {
            FileServerRarePath::ReserveUsed.reached();
            tracing::warn!("the disk is full: using the space reserved for deletions");
        }
        Ok(was_held)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn fills_the_reserve_where_fallocate_allocates_nothing() {
        let dir = tempfile::tempdir().expect("a directory");
        let reserve = DeletionReserve::new(dir.path(), SyncFence::default());
        let bytes = target_size(&disk::space(dir.path()).expect("the disk's size"));
        // An earlier release leaves an empty file on such a file system.
        for has_empty_file in [false, true] {
            if has_empty_file {
                File::create(&reserve.path).expect("an empty file");
            }
            assert!(reserve.ensure_with(|_, _| Ok(())).expect("a reserve"));
            let content = std::fs::read(&reserve.path).expect("its content");
            let distinct: BTreeSet<&[u8]> = content.chunks(4096).collect();
            assert!(distinct.len() as u64 * 4096 >= bytes, "{} distinct blocks", distinct.len());
            assert!(reserve.ensure_with(|_, _| panic!("the reserve is allocated twice")).expect("a reserve"));
            assert!(reserve.release().expect("it is removed"));
        }
        assert!(!reserve.ensure_with(|_, _| Err(BlobStoreError::Full)).expect("a full disk is no error"));
        assert!(!reserve.path.exists());
    }
}
