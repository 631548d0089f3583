//! Packs: small copies share segment files, and all writes that arrive during one sync share the next.
//!
//! A copy in a file of its own costs two syncs and a name; on a disk that needs ten milliseconds for a sync, that is what an
//! upload of a small file waits for. Here it is a record at the end of the current *segment*, and there is a receipt once that
//! is synced. A deletion is a record as well. An index says where each copy lies; it follows from the segments and can be made
//! anew from them (`index.rs`), so that nothing but a record itself can damage its copy: one bad sector is one bad copy.
//!
//! A segment is filled with zeros a step ahead of its records: a sync of bytes alone costs half of one that makes a file longer,
//! whose journal all processes on the disk share.
//!
//! A segment is only ever written at its end, and no more after the process that began it. Once less than half of it is of
//! use, or less than seven eighths while room is scarce, what is left is moved to the current one and the file removed
//! ([`Packs::clear_up`]). `examination.rs` decides whether a file may be removed.
//!
//! RocksDB with the bytes in its blob files would be less code. One block that cannot be read ends all its compactions, though,
//! and then it takes no writes any more: one bad sector would be all small copies of a server.

mod cached;
mod compaction;
mod contents;
mod examination;
mod index;
mod neighbours;
mod newest;
mod queue;
mod record;
mod reserve;
mod segments;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

pub(crate) use self::compaction::Swept;
pub(super) use self::contents::packed_copies;
pub use self::contents::{CopyOnDisk, SegmentOnDisk};
use self::examination::Findings;
pub use self::examination::release_segment;
pub(super) use self::index::{FileRow, live_segments};
use self::index::{Index, Live, Row};
pub(super) use self::queue::Outcome;
use self::queue::Queue;
use self::record::{HEAD, Head, Kind, Salt};
use self::reserve::Reserve;
use self::segments::Segments;
use super::{CopyRecord, Fence, StoreError, disk};
use ringmaster_platform::fs::File;
use ringmaster_rocks::Backlog;
use ringmaster_types::{BlobId, CopyId};

/// How old what was written is at least, in a power cut, that no disk has still to write, whatever it said.
const UNSURE_SECONDS: u64 = 10 * 60;

/// All small copies of a store.
pub(super) struct Packs {
    segments: Segments,
    index: Index,
    queue: Mutex<Queue>,
    /// Told of whenever a sync has come to its end.
    settled: Condvar,
    /// How long each of them took.
    pub(super) sync_seconds: Histogram,
    reserve: Reserve,
    /// The first segment that a power cut may have taken something of, if there was one before this process.
    changed_lately: u32,
    /// What was left in segments that could not be cleared up, so that it is not tried again before something has changed.
    stuck: Mutex<BTreeMap<u32, Live>>,
    findings: Mutex<Findings>,
    /// The kernel or the file system cannot read without waiting. That may be one on the network, where even to open a file waits.
    always_waits: AtomicBool,
}

/// A copy that was found, and can be read also after it is deleted.
#[derive(Debug)]
pub(super) struct Packed {
    file: File,
    row: Row,
    salt: Salt,
}

impl Packs {
    /// Opens or makes them in `dir`. Where the index was lost and much is stored, nothing is to be had of it before
    /// [`Self::clear_up`] has made it anew.
    pub(super) fn open(dir: &Path, fresh: Salt, fence: &Fence) -> Result<Self, StoreError> {
        let segments = Segments::open(dir, fresh, fence.clone())?;
        let changed_lately = segments.changed_lately(UNSURE_SECONDS)?;
        let index = Index::open(dir.join("index"), &segments)?;
        // Also behind those that somebody has taken away: what lies before the last known place is taken for finished.
        let numbers = segments.numbers()?;
        let newest = numbers.last().copied().unwrap_or(0).max(index.through()).max(newest::read(dir));
        let packs = Self {
            segments,
            index,
            queue: Mutex::new(Queue::behind(newest)),
            settled: Condvar::new(),
            sync_seconds: Histogram::new(exponential_buckets(0.000_25, 4.0, 9)),
            reserve: Reserve::of(dir, fence.clone()),
            changed_lately,
            stuck: Mutex::default(),
            findings: Mutex::default(),
            always_waits: AtomicBool::new(false),
        };
        packs.reserve.keep()?;
        if !packs.index.is_lost() {
            packs.examine_unknown(&numbers);
        }
        Ok(packs)
    }

