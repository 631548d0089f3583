//! Giving back to the disk what deleted copies took, and looking whether what is left is good.

use std::collections::BTreeSet;

use super::super::disk::Space;
use super::super::{CopyRecord, StoreError};
use super::Packs;
use super::index::Live;
use super::queue::Outcome;
use super::record::{Head, Kind, Place};
use super::reserve;
use super::segments::segment_bytes;
use crate::hooks::RarePath;
use ringmaster_types::BlobId;
use ringmaster_types::simulation::tuned;

/// A segment is cleared when fewer eighths than this are of use in it, and while the disk has little room when fewer than that
/// are: to move what is left then costs seven times as much as it gives.
const WORTH_IT: u64 = 4;
const WORTH_IT_IF_SHORT: u64 = 7;
/// That is, where less than this part of it is free.
const SCARCE: u64 = 10;

/// What is moved between two syncs.
fn moved_at_once() -> u64 {
    tuned("compaction bytes per sync", 1024 * 1024, 1..=16_384)
}

/// What a move takes of the disk beside the copies: the segment that they go to is made longer step by step, and the index grows.
fn margin() -> u64 {
    tuned("compaction margin bytes", 2 * 1024 * 1024, 32_768..=65_536)
}

/// What was found in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Swept {
    pub(crate) segment: u32,
    pub(crate) copies: u64,
    /// Of the sound ones.
    pub(crate) bytes: u64,
    pub(crate) damaged: u64,
}

impl Packs {
    /// Rebuilds a lost index, unlinks empty segments, examines a few others, and moves the live copies out of one. Returns
    /// whether it did anything. `lock` holds off all changes of a blob.
    pub(in super::super) fn clear_up<G>(
        &self,
        space: &Space,
        lock: impl Fn(BlobId) -> G,
        mut damaged: impl FnMut(&CopyRecord),
    ) -> Result<bool, StoreError> {
        if self.freeing(|| self.index.make(&self.segments))? || !self.index.verify_counts(&self.segments)? {
            return Ok(true);
        }
        let is_reserve_held = self.reserve.keep()?;
        let mut emptiest: Option<(u32, Live)> = None;
        let has_removed = self.remove_empty(&self.segments.numbers()?)?;
        let numbers = self.segments.numbers()?;
        let has_examined = self.examine_segments(&numbers, &mut damaged)?;
        let is_scarce = space.free < space.total / SCARCE;
        let eighths = if is_scarce { WORTH_IT_IF_SHORT } else { WORTH_IT };
        // A copy that is moved past an unread record would overrule it, although that may be a newer copy of its blob. A
        // retained segment may never become readable, so it holds up compaction only until it is released or space is scarce.
        let unread = self.newest_unread(&numbers, !is_scarce);
        let worth_it = segment_bytes() / 8 * eighths;
        // What deletions may need is taken only for a move that comes to its end with it.
        let reserve = reserve::share(space);
        let fits_in_reserve = |live: &Live| live.length <= reserve / 4;
        let left_alone = if is_reserve_held { margin() } else { reserve };
        // Of later ones not all records are in the index yet.
        let through = self.index.through();
        for segment in numbers.into_iter().filter(|segment| *segment < through) {
            let live = self.index.live(segment);
            // Emptying a retained segment frees no space, and its unread part may replace the copies that would be moved.
            let is_wanted = (live.length < worth_it || self.must_be_emptied(segment)) && !self.is_retained(segment);
            if live.copies > 0
                && ((is_wanted && Some(segment) > unread) || self.is_released(segment))
                && emptiest.is_none_or(|(_, least)| live.length < least.length)
                && (fits_in_reserve(&live) || live.length + left_alone < space.free)
                && self.stuck().get(&segment) != Some(&live)
            {
                emptiest = Some((segment, live));
            }
        }
        let Some((segment, left)) = emptiest else { return Ok(has_removed || has_examined) };
        let mut work = || self.move_away(segment, &lock, &mut damaged);
        if fits_in_reserve(&left) { self.freeing(work) } else { work() }?;
        match self.index.live(segment) {
            Live { copies: 0, .. } => RarePath::PackCompacted.reached(),
            left => _ = self.stuck().insert(segment, left),
        }
        Ok(true)
    }

