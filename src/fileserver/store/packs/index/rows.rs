//! The rows of the index, and how they follow from the records of the segments.
//!
//! ```text
//! blob_id 16                    position 8 | record header without its checksum 88
//! 16 times ff | 0               the position up to which all records are indexed
//! 16 times ff | 1 | segment 4   the segment's live data: copies 8 | their bytes 8 | bytes of their records 8,
//!                               the row's format 1, then its `SegmentCoverage`: length 8 | last 8 | end 8 | stamp 8
//! 16 times ff | 2 and 3         see `files`
//! 16 times ff | 4 | segment 4   a segment in recovery: the row's format 1 | the offset that its records once reached 8
//! ```
//!
//! A segment's row has its own format number, because an index holds rows of two releases after an upgrade was rolled
//! back. Format 1 is the three counts alone. Every later format starts with them, followed by its number. A release
//! uses only the counts of a format that it does not know.

use std::collections::{BTreeMap, BTreeSet};

use super::super::record::{HEADER_FIELD_BYTES, PackRecordHeader, PackRecordKind, SegmentPosition};
use super::database::{PackIndexBatch, PackIndexDb, PackIndexDbError, ScanCaching};
use super::records_per_write;
use ringmaster_types::BlobId;

/// Sorts after all blob ids, because it is longer.
pub(super) const INDEXED_THROUGH_KEY: [u8; 17] = marker(0);
const SEGMENTS: [u8; 17] = marker(1);
const RECOVERIES: [u8; 17] = marker(4);
const RECOVERY_FORMAT: u8 = 1;
/// The format of a segment's row that has a [`SegmentCoverage`].
const WITH_COVERAGE: u8 = 2;

pub(super) const fn marker(number: u8) -> [u8; 17] {
    let mut key = [0xff; 17];
    key[16] = number;
    key
}

/// The location and header of a live record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct PackIndexRow {
    pub(in super::super) place: SegmentPosition,
    pub(in super::super) head: PackRecordHeader,
}

/// The live copies of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct SegmentUsage {
    pub(in super::super) copies: u64,
    /// The total size of the copies' data.
    pub(in super::super) bytes: u64,
    /// The total length of the records, including headers.
    pub(in super::super) length: u64,
    /// `None` in a row of another format.
    pub(in super::super) coverage: Option<SegmentCoverage>,
}

/// The part of a segment that the index has seen, live or not. Records follow each other without gaps from offset 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in super::super) struct SegmentCoverage {
    /// The total length of the records.
    pub(in super::super) length: u64,
    /// The offset of the last record.
    pub(in super::super) last: u64,
    /// The offset at which the last record ends.
    pub(in super::super) end: u64,
    /// The file's stamp, which is derived from its modification time and length, when an examination found no further
    /// copies in it. It is 0 until then.
    pub(in super::super) stamp: u64,
}

impl SegmentCoverage {
    /// Records before `end` are ignored, because a replay may bring them a second time.
    pub(in super::super) fn add(&mut self, place: SegmentPosition, head: &PackRecordHeader) {
        let offset = u64::from(place.offset);
        if offset >= self.end {
            *self = Self { length: self.length + head.length(), last: offset, end: offset + head.length(), stamp: 0 };
        }
    }

    pub(in super::super) const fn has_gaps(&self) -> bool {
        self.length != self.end
    }
}

impl Default for SegmentUsage {
    fn default() -> Self {
        Self { copies: 0, bytes: 0, length: 0, coverage: Some(SegmentCoverage::default()) }
    }
}

impl SegmentUsage {
    /// Adds a record to the counts if `is_new`, and otherwise subtracts it. Subtraction stops at zero: such a count was
    /// already wrong, which [`counts_match_rows`] detects before a segment is unlinked.
    const fn count(&mut self, head: &PackRecordHeader, is_new: bool) {
        let (bytes, length) = (head.copy.size, head.length());
        (self.copies, self.bytes, self.length) = if is_new {
            (self.copies + 1, self.bytes + bytes, self.length + length)
        } else {
            (self.copies.saturating_sub(1), self.bytes.saturating_sub(bytes), self.length.saturating_sub(length))
        };
    }

    fn encode(self) -> Vec<u8> {
        let mut row = [self.copies, self.bytes, self.length].map(u64::to_be_bytes).concat();
        if let Some(SegmentCoverage { length, last, end, stamp }) = self.coverage {
            row.push(WITH_COVERAGE);
            row.extend([length, last, end, stamp].into_iter().flat_map(u64::to_be_bytes));
        }
        row
    }

    fn decode(value: &[u8]) -> Option<Self> {
        let (counts, rest) = value.split_at_checked(24)?;
        let [copies, bytes, length] = counts.as_chunks::<8>().0.first_chunk::<3>()?.map(u64::from_be_bytes);
        let numbers = rest.strip_prefix(&[WITH_COVERAGE]).and_then(|rest| rest.as_chunks::<8>().0.first_chunk::<4>());
        let coverage = numbers.map(|numbers| {
            let [length, last, end, stamp] = numbers.map(u64::from_be_bytes);
            SegmentCoverage { length, last, end, stamp }
        });
        Some(Self { copies, bytes, length, coverage })
    }
}

