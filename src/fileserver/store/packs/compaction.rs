//! Compaction and scrubbing of pack segments, the append-only files that hold small copies. A segment with unreadable
//! parts is *retained*, which means that it is not deleted until an operator *releases* it.

use std::collections::BTreeSet;

use super::super::disk::UsableDiskSpace;
use super::super::{BlobStoreError, CopyRecord};
use super::PackStore;
use super::index::SegmentUsage;
use super::queue::PackSyncOutcome;
use super::record::{PackRecordHeader, PackRecordKind, SegmentPosition};
use super::reserve;
use super::segments::segment_bytes;
use crate::hooks::FileServerRarePath;
use ringmaster_types::BlobId;
use ringmaster_types::simulation::tuned;

/// A segment is compacted when fewer than this many eighths are live. The higher threshold applies while space is
/// scarce; compaction then moves up to seven times the bytes that it frees.
const COMPACT_BELOW_EIGHTHS: u64 = 4;
const SCARCE_COMPACT_BELOW_EIGHTHS: u64 = 7;
/// Space is scarce when less than the disk's size divided by this is free.
const SCARCE_SPACE_DIVISOR: u64 = 10;

fn bytes_per_sync() -> u64 {
    tuned("compaction bytes per sync", 1024 * 1024, 1..=16_384)
}

/// The space that compaction needs beyond the copies, because the target segment grows in steps and the index grows
/// too.
fn margin() -> u64 {
    tuned("compaction margin bytes", 2 * 1024 * 1024, 32_768..=65_536)
}

/// The result of scrubbing one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentScrubStats {
    pub(crate) segment: u32,
    pub(crate) copies: u64,
    /// The total size of the intact copies.
    pub(crate) bytes: u64,
    pub(crate) damaged: u64,
}

impl PackStore {
    /// Rebuilds a lost index, unlinks empty segments, examines a few others, and moves the live copies out of one.
    /// Returns whether it did anything. `lock` holds off all changes of a blob.
    pub(in super::super) fn compact<G>(
        &self,
        space: &UsableDiskSpace,
        lock: impl Fn(BlobId) -> G,
        mut damaged: impl FnMut(&CopyRecord),
    ) -> Result<bool, BlobStoreError> {
        if self.retry_with_reserve(|| self.index.rebuild(&self.segments))?
            || !self.index.verify_counts(&self.segments)?
        {
            return Ok(true);
        }
        let is_reserve_held = self.reserve.ensure()?;
        let mut emptiest: Option<(u32, SegmentUsage)> = None;
        let has_removed = self.remove_empty(&self.segments.numbers()?)?;
        let numbers = self.segments.numbers()?;
        let has_examined = self.examine_segments(&numbers, &mut damaged)?;
        let is_scarce = space.free < space.total / SCARCE_SPACE_DIVISOR;
        let eighths = if is_scarce { SCARCE_COMPACT_BELOW_EIGHTHS } else { COMPACT_BELOW_EIGHTHS };
        // The last record of a blob wins. Moving a copy past a segment that is not fully indexed could therefore
        // override a newer copy in that segment, so only later segments are compacted. A retained segment may never
        // become readable, so it holds up compaction only until it is released or space is scarce.
        let unread = self.newest_unread(&numbers, !is_scarce);
        let threshold = segment_bytes() / 8 * eighths;
        // The disk space that is reserved for deletions may be used only for a move that can finish within it.
        let reserve = reserve::target_size(space);
        let fits_in_reserve = |live: &SegmentUsage| live.length <= reserve / 4;
        let headroom = if is_reserve_held { margin() } else { reserve };
        // Later segments are not fully indexed yet.
        let through = self.index.through();
        for segment in numbers.into_iter().filter(|segment| *segment < through) {
            let live = self.index.live(segment);
            // Skip retained segments. Emptying one frees no space, and its unreadable part may hold newer records for
            // the copies that would be moved.
            let is_wanted = (live.length < threshold || self.must_be_emptied(segment)) && !self.is_retained(segment);
            if live.copies > 0
                && ((is_wanted && Some(segment) > unread) || self.is_released(segment))
                && emptiest.is_none_or(|(_, least)| live.length < least.length)
                && (fits_in_reserve(&live) || live.length + headroom < space.free)
                && self.stuck().get(&segment) != Some(&live)
            {
                emptiest = Some((segment, live));
            }
        }
        let Some((segment, left)) = emptiest else { return Ok(has_removed || has_examined) };
        let mut work = || self.move_live_copies(segment, &lock, &mut damaged);
        if fits_in_reserve(&left) { self.retry_with_reserve(work) } else { work() }?;
        match self.index.live(segment) {
            SegmentUsage { copies: 0, .. } => FileServerRarePath::PackCompacted.reached(),
            left => _ = self.stuck().insert(segment, left),
        }
        Ok(true)
    }