    /// The part of [`Self::clear_up`] that only adds to the index.
    pub(in super::super) fn finish_recovery(&self) -> Result<(), StoreError> {
        while self.index.make(&self.segments)? {}
        self.examine_due(&self.segments.numbers()?);
        Ok(())
    }

    fn move_away<G>(
        &self,
        segment: u32,
        lock: impl Fn(BlobId) -> G,
        damaged: &mut impl FnMut(&CopyRecord),
    ) -> Result<(), StoreError> {
        let mut unsettled: Option<Outcome> = None;
        let mut moved = 0;
        self.segments.each(segment, 0, false, |place, head, bytes| -> Result<(), StoreError> {
            // It must not be deleted between the look at it and the record that says that it lies elsewhere: whoever reads the
            // records again would have it back.
            let held = lock(head.copy.blob_id);
            self.rest(head.copy.blob_id);
            if !self.is_at(place, &head)? {
                return Ok(());
            }
            if crc32c::crc32c(bytes) != head.crc {
                damaged(&head.copy);
                return Ok(());
            }
            let outcome = self.add(&Head { kind: Kind::Moved, ..head }, bytes)?;
            // Whoever comes for this copy waits until it rests. Others of its shard need not.
            drop(held);
            moved += head.length();
            if moved >= moved_at_once() {
                self.settle(&outcome)?;
                (unsettled, moved) = (None, 0);
            } else {
                unsettled = Some(outcome);
            }
            Ok(())
        })?;
        unsettled.map_or(Ok(()), |outcome| self.settle(&outcome))
    }

    /// Whether the copy that is here of a blob is the one at this place.
    fn is_at(&self, place: Place, head: &Head) -> Result<bool, StoreError> {
        Ok(self.index.get(&self.segments, head.copy.blob_id)?.is_some_and(|row| row.place == place))
    }

    /// The newest segment that is known.
    pub(in super::super) fn newest(&self) -> Result<u32, StoreError> {
        if self.index.is_lost() { Err(StoreError::Unready) } else { Ok(self.index.through()) }
    }

    /// Reads the first segment behind `after` as the disk has it, from front to back, and tells of damaged copies. Nothing where
    /// there is none up to `last`.
    pub(in super::super) fn sweep(
        &self,
        after: Option<u32>,
        last: u32,
        mut damaged: impl FnMut(&CopyRecord),
    ) -> Result<Option<Swept>, StoreError> {
        if self.index.is_lost() {
            return Err(StoreError::Unready);
        }
        let is_next = |segment: &u32| after.is_none_or(|after| *segment > after) && *segment <= last;
        // Also those that somebody has taken away.
        let known = self.segments.numbers()?.into_iter().chain(self.index.segments());
        let Some(segment) = known.filter(is_next).min() else { return Ok(None) };
        // What is written or settled from now on is not looked at: a part of it may have been read too early.
        let (through, live) = self.index.reach(segment);
        let (mut swept, mut seen) = (Swept { segment, copies: 0, bytes: 0, damaged: 0 }, BTreeSet::new());
        let mut lost = |copy: &CopyRecord| {
            damaged(copy);
            1
        };
        self.segments.each(segment, 0, true, |place, head, bytes| -> Result<(), StoreError> {
            if place < through && self.is_at(place, &head)? {
                swept.copies += 1;
                seen.insert(place.offset);
                if crc32c::crc32c(bytes) == head.crc {
                    swept.bytes += head.copy.size;
                } else {
                    swept.damaged += lost(&head.copy);
                }
            }
            Ok(())
        })?;
        if swept.copies < live.copies {
            // Heads that cannot be read, or the whole file: the index knows whose they are.
            for row in self.index.rows_in(&self.segments, segment)? {
                let is_missing = row.place < through && !seen.contains(&row.place.offset);
                if is_missing && self.is_at(row.place, &row.head)? {
                    swept.copies += 1;
                    swept.damaged += lost(&row.head.copy);
                }
            }
        }
        Ok(Some(swept))
    }
}