/// The indexed position and per-segment totals, held in memory.
#[derive(Debug, Default)]
pub(super) struct PackIndexSummary {
    pub(super) through: SegmentPosition,
    pub(super) live: BTreeMap<u32, SegmentUsage>,
    /// See [`super::PackIndex::recovery_end`].
    pub(super) recoveries: BTreeMap<u32, u64>,
    /// The bytes and the number of all copies.
    pub(super) totals: (u64, u64),
}

impl PackIndexSummary {
    pub(super) fn usage_of(&self, segment: u32) -> SegmentUsage {
        self.live.get(&segment).copied().unwrap_or_default()
    }

    pub(super) fn read(db: &dyn PackIndexDb) -> Result<Self, PackIndexDbError> {
        let through =
            db.get(&INDEXED_THROUGH_KEY)?.and_then(|value| SegmentPosition::decode(&value)).unwrap_or_default();
        let mut live = BTreeMap::new();
        db.scan(&SEGMENTS, &marker(2), ScanCaching::Fill, &mut |key, value| {
            if let (Some(segment), Some(known)) = (key.last_chunk::<4>(), SegmentUsage::decode(value)) {
                live.insert(u32::from_be_bytes(*segment), known);
            }
            Ok(())
        })?;
        let totals = live.values().fold((0, 0), |(bytes, copies), live| (bytes + live.bytes, copies + live.copies));
        let mut recoveries = BTreeMap::new();
        db.scan(&RECOVERIES, &marker(5), ScanCaching::Fill, &mut |key, value| {
            let end = value.strip_prefix(&[RECOVERY_FORMAT]).and_then(<[u8]>::first_chunk::<8>);
            if let Some(segment) = key.last_chunk::<4>() {
                recoveries.insert(u32::from_be_bytes(*segment), end.map_or(0, |end| u64::from_be_bytes(*end)));
            }
            Ok(())
        })?;
        Ok(Self { through, live, recoveries, totals })
    }

    pub(super) fn merge(&mut self, changed: Self) {
        self.through = self.through.max(changed.through);
        for (segment, live) in changed.live {
            let before = self.live.insert(segment, live).unwrap_or_default();
            self.totals.0 = self.totals.0 + live.bytes - before.bytes;
            self.totals.1 = self.totals.1 + live.copies - before.copies;
        }
    }
}

/// Indexes records, which may be indexed already, and returns the changes to the summary. `through` is the indexed
/// position, and `live` returns a segment's current usage.
pub(super) fn write(
    db: &dyn PackIndexDb,
    through: SegmentPosition,
    live: impl Fn(u32) -> SegmentUsage,
    records: &[(SegmentPosition, PackRecordHeader)],
) -> Result<PackIndexSummary, PackIndexDbError> {
    let mut rows: BTreeMap<BlobId, Option<PackIndexRow>> = BTreeMap::new();
    let mut changed = PackIndexSummary { through, ..PackIndexSummary::default() };
    for (place, head) in records {
        let new_row = PackIndexRow { place: *place, head: *head };
        let end = SegmentPosition { segment: place.segment, offset: place.offset + head.length() as u32 };
        changed.through = changed.through.max(end);
        if let Some(coverage) = &mut changed.live.entry(place.segment).or_insert_with(|| live(place.segment)).coverage {
            coverage.add(*place, head);
        }
        let blob_id = head.copy.blob_id;
        let before = match rows.get(&blob_id) {
            Some(row) => *row,
            None => get(db, blob_id)?,
        };
        if before.is_some_and(|row| row.place > *place) {
            // A segment file that was restored is indexed after newer ones, and its records must not override theirs.
            continue;
        }
        let is_same_copy = before.is_some_and(|row| row.head.copy.copy_id == head.copy.copy_id);
        let after = match head.kind {
            // The last record wins, even over a copy whose deletion record was removed with its segment.
            PackRecordKind::Stored | PackRecordKind::Moved => Some(new_row),
            PackRecordKind::Deleted if is_same_copy => None,
            PackRecordKind::Deleted => continue,
        };
        for (row, is_new) in [(before, false), (after, true)] {
            let Some(PackIndexRow { place, head }) = row else { continue };
            changed.live.entry(place.segment).or_insert_with(|| live(place.segment)).count(&head, is_new);
        }
        rows.insert(blob_id, after);
    }
    let mut batch = PackIndexBatch::with_capacity(rows.len() + changed.live.len() + 1);
    batch.extend(rows.iter().map(|(blob_id, row)| (blob_id.0.to_be_bytes().into(), row.as_ref().map(encode))));
    batch.extend(changed.live.iter().map(|(segment, live)| (segment_key(*segment), Some(live.encode()))));
    batch.push((INDEXED_THROUGH_KEY.into(), Some(changed.through.encode().into())));
    db.write(batch)?;
    Ok(changed)
}

pub(super) fn get(db: &dyn PackIndexDb, blob_id: BlobId) -> Result<Option<PackIndexRow>, PackIndexDbError> {
    Ok(db.get(&blob_id.0.to_be_bytes())?.and_then(|value| decode(&value)))
}