    /// Whether `dir` has a folder of segments, as it has from the first start on.
    pub(super) fn exist_in(dir: &Path) -> Result<bool, StoreError> {
        Ok(!Segments::all_in(dir)?.is_empty())
    }

    /// See [`Reserve::room_to_start`].
    pub(super) fn room_to_start(dir: &Path) -> Result<(), StoreError> {
        Reserve::of(dir, Fence::default()).room_to_start()
    }

    /// Writes a copy, which is there from [`Self::settle`] on. It replaces any packed copy of the blob. The caller sees to it
    /// that none is on its way.
    pub(super) fn put(&self, copy: &CopyRecord, bytes: &[u8]) -> Result<Outcome, StoreError> {
        self.add(&Head { kind: Kind::Stored, copy: *copy, crc: crc32c::crc32c(bytes) }, bytes)
    }

    /// As [`Self::put`], for the copy that is already here. A start on a full disk can do without such a record.
    pub(super) fn put_again(&self, copy: &CopyRecord, bytes: &[u8]) -> Result<Outcome, StoreError> {
        self.add(&Head { kind: Kind::Moved, copy: *copy, crc: crc32c::crc32c(bytes) }, bytes)
    }

    /// Deletes a copy, which is gone from [`Self::settle`] on; nothing where there is none.
    pub(super) fn delete(&self, blob_id: BlobId) -> Result<Option<Outcome>, StoreError> {
        let Some(row) = self.index.get(&self.segments, blob_id)? else { return Ok(None) };
        let copy = CopyRecord { size: 0, ..row.head.copy };
        self.add(&Head { kind: Kind::Deleted, copy, crc: 0 }, &[]).map(Some)
    }

    /// Does what gives room back, which may need some of what is kept for that.
    pub(super) fn freeing<T>(&self, mut work: impl FnMut() -> Result<T, StoreError>) -> Result<T, StoreError> {
        match work() {
            Err(StoreError::Full) => {
                // Somebody else may have given it up a moment ago.
                self.reserve.give_up()?;
                work()
            }
            done => done,
        }
    }

    /// Gives up what is kept for that; whether there was any.
    pub(super) fn give_room(&self) -> Result<bool, StoreError> {
        self.reserve.give_up()
    }

    pub(super) fn head(&self, blob_id: BlobId) -> Result<Option<CopyRecord>, StoreError> {
        Ok(self.index.get(&self.segments, blob_id)?.map(|row| row.head.copy))
    }

    /// As [`Self::head`], but `Damaged` if the copy's part of its segment is known to be missing.
    pub(super) fn head_if_present(&self, blob_id: BlobId) -> Result<Option<CopyRecord>, StoreError> {
        match self.index.get(&self.segments, blob_id)? {
            Some(row) if self.is_cut_off(&row) => {
                Err(StoreError::Damaged { blob_id, what: "its pack segment is missing or too short".to_owned() })
            }
            row => Ok(row.map(|row| row.head.copy)),
        }
    }

    /// Finds a copy to be read.
    pub(super) fn find(&self, blob_id: BlobId) -> Result<Option<Packed>, StoreError> {
        loop {
            let Some(row) = self.index.get(&self.segments, blob_id)? else { return Ok(None) };
            let damaged = |what: &str| StoreError::Damaged { blob_id, what: what.to_owned() };
            match self.segments.open_one(row.place.segment) {
                Ok(Some(file)) => return Ok(Some(Packed { file, row, salt: self.segments.salt })),
                Err(StoreError::Io { error, .. }) if disk::is_damage(&error) => {
                    return Err(damaged(&format!("its pack segment cannot be opened: {error}")));
                }
                Err(error) => return Err(error),
                // It was moved, and its segment removed, between the two looks.
                Ok(None) if self.index.get(&self.segments, blob_id)? != Some(row) => {}
                Ok(None) => return Err(damaged("its pack segment is missing")),
            }
        }
    }

