//! Room that is kept for what gives room back.
//!
//! A deletion is a record, and the index has to take it in: both need a little of the disk. Where somebody else has filled it,
//! nothing could be deleted any more. So a file holds some room, and goes when a deletion finds none, or a server
//! that starts: it cannot say that it is back without a few kilobytes.

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use super::super::disk::Space;
use super::super::{Fence, StoreError, disk};
use crate::hooks::RarePath;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs::{self, File, Metadata};
use ringmaster_types::simulation::tuned;

/// On a small disk it is this part of it.
const PART: u64 = 50;
/// The size of one write when the reserve has to be filled.
const FILL_BYTES: usize = 64 << 10;

/// What a server writes at its start, with the index of its small copies.
fn bytes_to_start() -> u64 {
    tuned("free bytes to start", 1 << 20, 32_768..=65_536)
}

/// Enough for the index to write what it has in memory, and for some thousand deletions.
fn most_bytes() -> u64 {
    tuned("deletion reserve bytes", 16 << 20, 65_536..=262_144)
}

pub(super) struct Reserve {
    path: PathBuf,
    fence: Fence,
}

/// How much is held on such a disk.
pub(super) fn share(space: &Space) -> u64 {
    most_bytes().min(space.total / PART)
}

/// Whether a file holds a reserve of `bytes`. Half is enough, because the size of a ZFS dataset, and with it [`share`], varies.
/// The length counts too: only filling raises it, and ZFS reports written blocks some seconds late.
fn occupies(metadata: &Metadata, bytes: u64) -> bool {
    // `st_blocks` counts units of 512 bytes.
    metadata.len().max(metadata.blocks() * 512) >= bytes / 2
}

impl Reserve {
    /// That of the packs in `dir`.
    pub(super) fn of(dir: &Path, fence: Fence) -> Self {
        Self { path: dir.join("reserve"), fence }
    }

    /// Gives the room up where a server that starts might find none.
    pub(super) fn room_to_start(&self) -> Result<(), StoreError> {
        if disk::exists(&self.path)? && disk::space(&self.path)?.free < bytes_to_start() {
            self.give_up()?;
        }
        Ok(())
    }

    /// Allocates the reserve if it is missing and there is plenty of free space. Returns whether it is held.
    pub(super) fn keep(&self) -> Result<bool, StoreError> {
        self.keep_with(|file, bytes| disk::preallocate(file, &self.path, 0..bytes))
    }

    fn keep_with(&self, preallocate: impl FnOnce(&File, u64) -> Result<(), StoreError>) -> Result<bool, StoreError> {
        let space = disk::space(self.path.parent().unwrap_or(&self.path))?;
        let bytes = share(&space);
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
        if let Err(error) = preallocate(&file, bytes).and_then(|()| self.fill_if_hollow(&file, bytes)) {
            tracing::warn!(%error, "cannot reserve disk space for deletions yet");
            disk::remove(&self.path)?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Writes the reserve on file systems where `fallocate` is unsupported or, as on ZFS, allocates nothing. The bytes are
    /// random so that neither compression nor deduplication shrinks them.
    fn fill_if_hollow(&self, mut file: &File, bytes: u64) -> Result<(), StoreError> {
        if occupies(&file.metadata().map_err(disk::failed("cannot measure", &self.path))?, bytes) {
            return Ok(());
        }
        let clock = SharedClock::system();
        for _ in 0..bytes.div_ceil(FILL_BYTES as u64) {
            file.write_all(&clock.random::<FILL_BYTES>()).map_err(disk::failed("cannot fill", &self.path))?;
        }
        self.fence.sync_file(file, &self.path)
    }

    /// Gives the room up; whether it was held.
    pub(super) fn give_up(&self) -> Result<bool, StoreError> {
        let was_held = disk::remove(&self.path)?;
        if was_held {
            RarePath::ReserveUsed.reached();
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
        let reserve = Reserve::of(dir.path(), Fence::default());
        let bytes = share(&disk::space(dir.path()).expect("the disk's size"));
        // An earlier release leaves an empty file on such a file system.
        for has_empty_file in [false, true] {
            if has_empty_file {
                File::create(&reserve.path).expect("an empty file");
            }
            assert!(reserve.keep_with(|_, _| Ok(())).expect("a reserve"));
            let content = std::fs::read(&reserve.path).expect("its content");
            let distinct: BTreeSet<&[u8]> = content.chunks(4096).collect();
            assert!(distinct.len() as u64 * 4096 >= bytes, "{} distinct blocks", distinct.len());
            assert!(reserve.keep_with(|_, _| panic!("the reserve is allocated twice")).expect("a reserve"));
            assert!(reserve.give_up().expect("it is removed"));
        }
        assert!(!reserve.keep_with(|_, _| Err(StoreError::Full)).expect("a full disk is no error"));
        assert!(!reserve.path.exists());
    }
}
