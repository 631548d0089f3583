//! Room that is kept for what gives room back.
//!
//! A deletion is a record, and the index has to take it in: both need a little of the disk. Where somebody else has filled it,
//! nothing could be deleted any more. So a file without content holds some room, and goes when a deletion finds none, or a server
//! that starts: it cannot say that it is back without a few kilobytes.

use std::path::{Path, PathBuf};

use super::super::disk::Space;
use super::super::{StoreError, disk};
use ringmaster_platform::local;

/// Enough for the index to write what it has in memory, and for some thousand deletions.
const BYTES: u64 = 16 << 20;
/// On a small disk it is this part of it.
const PART: u64 = 50;
/// What a server writes at its start, with the index of its small copies.
const TO_START: u64 = 1 << 20;

pub(super) struct Reserve {
    path: PathBuf,
}

/// How much is held on such a disk.
pub(super) fn share(space: &Space) -> u64 {
    BYTES.min(space.total / PART)
}

impl Reserve {
    /// That of the packs in `dir`.
    pub(super) fn of(dir: &Path) -> Self {
        Self { path: dir.join("reserve") }
    }

    /// Gives the room up where a server that starts might find none.
    pub(super) fn room_to_start(&self) -> Result<(), StoreError> {
        if disk::exists(&self.path)? && disk::space(&self.path)?.free < TO_START {
            self.give_up()?;
        }
        Ok(())
    }

    /// Takes hold of the room where it is not held, and there is plenty. Whether it is held.
    pub(super) fn keep(&self) -> Result<bool, StoreError> {
        if disk::exists(&self.path)? {
            return Ok(true);
        }
        let space = disk::space(self.path.parent().unwrap_or(&self.path))?;
        let bytes = share(&space);
        if space.read_only || space.free < 4 * bytes {
            return Ok(false);
        }
        let file =
            local::private().create_new(true).open(&self.path).map_err(disk::failed("cannot make", &self.path))?;
        if let Err(error) = disk::preallocate(&file, &self.path, 0..bytes) {
            tracing::warn!(%error, "no room is kept for deletions yet");
            disk::remove(&self.path)?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Gives the room up; whether it was held.
    pub(super) fn give_up(&self) -> Result<bool, StoreError> {
        let was_held = disk::remove(&self.path)?;
        if was_held {
            tracing::warn!("the disk is full: what was kept of it for deletions is used now");
        }
        Ok(was_held)
    }
}
