//! Compares segment files with the index, so that no segment is unlinked while it may hold a copy.
//!
//! A count of zero copies is not enough for that. A segment may have been missing, unreadable or half restored when the
//! index was built, and then holds records that were never counted. So the index also stores how much of each segment
//! it has seen ([`SegmentCoverage`]), and the rest of the file is read once the segment is finished, whenever the file
//! changes, and before it is unlinked. Records found there are added to the index. A segment with bytes that cannot be
//! read or explained is *retained*: it is reported, read again at every start and inventory, and unlinked only on
//! request ([`release_segment`]).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use parking_lot::MutexGuard;

use super::super::recovery::files_of;
use super::super::{BlobStoreError, CopyRecord, disk};
use super::PackStore;
use super::index::{PackIndexRow, SegmentCoverage, SegmentUsage, records_per_write};
use super::record::{PackRecordKind, SegmentPosition};
use super::segments::{SegmentFileState, parse_number, parse_salt, step_bytes};
use crate::hooks::{FileReliedOn, FileServerBug, FileServerRarePath, SegmentUnlinked, tuned_count};
use ringmaster_platform::fs;
use ringmaster_types::simulation::observe;
use ringmaster_types::{BlobId, CopyId};

/// `packs/release-00000007` asks the file server to release that segment.
const RELEASE_REQUEST_PREFIX: &str = "release-";

/// Segments read by one call, so that other work gets the disk in between.
fn segments_per_call() -> usize {
    tuned_count("segments examined per call", 8, 1..=8)
}

/// The results of this process's segment examinations.
#[derive(Debug, Default)]
pub(super) struct SegmentFindings {
    /// The retained segments, each with the state of its file when it was read.
    retained: BTreeMap<u32, Option<SegmentFileState>>,
    /// Segments to be examined again.
    due: BTreeSet<u32>,
    /// Segments with live copies whose file is missing or too short, with the length that is left.
    short: BTreeMap<u32, u64>,
    /// Released segments that still have live copies.
    releasing: BTreeSet<u32>,
    /// Whether no segment waits for its first examination. Until then, `retained` is incomplete.
    is_complete: bool,
}