    /// The blobs in a range, in ascending order, and which copies of them are here.
    pub(super) fn copies(&self, ids: &RangeInclusive<u128>) -> Result<Vec<(BlobId, CopyId)>, StoreError> {
        self.index.copies(&self.segments, ids, |row| !self.is_cut_off(row))
    }

    /// What is known of copies in a range that have files of their own, in ascending order.
    pub(super) fn files(&self, ids: &RangeInclusive<u128>) -> Result<Vec<(BlobId, FileRow)>, StoreError> {
        self.index.files(&self.segments, ids)
    }

    /// See [`Index::know_files`].
    pub(super) fn know_files(&self, files: &[(BlobId, Option<FileRow>)]) {
        if !files.is_empty() {
            self.index.know_files(files);
        }
    }

    /// See [`Index::resume_writes`].
    pub(super) fn resume_index_writes(&self) {
        self.index.resume_writes(&self.segments);
    }

    /// The bytes of all such copies, where the last process has ended in good order.
    pub(super) fn take_file_bytes(&self) -> Option<u64> {
        self.index.take_bytes()
    }

    /// Those that were stored after `first_ms` or not long before the last one that was there by then.
    pub(super) fn files_stored_lately(&self, first_ms: u64) -> Result<Vec<BlobId>, StoreError> {
        self.index.stored_lately(&self.segments, first_ms, UNSURE_SECONDS * 1000)
    }

    /// The first segment that a power cut may have taken something of, if there was one before this process.
    pub(super) const fn changed_lately(&self) -> u32 {
        self.changed_lately
    }

    /// How often something was lost that the index knew or was to know.
    pub(super) fn losses(&self) -> u64 {
        self.index.losses()
    }

    /// Whether it is not known what is here, because the index was lost.
    pub(super) fn is_unknown(&self) -> bool {
        self.index.is_lost()
    }

    /// Lets go of the index, so that the next process, or this one, can open it. `file_bytes` are those of all copies with files of
    /// their own, where they are known.
    pub(super) fn close(&self, file_bytes: Option<u64>) {
        if let Some(bytes) = file_bytes {
            self.index.leave_bytes(bytes);
        }
        self.index.close();
    }

    /// See [`Segments::check_in_place`].
    pub(super) fn check_in_place(&self) -> Result<(), StoreError> {
        self.segments.check_in_place()
    }

    /// The bytes and the number of all copies.
    pub(super) fn totals(&self) -> (u64, u64) {
        self.index.totals()
    }

    /// That of the index; nothing while it is not open.
    pub(super) fn backlog(&self) -> Option<Backlog> {
        self.index.backlog()
    }

    fn stuck(&self) -> MutexGuard<'_, BTreeMap<u32, Live>> {
        self.stuck.lock()
    }
}

impl Packed {
    pub(super) const fn record(&self) -> CopyRecord {
        self.row.head.copy
    }

    /// The bytes, or what is wrong with them. `from_disk`, what the kernel remembers of them does not count.
    pub(super) fn read(&self, from_disk: bool) -> Result<Bytes, String> {
        let Row { place, head } = self.row;
        let mut record = vec![0; head.length() as usize];
        if from_disk {
            self.file.forget_cached(u64::from(place.offset), head.length());
        }
        self.file.read_exact_at(&mut record, u64::from(place.offset)).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => "its data is truncated".to_owned(),
            _ => format!("its data cannot be read: {error}"),
        })?;
        check(&self.salt, &self.row, &record)?;
        Ok(Bytes::from(record).slice(HEAD..))
    }
}

/// The bytes of the copy in a record, or what is wrong with it.
fn check<'a>(salt: &Salt, Row { place, head }: &Row, record: &'a [u8]) -> Result<&'a [u8], &'static str> {
    let bytes = record.strip_prefix(&head.sealed(salt, *place)).ok_or("its record does not match what was written")?;
    if crc32c::crc32c(bytes) == head.crc { Ok(bytes) } else { Err("its data fails its checksum") }
}
