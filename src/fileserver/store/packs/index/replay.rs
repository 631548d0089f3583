//! Opens the index and adds the records that it does not know yet.

use std::collections::BTreeSet;

use super::database::{PackIndexAccess, PackIndexDb};
use super::rows::{PackIndexSummary, SegmentCoverage, SegmentUsage, forget_rows, put_segment, write};
use super::{
    BlobStoreError, PackIndex, PackIndexOpenError, PackRecordHeader, SegmentFiles, SegmentPosition,
    max_inline_replay_segments, open_database, records_per_write,
};
use crate::hooks::{FileServerBug, FileServerRarePath, LossReported};
use ringmaster_types::simulation::observe;

impl PackIndex {
    /// Fails with [`BlobStoreError::Unready`] if more than `max_segments` would have to be read.
    pub(super) fn open_and_replay(
        &self,
        segments: &SegmentFiles,
        max_segments: usize,
    ) -> Result<(Box<dyn PackIndexDb>, PackIndexSummary), PackIndexOpenError> {
        let db = open_database(&self.dir, PackIndexAccess::Writable)?;
        let numbers = segments.numbers()?;
        let mut summary = PackIndexSummary::read(&*db)?;
        let is_gone =
            |(segment, live): &(&u32, &SegmentUsage)| live.copies > 0 && numbers.binary_search(segment).is_err();
        let gone: BTreeSet<u32> = summary.live.iter().filter(is_gone).map(|(segment, _)| *segment).collect();
        if !gone.is_empty() {
            let copies = forget_rows(&*db, &summary, &gone)?;
            FileServerRarePath::SegmentMissingAtStart.reached();
            observe(|| LossReported::Segment);
            tracing::error!(
                segments = gone.len(),
                first = ?gone.first().map(|segment| segments.path(*segment)),
                copies,
                "pack segments are missing: their copies are repaired from other file servers, and are used again if \
                 the files are restored"
            );
            summary = PackIndexSummary::read(&*db)?;
        }
        let through = summary.through;
        let unknown: Vec<u32> = numbers.into_iter().filter(|segment| *segment >= through.segment).collect();
        if unknown.len() > max_segments {
            return Err(BlobStoreError::Unready.into());
        }
        for &segment in &unknown {
            if max_segments > max_inline_replay_segments() && self.is_closed() {
                return Err(self.closed().into());
            }
            let offset = if segment == through.segment { through.offset } else { 0 };
            // A crash can tear only the records that were written last: those of the newest segment that follow
            // everything a surviving index knows. Anywhere else, bytes that form no record may be a damaged copy.
            let is_continued = |known: SegmentCoverage| !known.has_gaps() && known.end == u64::from(offset);
            let may_be_torn = through != SegmentPosition::default()
                && unknown.last() == Some(&segment)
                && summary.usage_of(segment).coverage.is_some_and(is_continued);
            replay(&*db, &mut summary, segments, SegmentPosition { segment, offset }, may_be_torn)?;
        }
        Ok((db, summary))
    }
}

/// Adds the valid records of one segment, starting at `from`. Unreadable parts are left to
/// `PackStore::examine_segments`.
fn replay(
    db: &dyn PackIndexDb,
    summary: &mut PackIndexSummary,
    segments: &SegmentFiles,
    from: SegmentPosition,
    may_be_torn: bool,
) -> Result<(), PackIndexOpenError> {
    let segment = from.segment;
    let Some(file) = segments.open_if_readable(segment)? else { return Ok(()) };
    // A killed process may have written records without syncing them, and the index takes its records for durable.
    // Pages that a failed sync could not write stay in the page cache, so the cache is dropped as well.
    if !FileServerBug::NoReplaySync.is_injected() {
        segments.sync(&file, segment)?;
    }
    file.forget_cached(0, 0);
    let apply = |summary: &mut PackIndexSummary,
                 records: Vec<(SegmentPosition, PackRecordHeader)>|
     -> Result<(), PackIndexOpenError> {
        FileServerRarePath::RecordsReplayed.reached();
        // Sync again before each batch, because this process may have appended to the segment since the first sync.
        if !FileServerBug::NoReplaySync.is_injected() {
            segments.sync(&file, segment)?;
        }
        let changed = write(db, summary.through, |segment| summary.usage_of(segment), &records)?;
        summary.merge(changed);
        Ok(())
    };
    let (mut records, mut has_bad_record) = (Vec::new(), false);
    let scan = segments.scan_records(segment, from.offset, false, |place, head, bytes| {
        if crc32c::crc32c(bytes) == head.crc {
            records.push((place, head));
        } else {
            has_bad_record = true;
        }
        if records.len() == records_per_write() { apply(summary, std::mem::take(&mut records)) } else { Ok(()) }
    })?;
    if !records.is_empty() {
        apply(summary, records)?;
    }
    let live = summary.usage_of(segment);
    if let Some(coverage) = live.coverage
        && may_be_torn
        && !scan.has_read_errors
        && (has_bad_record || scan.has_stray_bytes || coverage.has_gaps())
        && let Some(state) = segments.state(segment)?
    {
        let live = SegmentUsage { coverage: Some(SegmentCoverage { stamp: state.stamp, ..coverage }), ..live };
        put_segment(db, segment, live)?;
        summary.live.insert(segment, live);
    }
    Ok(())
}
