//! Counters, injected bugs and events for the simulator. The hooks do nothing in any other process.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, CopyId, rare_paths, simulated_bugs};

rare_paths! {
    /// Paths of a file server that tests seldom reach.
    pub enum FileServerRarePath {
        PackCompacted = "pack compacted",
        SegmentUnlinked = "pack segment unlinked",
        SegmentMissingAtStart = "pack segment missing at start",
        SegmentCutOff = "pack segment lost while running",
        SegmentRetained = "pack segment retained",
        RecordsRecovered = "pack records recovered",
        RecordsReplayed = "pack records replayed",
        IndexReopened = "pack index reopened",
        IndexDiscarded = "pack index discarded",
        IndexRebuiltInBackground = "pack index rebuilt in background",
        CopyReplaced = "copy replaced",
        CopyStoredAgain = "same copy stored again",
        ChunkFromOwnCopy = "repair uses own chunk",
        DirectWrite = "blob written with direct I/O",
        DirectRead = "blob read with direct I/O",
        DirectIoRefused = "direct I/O refused",
        DigestsAccepted = "file server accepts the sender's digests",
        CrashVerified = "crash verification finished",
        ScrubFindsDamage = "scrub finds damage",
        DamageReported = "damage reported",
        InventoryListed = "inventory range listed",
        DeletionRefused = "deletion refused by log position",
        GenerationAdopted = "file server adopts generation",
        DiskFull = "file server disk full",
        ReserveUsed = "deletion reserve used",
        WritesRefused = "file server refuses writes",
        SyncFailed = "file server stops after failed sync",
    }
}

simulated_bugs! {
    /// Bugs of a file server that the simulator must find.
    pub enum FileServerBug {
        /// A finished segment in which the index counts no copy is unlinked without being read.
        UnlinkUncountedSegment = "unlink_uncounted_segment",
        /// Segments are not searched for records that the index lacks. That search would hide
        /// `unlink_uncounted_segment`.
        NoSegmentExamination = "no_segment_examination",
        /// Inventories trust the index, and do not check that the segments exist.
        InventoryIgnoresSegments = "inventory_ignores_segments",
        /// At startup, pack records are added to the index without being synced first. Both syncs on that path are
        /// skipped, because either one alone would hide the bug.
        NoReplaySync = "no_pack_replay_sync",
        /// The directory's log position is stored but ignored, so a directory that was rolled back is obeyed.
        NoLogPositionGuard = "no_log_position_guard",
    }
}

/// Event: a copy is durable, and its receipt is about to be sent. It is repeated if the same copy is stored again.
#[derive(Clone, Copy, Debug)]
pub struct CopyStoredEvent {
    pub blob_id: BlobId,
    pub copy_id: CopyId,
}

/// Event: a receipt is about to be sent for a copy that was found in place. Its bytes may be damaged, but it is
/// durable.
#[derive(Clone, Copy, Debug)]
pub struct CopyConfirmedEvent {
    pub blob_id: BlobId,
    pub copy_id: CopyId,
}

/// Event: the store erases a copy. If the disk or the power fails next, the copy may survive.
#[derive(Clone, Copy, Debug)]
pub struct CopyErasedEvent {
    pub blob_id: BlobId,
    /// `None` if the copy's record is unreadable.
    pub copy_id: Option<CopyId>,
    /// The new copy of the same blob that takes its place; `None` for a deletion.
    pub replaced_by: Option<CopyId>,
}

/// Event: the server is about to act on the assumption that a file would survive a power cut, with its name and all its
/// bytes.
#[derive(Clone, Debug)]
pub struct FileReliedOn(pub PathBuf);

/// Event: a pack segment is about to be unlinked.
#[derive(Clone, Debug)]
pub struct SegmentUnlinked {
    pub segment: u32,
    /// The segment's readable copies that the store has nowhere else. Each should have a [`CopyErasedEvent`], or no
    /// [`CopyStoredEvent`].
    pub copies: Vec<(BlobId, CopyId)>,
}

/// Event: an inventory of all copies begins, or has been reported completely.
#[derive(Clone, Copy, Debug)]
pub enum InventoryRound {
    Began,
    Finished,
}

/// Event: the server tells the operator that the disk has lost a file. A crash or a power cut alone must never cause
/// this.
#[derive(Clone, Copy, Debug)]
pub enum LossReported {
    Segment,
    LogPosition,
}

/// [`tuned`] for a number of items.
#[inline]
pub(crate) fn tuned_count(name: &'static str, production: usize, simulated: RangeInclusive<u64>) -> usize {
    tuned(name, production as u64, simulated) as usize
}

/// [`tuned`] for a delay, in milliseconds.
#[inline]
pub(crate) fn tuned_delay(name: &'static str, production_ms: u64, simulated_ms: RangeInclusive<u64>) -> Duration {
    Duration::from_millis(tuned(name, production_ms, simulated_ms))
}