    /// The part of [`Self::compact`] that only adds to the index.
    pub(in super::super) fn finish_recovery(&self) -> Result<(), BlobStoreError> {
        while self.index.rebuild(&self.segments)? {}
        self.examine_due(&self.segments.numbers()?);
        Ok(())
    }

    fn move_live_copies<G>(
        &self,
        segment: u32,
        lock: impl Fn(BlobId) -> G,
        damaged: &mut impl FnMut(&CopyRecord),
    ) -> Result<(), BlobStoreError> {
        let mut unsynced: Option<PackSyncOutcome> = None;
        let mut moved = 0;
        self.segments.scan_records(segment, 0, false, |place, head, bytes| -> Result<(), BlobStoreError> {
            // Prevent a deletion between the lookup and the `Moved` record, or a replay would resurrect the copy.
            let guard = lock(head.copy.blob_id);
            self.wait_for_blob(head.copy.blob_id);
            if !self.is_at(place, &head)? {
                return Ok(());
            }
            if crc32c::crc32c(bytes) != head.crc {
                damaged(&head.copy);
                return Ok(());
            }
            let outcome = self.add(&PackRecordHeader { kind: PackRecordKind::Moved, ..head }, bytes)?;
            // Changes to this blob wait for the pending sync. The rest of the shard need not.
            drop(guard);
            moved += head.length();
            if moved >= bytes_per_sync() {
                self.wait_durable(&outcome)?;
                (unsynced, moved) = (None, 0);
            } else {
                unsynced = Some(outcome);
            }
            Ok(())
        })?;
        unsynced.map_or(Ok(()), |outcome| self.wait_durable(&outcome))
    }

    /// Whether the blob's live copy is the record at `place`.
    fn is_at(&self, place: SegmentPosition, head: &PackRecordHeader) -> Result<bool, BlobStoreError> {
        Ok(self.index.get(&self.segments, head.copy.blob_id)?.is_some_and(|row| row.place == place))
    }

    /// The newest segment that is known.
    pub(in super::super) fn newest(&self) -> Result<u32, BlobStoreError> {
        if self.index.is_lost() { Err(BlobStoreError::Unready) } else { Ok(self.index.through()) }
    }

    /// Reads the first segment after `after`, bypassing the page cache, and reports damaged copies. `None` if there is
    /// no such segment up to `last`.
    pub(in super::super) fn scrub_segment(
        &self,
        after: Option<u32>,
        last: u32,
        mut damaged: impl FnMut(&CopyRecord),
    ) -> Result<Option<SegmentScrubStats>, BlobStoreError> {
        if self.index.is_lost() {
            return Err(BlobStoreError::Unready);
        }
        let is_next = |segment: &u32| after.is_none_or(|after| *segment > after) && *segment <= last;
        // Include indexed segments whose file is missing.
        let known = self.segments.numbers()?.into_iter().chain(self.index.segments());
        let Some(segment) = known.filter(is_next).min() else { return Ok(None) };
        // Ignore records indexed after this point, because the scan may see them partly written.
        let (through, live) = self.index.position_and_usage(segment);
        let (mut stats, mut seen) = (SegmentScrubStats { segment, copies: 0, bytes: 0, damaged: 0 }, BTreeSet::new());
        let mut lost = |copy: &CopyRecord| {
            damaged(copy);
            1
        };
        self.segments.scan_records(segment, 0, true, |place, head, bytes| -> Result<(), BlobStoreError> {
            if place < through && self.is_at(place, &head)? {
                stats.copies += 1;
                seen.insert(place.offset);
                if crc32c::crc32c(bytes) == head.crc {
                    stats.bytes += head.copy.size;
                } else {
                    stats.damaged += lost(&head.copy);
                }
            }
            Ok(())
        })?;
        if stats.copies < live.copies {
            // Some record headers, or the whole file, are unreadable. The index identifies the affected copies.
            for row in self.index.rows_in(&self.segments, segment)? {
                let is_missing = row.place < through && !seen.contains(&row.place.offset);
                if is_missing && self.is_at(row.place, &row.head)? {
                    stats.copies += 1;
                    stats.damaged += lost(&row.head.copy);
                }
            }
        }
        Ok(Some(stats))
    }
}
