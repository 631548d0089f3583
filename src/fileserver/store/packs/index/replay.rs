//! Opens the index and adds the records that it does not know yet.

use std::collections::BTreeSet;

use super::database::{Access, Database};
use super::rows::{Coverage, Levels, Live, forget_rows, put_segment, write};
use super::{Failure, Head, Index, Place, Segments, StoreError, open_database, records_per_write, soon_read};
use crate::hooks::{Bug, LossReported, RarePath};
use ringmaster_types::simulation::observe;

impl Index {
    /// Fails with [`BlobStoreError::Unready`] if more than `max_segments` would have to be read.
    pub(super) fn opened(&self, segments: &Segments, most: usize) -> Result<(Box<dyn Database>, Levels), Failure> {
        let db = open_database(&self.dir, Access::Writable)?;
        let numbers = segments.numbers()?;
        let mut levels = Levels::read(&*db)?;
        let is_gone = |(segment, live): &(&u32, &Live)| live.copies > 0 && numbers.binary_search(segment).is_err();
        let gone: BTreeSet<u32> = levels.live.iter().filter(is_gone).map(|(segment, _)| *segment).collect();
        if !gone.is_empty() {
            let copies = forget_rows(&*db, &levels, &gone)?;
            RarePath::SegmentMissingAtStart.reached();
            observe(|| LossReported::Segment);
            tracing::error!(
                segments = gone.len(),
                first = ?gone.first().map(|segment| segments.path(*segment)),
                copies,
                "pack segments are missing: their copies are repaired from other file servers, and are used again if \
                 the files are restored"
            );
            levels = Levels::read(&*db)?;
        }
        let through = levels.through;
        let unknown: Vec<u32> = numbers.into_iter().filter(|segment| *segment >= through.segment).collect();
        if unknown.len() > most {
            return Err(StoreError::Unready.into());
        }
        for &segment in &unknown {
            if most > soon_read() && self.is_closed() {
                return Err(self.closed().into());
            }
            let offset = if segment == through.segment { through.offset } else { 0 };
            // A crash can tear only the records that were written last: those of the newest segment that follow everything a
            // surviving index knows. Anywhere else, bytes that form no record may be a damaged copy.
            let is_continued = |known: Coverage| !known.has_gaps() && known.end == u64::from(offset);
            let may_be_torn = through != Place::default()
                && unknown.last() == Some(&segment)
                && levels.of(segment).coverage.is_some_and(is_continued);
            replay(&*db, &mut levels, segments, Place { segment, offset }, may_be_torn)?;
        }
        Ok((db, levels))
    }
}

/// Adds the valid records of one segment, starting at `from`. Unreadable parts are left to
/// `PackStore::examine_segments`.
fn replay(
    db: &dyn Database,
    levels: &mut Levels,
    segments: &Segments,
    from: Place,
    may_be_torn: bool,
) -> Result<(), Failure> {
    let segment = from.segment;
    let Some(file) = segments.open_sound(segment)? else { return Ok(()) };
    // A killed process may have written records without syncing them, and the index takes its records for durable. Pages
    // that a failed sync could not write stay in the page cache, so the cache is dropped as well.
    if !Bug::NoReplaySync.is_injected() {
        segments.sync(&file, segment)?;
    }
    file.forget_cached(0, 0);
    let take_in = |levels: &mut Levels, records: Vec<(Place, Head)>| -> Result<(), Failure> {
        RarePath::RecordsReplayed.reached();
        // This process may still be writing to the segment.
        if !Bug::NoReplaySync.is_injected() {
            segments.sync(&file, segment)?;
        }
        let changed = write(db, levels.through, |segment| levels.of(segment), &records)?;
        levels.change(changed);
        Ok(())
    };
    let (mut records, mut has_bad_record) = (Vec::new(), false);
    let scan = segments.each(segment, from.offset, false, |place, head, bytes| {
        if crc32c::crc32c(bytes) == head.crc {
            records.push((place, head));
        } else {
            has_bad_record = true;
        }
        if records.len() == records_per_write() { take_in(levels, std::mem::take(&mut records)) } else { Ok(()) }
    })?;
    if !records.is_empty() {
        take_in(levels, records)?;
    }
    let live = levels.of(segment);
    if let Some(coverage) = live.coverage
        && may_be_torn
        && !scan.has_read_errors
        && (has_bad_record || scan.has_stray_bytes || coverage.has_gaps())
        && let Some(state) = segments.state(segment)?
    {
        let live = Live { coverage: Some(Coverage { stamp: state.stamp, ..coverage }), ..live };
        put_segment(db, segment, live)?;
        levels.live.insert(segment, live);
    }
    Ok(())
}