impl PackStore {
    fn findings(&self) -> MutexGuard<'_, SegmentFindings> {
        self.findings.lock()
    }

    /// The number of segments that are retained, or that have live copies and are missing or too short.
    pub(in super::super) fn damaged_segments(&self) -> u64 {
        let findings = self.findings();
        findings.retained.keys().chain(findings.short.keys()).collect::<BTreeSet<_>>().len() as u64
    }

    /// Whether the operator has released the segment, so that its live copies have to be moved now.
    pub(super) fn is_released(&self, segment: u32) -> bool {
        self.findings().releasing.contains(&segment)
    }

    /// Whether the segment's live copies have to be moved even if that frees little space.
    pub(super) fn must_be_emptied(&self, segment: u32) -> bool {
        self.index.recovery_end(segment).is_some()
    }

    pub(super) fn is_retained(&self, segment: u32) -> bool {
        self.findings().retained.contains_key(&segment)
    }

    /// Whether a record that the index has not applied, such as a deletion, may follow the blob's copy. It would win
    /// once it is read.
    pub(in super::super) fn may_be_overruled(&self, blob_id: BlobId) -> Result<bool, BlobStoreError> {
        let Some(row) = self.index.get(&self.segments, blob_id)? else { return Ok(false) };
        let segment = row.place.segment;
        let (is_recovered, findings) = (self.must_be_emptied(segment), self.findings());
        if is_recovered || findings.retained.range(segment..).next().is_some() {
            return Ok(true);
        }
        if findings.is_complete && findings.due.is_empty() {
            return Ok(false);
        }
        drop(findings);
        Ok(self.newest_unread(&self.segments.numbers()?, true) >= Some(segment))
    }

    /// The newest segment that may hold records which the index lacks. Retained segments are considered only if
    /// `with_retained` is set.
    pub(super) fn newest_unread(&self, numbers: &[u32], with_retained: bool) -> Option<u32> {
        numbers
            .iter()
            .copied()
            .rfind(|segment| if self.is_retained(*segment) { with_retained } else { self.is_due(*segment) })
    }

    /// Checks that every segment with live copies exists and is long enough. It reads no file.
    pub(in super::super) fn check_segments(&self) -> Result<(), BlobStoreError> {
        let (mut short, mut changed) = (BTreeMap::new(), Vec::new());
        for (segment, live) in self.index.rows() {
            let state = self.segments.state(segment)?;
            let length = state.map_or(0, |state| state.length);
            // Compaction may have emptied and unlinked it meanwhile.
            if length < live.coverage.map_or(live.length, |known| known.end) && self.index.live(segment).copies > 0 {
                FileServerRarePath::SegmentCutOff.reached();
                self.stop_writing_to(segment);
                short.insert(segment, length);
            }
            if live.coverage.zip(state).is_some_and(|(known, state)| known.stamp != state.stamp) {
                changed.push(segment);
            }
        }
        let mut findings = self.findings();
        for (segment, length) in short.iter().filter(|(segment, _)| !findings.short.contains_key(segment)) {
            tracing::error!(
                file = %self.segments.path(*segment).display(),
                length,
                "a pack segment is missing or too short: its copies are repaired from other file servers"
            );
        }
        changed.extend(findings.retained.keys());
        findings.due.extend(changed);
        findings.short = short;
        Ok(())
    }

    /// Whether the record is in a part of its segment that the last check found missing, and that has not come back.
    pub(super) fn is_cut_off(&self, row: &PackIndexRow) -> bool {
        let (segment, end) = (row.place.segment, u64::from(row.place.offset) + row.head.length());
        let was_cut_off = self.findings().short.get(&segment).is_some_and(|length| *length < end);
        was_cut_off && !matches!(self.segments.state(segment), Ok(Some(state)) if state.length >= end)
    }

    /// Examines a few of the segments of which the index knows nothing, so that a segment that was put back is served
    /// at once.
    pub(super) fn examine_unknown(&self, numbers: &[u32]) {
        if FileServerBug::NoSegmentExamination.is_injected() {
            return;
        }
        for segment in numbers.iter().filter(|segment| self.index.row_of(**segment).is_none()).take(segments_per_call())
        {
            self.examine(*segment);
        }
    }

    /// Examines all segments that need it.
    pub(super) fn examine_due(&self, numbers: &[u32]) {
        for segment in numbers.iter().filter(|segment| self.is_due(**segment)) {
            self.examine(*segment);
        }
    }

    /// Unlinks the segments whose copies were all deleted or moved. Returns whether there were any.
    pub(super) fn remove_empty(&self, numbers: &[u32]) -> Result<bool, BlobStoreError> {
        let is_empty = |segment: &u32| {
            if FileServerBug::UnlinkUncountedSegment.is_injected() {
                return *segment < self.index.through() && self.index.live(*segment).copies == 0;
            }
            self.has_only_dead_records(*segment)
                && !self.is_retained(*segment)
                && self.examine(*segment)
                && self.has_only_dead_records(*segment)
        };
        let empty: Vec<u32> = numbers.iter().copied().filter(is_empty).collect();
        self.unlink(&empty)?;
        Ok(!empty.is_empty())
    }

    /// Examines a few of the segments that need it, and carries out releases. Returns whether more work may be left.
    pub(super) fn examine_segments(
        &self,
        numbers: &[u32],
        damaged: &mut impl FnMut(&CopyRecord),
    ) -> Result<bool, BlobStoreError> {
        self.inherit(numbers.last().copied().unwrap_or(0));
        self.findings().retained.retain(|segment, _| numbers.binary_search(segment).is_ok());
        self.findings().due.retain(|segment| numbers.binary_search(segment).is_ok());
        let due: Vec<u32> =
            numbers.iter().copied().filter(|segment| self.is_due(*segment)).take(segments_per_call()).collect();
        self.findings().is_complete |= due.is_empty();
        for &segment in &due {
            self.examine(segment);
            // The file may have been replaced by an older version, which has the right length but lacks the last
            // record. A scrub then reports the missing copies.
            let live = self.index.live(segment);
            if let Some(known) = live.coverage.filter(|_| live.copies > 0)
                && !self.segments.has_record_at(SegmentPosition { segment, offset: known.last as u32 })
            {
                self.scrub_segment(segment.checked_sub(1), segment, &mut *damaged)?;
            }
        }
        if due.is_empty() { self.release_requested() } else { Ok(true) }
    }

    /// Whether the index has seen records of this finished segment, and none of them is live any more.
    fn has_only_dead_records(&self, segment: u32) -> bool {
        let was_used = |live: &SegmentUsage| live.coverage.is_none_or(|known| known.length > 0);
        segment < self.index.through()
            && self.index.row_of(segment).is_some_and(|live| live.copies == 0 && was_used(&live))
    }

    fn is_due(&self, segment: u32) -> bool {
        if FileServerBug::NoSegmentExamination.is_injected() {
            return false;
        }
        if segment >= self.index.through() && segment > self.inherited() {
            // The segment may still be written to.
            return false;
        }
        let findings = self.findings();
        let (is_listed, retained) = (findings.due.contains(&segment), findings.retained.get(&segment).copied());
        drop(findings);
        // A file without any record may be one that is just being restored.
        let has_changed =
            |known: SegmentCoverage| matches!(self.segments.state(segment), Ok(Some(now)) if now.stamp != known.stamp);
        let is_unexamined = |live: SegmentUsage| {
            live.coverage.is_some_and(|known| known.stamp == 0 || (known.length == 0 && has_changed(known)))
        };
        is_listed
            || match retained {
                Some(state) => state != self.segments.state(segment).unwrap_or_default(),
                None => self.index.row_of(segment).is_none_or(is_unexamined),
            }
    }

    /// Adds unknown records to the index. Returns whether the whole file is accounted for; otherwise the segment is
    /// retained.
    fn examine(&self, segment: u32) -> bool {
        let state = self.segments.state(segment).unwrap_or_default();
        let problem = match state.map(|state| self.read_unknown_part(segment, state)) {
            Some(Ok(problem)) => problem.map(str::to_owned),
            Some(Err(error)) => Some(error.to_string()),
            None => Some("it cannot be opened".to_owned()),
        };
        let (file, mut findings) = (self.segments.path(segment), self.findings());
        findings.due.remove(&segment);
        let Some(problem) = problem else {
            if findings.retained.remove(&segment).is_some() {
                tracing::info!(file = %file.display(), "a retained pack segment is readable again");
            }
            return true;
        };
        if findings.retained.insert(segment, state).is_none() {
            FileServerRarePath::SegmentRetained.reached();
            tracing::error!(
                file = %file.display(),
                problem,
                "a pack segment may hold copies that cannot be read, and is retained: check the disk. If the cluster \
                 reports no lost files, `ringmaster release-segment FILE --yes` frees its space"
            );
        }
        false
    }

    /// Returns why the segment has to be retained, if it has to be.
    fn read_unknown_part(&self, segment: u32, state: SegmentFileState) -> Result<Option<&'static str>, BlobStoreError> {
        // Index rows from an earlier release do not say how much of the segment was seen, so their stored count of
        // copies is trusted.
        let Some(known) = self.index.live(segment).coverage else { return Ok(None) };
        let mut found = if known.has_gaps() { SegmentCoverage::default() } else { known };
        let (mut records, mut has_bad_record) = (Vec::new(), false);
        let scan =
            self.segments.scan_records::<BlobStoreError>(segment, found.end as u32, false, |place, head, bytes| {
                if crc32c::crc32c(bytes) == head.crc {
                    found.add(place, &head);
                    records.push((place, head));
                } else {
                    has_bad_record = true;
                }
                Ok(())
            })?;
        // Adding known records again would bring deleted copies back each time.
        let has_new_records = found.length > known.length;
        if has_new_records {
            // The index assumes that its records are durable, and a file that was just restored may not be.
            let file = self.segments.open_segment(segment)?.ok_or(BlobStoreError::Missing)?;
            self.segments.sync(&file, segment)?;
            observe(|| FileReliedOn(self.segments.path(segment)));
            // A later segment may record the deletion of a copy that is recovered here. The directory may start using
            // that copy, but a rebuild of the index would apply the deletion. Mark the segment, so that compaction
            // writes its copies again after that record.
            self.index.begin_recovery(&self.segments, segment)?;
            records
                .chunks(records_per_write())
                .try_for_each(|records| self.index.apply_records(&self.segments, records))?;
            FileServerRarePath::RecordsRecovered.reached();
            let file = self.segments.path(segment);
            tracing::warn!(file = %file.display(), records = records.len(), "records of a pack segment were recovered");
        }
        let coverage = if has_new_records { found } else { known };
        let is_accepted = known.stamp == state.stamp && !has_new_records;
        let is_damaged = has_bad_record || scan.has_stray_bytes || coverage.has_gaps();
        // Segments are zero-filled in steps, so a crash before the first record can leave up to one step of zeros. A
        // longer file without records is suspicious.
        let is_blank = coverage.length == 0 && state.length > step_bytes();
        let problem = if scan.has_read_errors {
            Some("the disk reports read errors")
        } else if self.index.recovery_end(segment).is_some_and(|end| coverage.end < end) {
            Some("it has fewer records than before it went missing")
        } else {
            ((is_damaged || is_blank) && !is_accepted).then_some("part of it holds no valid record")
        };
        let coverage =
            SegmentCoverage { stamp: if problem.is_none() { state.stamp } else { coverage.stamp }, ..coverage };
        // Unlinking an empty segment has to work on a full disk, so nothing is written for it.
        let is_unlinked_next = problem.is_none() && self.has_only_dead_records(segment);
        if has_new_records || (coverage != known && !is_unlinked_next) {
            self.index.set_coverage(segment, coverage);
        }
        Ok(problem)
    }

    /// Unlinks the retained segments that the operator has released. Returns whether anything changed.
    fn release_requested(&self) -> Result<bool, BlobStoreError> {
        let mut is_changed = false;
        for request in files_of(self.segments.packs())? {
            let name = request.file_name();
            let Some(segment) = name.to_str().and_then(|name| parse_number(name.strip_prefix(RELEASE_REQUEST_PREFIX)?))
            else {
                continue;
            };
            let file = self.segments.path(segment);
            let is_retained = self.is_retained(segment);
            if is_retained && self.index.live(segment).copies > 0 {
                // Compaction moves the readable copies, and the directory replaces the others.
                is_changed |= self.findings().releasing.insert(segment);
                continue;
            }
            // Remove the request first, so that it can never apply to a file that is restored later.
            disk::remove(&request.path())?;
            self.findings().releasing.remove(&segment);
            if is_retained && !self.examine(segment) && self.index.live(segment).copies == 0 {
                self.unlink(&[segment])?;
                tracing::warn!(file = %file.display(), "a retained pack segment was released and deleted");
                is_changed = true;
            } else {
                tracing::warn!(file = %file.display(), "a pack segment was not released, because it is not retained");
            }
        }
        Ok(is_changed)
    }

    fn unlink(&self, segments: &[u32]) -> Result<(), BlobStoreError> {
        if !segments.is_empty() {
            self.index.sync(&self.segments)?;
        }
        for segment in segments {
            observe(|| SegmentUnlinked { segment: *segment, copies: self.copies_only_in(*segment) });
            self.segments.remove(*segment)?;
            FileServerRarePath::SegmentUnlinked.reached();
            self.index.forget(&self.segments, *segment)?;
            self.stuck().remove(segment);
            self.findings().retained.remove(segment);
        }
        Ok(())
    }

    /// The readable copies in a segment that the index does not know in another one.
    fn copies_only_in(&self, segment: u32) -> Vec<(BlobId, CopyId)> {
        let mut copies = Vec::new();
        // An error only shortens the list.
        _ = self.segments.scan_records::<BlobStoreError>(segment, 0, false, |_, head, bytes| {
            let CopyRecord { blob_id, copy_id, .. } = head.copy;
            let is_elsewhere = |row: PackIndexRow| row.place.segment != segment && row.head.copy.copy_id == copy_id;
            if head.kind != PackRecordKind::Deleted
                && crc32c::crc32c(bytes) == head.crc
                && !self.index.get(&self.segments, blob_id)?.is_some_and(is_elsewhere)
            {
                copies.push((blob_id, copy_id));
            }
            Ok(())
        });
        copies
    }
}