fn encode(row: &PackIndexRow) -> Vec<u8> {
    [&row.place.encode()[..], &row.head.fields()].concat()
}

pub(super) fn decode(value: &[u8]) -> Option<PackIndexRow> {
    let fields: &[u8; HEADER_FIELD_BYTES] = value.get(8..)?.try_into().ok()?;
    Some(PackIndexRow { place: SegmentPosition::decode(value)?, head: PackRecordHeader::from_fields(fields)? })
}

pub(super) fn segment_key(segment: u32) -> Vec<u8> {
    [&SEGMENTS[..], &segment.to_be_bytes()].concat()
}

pub(super) fn recovery_key(segment: u32) -> Vec<u8> {
    [&RECOVERIES[..], &segment.to_be_bytes()].concat()
}

pub(super) fn put_recovery(db: &dyn PackIndexDb, segment: u32, end: u64) -> Result<(), PackIndexDbError> {
    db.write(vec![(recovery_key(segment), Some([&[RECOVERY_FORMAT][..], &end.to_be_bytes()].concat()))])
}

/// Whether the stored counts of all segments are those of the rows. It reads the whole index, as of one moment.
pub(super) fn counts_match_rows(db: &dyn PackIndexDb) -> Result<bool, PackIndexDbError> {
    let (mut counted, mut stored, mut is_malformed) = (BTreeMap::<u32, SegmentUsage>::new(), BTreeMap::new(), false);
    db.scan(&[], &marker(2), ScanCaching::Bypass, &mut |key, value| {
        if key.len() == size_of::<BlobId>() {
            match decode(value) {
                Some(row) => counted.entry(row.place.segment).or_default().count(&row.head, true),
                None => is_malformed = true,
            }
        } else if key.starts_with(&SEGMENTS)
            && let (Some(segment), Some(live)) = (key.last_chunk::<4>(), SegmentUsage::decode(value))
            && live.copies > 0
        {
            stored.insert(
                u32::from_be_bytes(*segment),
                SegmentUsage { coverage: SegmentUsage::default().coverage, ..live },
            );
        }
        Ok(())
    })?;
    Ok(!is_malformed && counted == stored)
}

pub(super) fn put_segment(db: &dyn PackIndexDb, segment: u32, live: SegmentUsage) -> Result<(), PackIndexDbError> {
    db.write(vec![(segment_key(segment), Some(live.encode()))])
}

/// Forgets missing segments and their copies, so that the directory repairs them. Returns the number of copies.
///
/// Each batch leaves the counts right and the coverage empty, so a segment that is put back is read again from its
/// start, even if this was interrupted.
pub(super) fn forget_rows(
    db: &dyn PackIndexDb,
    summary: &PackIndexSummary,
    gone: &BTreeSet<u32>,
) -> Result<u64, PackIndexDbError> {
    for segment in gone {
        let end = summary.usage_of(*segment).coverage.map(|known| known.end);
        put_recovery(db, *segment, end.max(summary.recoveries.get(segment).copied()).unwrap_or(0))?;
    }
    let unseen = |segment: &u32| {
        (*segment, SegmentUsage { coverage: Some(SegmentCoverage::default()), ..summary.usage_of(*segment) })
    };
    let mut left: BTreeMap<u32, SegmentUsage> = gone.iter().map(unseen).collect();
    let (mut batch, mut copies) = (PackIndexBatch::new(), 0);
    db.scan(&[], &INDEXED_THROUGH_KEY, ScanCaching::Fill, &mut |key, value| {
        if let Some(row) = decode(value)
            && let Some(live) = left.get_mut(&row.place.segment)
        {
            live.count(&row.head, false);
            batch.extend([(key.into(), None), (segment_key(row.place.segment), Some(live.encode()))]);
            copies += 1;
        }
        if batch.len() >= records_per_write() { db.write(std::mem::take(&mut batch)) } else { Ok(()) }
    })?;
    batch.extend(gone.iter().map(|segment| (segment_key(*segment), None)));
    db.write(batch)?;
    Ok(copies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_row_names_its_format_and_every_format_starts_with_the_counts() {
        let coverage = Some(SegmentCoverage { length: 4, last: 5, end: 6, stamp: 7 });
        let live = SegmentUsage { copies: 1, bytes: 2, length: 3, coverage };
        let counts_only = SegmentUsage { coverage: None, ..live };
        let first = [1, 2, 3].map(u64::to_be_bytes).concat();
        let with_format = |format: u8| [&first[..], &[format], &[4, 5, 6, 7].map(u64::to_be_bytes).concat()].concat();
        assert_eq!((counts_only.encode(), live.encode()), (first.clone(), with_format(2)));
        assert_eq!(SegmentUsage::decode(&first), Some(counts_only));
        assert_eq!(SegmentUsage::decode(&with_format(2)), Some(live));
        assert_eq!(SegmentUsage::decode(&with_format(3)), Some(counts_only));
        assert_eq!(SegmentUsage::decode(&first[..23]), None);
    }
}
