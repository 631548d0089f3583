//! The rows of the index, and how they follow from the records of the segments.
//!
//! ```text
//! blob_id 16                    place 8 | head of the record, without its checksum 88
//! 16 times ff | 0               the place up to which it knows all records
//! 16 times ff | 1 | segment 4   what of the segment is of use: copies 8 | their bytes 8 | bytes of their records 8
//! 16 times ff | 2 and 3         see `files`
//! ```

use std::collections::{BTreeMap, BTreeSet};

use rocksdb::{DB, Direction, IteratorMode, WriteBatch};

use super::super::record::{FIELDS, Head, Kind, Place};
use super::AT_ONCE;
use ringmaster_types::BlobId;

/// Behind all ids, as a longer key.
const THROUGH: [u8; 17] = marker(0);
const SEGMENTS: [u8; 17] = marker(1);

pub(super) const fn marker(number: u8) -> [u8; 17] {
    let mut key = [0xff; 17];
    key[16] = number;
    key
}

/// A record that is of use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct Row {
    pub(in super::super) place: Place,
    pub(in super::super) head: Head,
}

/// What of a segment is of use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in super::super) struct Live {
    pub(in super::super) copies: u64,
    /// Of the copies alone.
    pub(in super::super) bytes: u64,
    /// Of their records.
    pub(in super::super) length: u64,
}

impl Live {
    const fn count(&mut self, head: &Head, is_new: bool) {
        let (copies, bytes, length) = (1, head.copy.size, head.length());
        if is_new {
            *self = Self { copies: self.copies + copies, bytes: self.bytes + bytes, length: self.length + length };
        } else {
            *self = Self { copies: self.copies - copies, bytes: self.bytes - bytes, length: self.length - length };
        }
    }

    fn encode(self) -> Vec<u8> {
        [self.copies, self.bytes, self.length].map(u64::to_be_bytes).concat()
    }

    fn decode(value: &[u8]) -> Option<Self> {
        let (numbers, _) = value.as_chunks::<8>();
        let [copies, bytes, length] = numbers.first_chunk::<3>()?.map(u64::from_be_bytes);
        Some(Self { copies, bytes, length })
    }
}

/// What is known without a look at the rows.
#[derive(Debug, Default)]
pub(super) struct Levels {
    pub(super) through: Place,
    pub(super) live: BTreeMap<u32, Live>,
    /// The bytes and the number of all copies.
    pub(super) totals: (u64, u64),
}

impl Levels {
    pub(super) fn of(&self, segment: u32) -> Live {
        self.live.get(&segment).copied().unwrap_or_default()
    }

    pub(super) fn read(db: &DB) -> Result<Self, rocksdb::Error> {
        let through = db.get(THROUGH)?.and_then(|value| Place::decode(&value)).unwrap_or_default();
        let mut live = BTreeMap::new();
        for row in db.iterator(IteratorMode::From(&SEGMENTS, Direction::Forward)) {
            let (key, value) = row?;
            if !key.starts_with(&SEGMENTS) {
                break;
            }
            if let (Some(segment), Some(known)) = (key.last_chunk::<4>(), Live::decode(&value)) {
                live.insert(u32::from_be_bytes(*segment), known);
            }
        }
        let totals = live.values().fold((0, 0), |(bytes, copies), live| (bytes + live.bytes, copies + live.copies));
        Ok(Self { through, live, totals })
    }

    pub(super) fn change(&mut self, changed: Self) {
        self.through = self.through.max(changed.through);
        for (segment, live) in changed.live {
            let before = self.live.insert(segment, live).unwrap_or_default();
            self.totals.0 = self.totals.0 + live.bytes - before.bytes;
            self.totals.1 = self.totals.1 + live.copies - before.copies;
        }
    }
}

/// Writes the rows of some records, which may be known already, and answers with what changed. `through` is up to where all are
/// known, and `live` what of a segment is of use.
pub(super) fn write(
    db: &DB,
    through: Place,
    live: impl Fn(u32) -> Live,
    records: &[(Place, Head)],
) -> Result<Levels, rocksdb::Error> {
    let mut rows: BTreeMap<BlobId, Option<Row>> = BTreeMap::new();
    let mut changed = Levels { through, ..Levels::default() };
    for (place, head) in records {
        let here = Row { place: *place, head: *head };
        let end = Place { segment: place.segment, offset: place.offset + head.length() as u32 };
        changed.through = changed.through.max(end);
        let blob_id = head.copy.blob_id;
        let before = match rows.get(&blob_id) {
            Some(row) => *row,
            None => get(db, blob_id)?,
        };
        let is_there = before.is_some_and(|row| row.head.copy.copy_id == head.copy.copy_id);
        let after = match head.kind {
            // The last one counts, also where it takes the place of a copy whose deletion went with its segment.
            Kind::Stored | Kind::Moved => Some(here),
            Kind::Deleted if is_there => None,
            Kind::Deleted => continue,
        };
        for (row, is_new) in [(before, false), (after, true)] {
            let Some(Row { place, head }) = row else { continue };
            changed.live.entry(place.segment).or_insert_with(|| live(place.segment)).count(&head, is_new);
        }
        rows.insert(blob_id, after);
    }
    let mut batch = WriteBatch::default();
    for (blob_id, row) in rows {
        match row {
            Some(row) => batch.put(blob_id.0.to_be_bytes(), encode(&row)),
            None => batch.delete(blob_id.0.to_be_bytes()),
        }
    }
    for (segment, live) in &changed.live {
        batch.put(segment_key(*segment), live.encode());
    }
    batch.put(THROUGH, changed.through.encode());
    db.write_opt(batch, &ringmaster_rocks::unsynced())?;
    Ok(changed)
}

pub(super) fn get(db: &DB, blob_id: BlobId) -> Result<Option<Row>, rocksdb::Error> {
    Ok(db.get_pinned(blob_id.0.to_be_bytes())?.and_then(|value| decode(&value)))
}

fn encode(row: &Row) -> Vec<u8> {
    [&row.place.encode()[..], &row.head.fields()].concat()
}

pub(super) fn decode(value: &[u8]) -> Option<Row> {
    let fields: &[u8; FIELDS] = value.get(8..)?.try_into().ok()?;
    Some(Row { place: Place::decode(value)?, head: Head::of_fields(fields)? })
}

pub(super) fn segment_key(segment: u32) -> Vec<u8> {
    [&SEGMENTS[..], &segment.to_be_bytes()].concat()
}

/// Forgets the copies of segments that somebody has taken away, so that the directory finds them missing.
pub(super) fn forget_rows(db: &DB, gone: &BTreeSet<u32>) -> Result<(), rocksdb::Error> {
    let (mut batch, mut copies) = (WriteBatch::default(), 0);
    for row in db.iterator(IteratorMode::Start) {
        let (key, value) = row?;
        if key.len() != size_of::<BlobId>() {
            break;
        }
        if decode(&value).is_some_and(|row| gone.contains(&row.place.segment)) {
            batch.delete(key);
            copies += 1;
        }
        if batch.len() == AT_ONCE {
            db.write_opt(std::mem::take(&mut batch), &ringmaster_rocks::unsynced())?;
        }
    }
    gone.iter().for_each(|segment| batch.delete(segment_key(*segment)));
    db.write_opt(batch, &ringmaster_rocks::unsynced())?;
    tracing::error!(files = gone.len(), copies, "files with small copies are gone: the copies are made anew elsewhere");
    Ok(())
}