/// Asks the file server that owns the pack segment `file` to delete it although parts of it cannot be read.
///
/// The server need not be stopped. It first moves the readable copies elsewhere, and ignores the request if the segment
/// is not retained. Unless `is_confirmed`, this only checks `file`.
///
/// # Errors
/// When `file` is not a pack segment, or the request cannot be written.
pub fn release_segment(file: &Path, is_confirmed: bool) -> anyhow::Result<()> {
    let request = request_for(file)?;
    if is_confirmed {
        let written = fs::private().create(true).truncate(true).open(&request);
        written
            .and_then(|_| fs::sync_folder(fs::folder_of(&request)))
            .with_context(|| format!("cannot write {}", request.display()))?;
    }
    Ok(())
}

fn request_for(file: &Path) -> anyhow::Result<PathBuf> {
    let file = std::path::absolute(file).with_context(|| format!("cannot find {}", file.display()))?;
    let name = |level: usize| file.ancestors().nth(level).and_then(|path| path.file_name()?.to_str()).unwrap_or("");
    ensure!(
        parse_number(name(0)).is_some() && parse_salt(name(1)).is_some() && name(2) == "packs",
        "{} is not a pack segment: name the file that the file server's log reports, such as DATA_DIR/packs/ID/0000002a",
        file.display()
    );
    // Ignore I/O errors, because this command exists for files that the disk cannot read.
    ensure!(!matches!(fs::try_exists(&file), Ok(false)), "{} does not exist", file.display());
    Ok(fs::folder_of(fs::folder_of(&file)).join(format!("{RELEASE_REQUEST_PREFIX}{}", name(0))))
}
