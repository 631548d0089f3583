//! Appends records and syncs them in groups.
//!
//! A writer that finds no sync in progress syncs all records written so far; records written meanwhile form the next
//! group. A record is neither effective nor indexed before its sync. Any change to a blob therefore first waits for the
//! blob's last write ([`PackStore::wait_for_blob`]).

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::{io, mem};

use parking_lot::MutexGuard;
use tokio::time::Instant;

use super::super::BlobStoreError;
use super::record::{PackRecordHeader, SegmentPosition};
use super::segments::{SegmentFiles, segment_bytes};
use super::{PackStore, newest};
use ringmaster_platform::fs::File;
use ringmaster_types::BlobId;

/// The result shared by the records of one sync; unset until the sync completes.
pub(in super::super) type PackSyncOutcome = Arc<OnceLock<Result<(), BlobStoreError>>>;

/// Records that are written and not synced yet.
pub(super) struct PackWriteQueue {
    current: Option<ActiveSegment>,
    /// The number of the newest segment.
    newest: u32,
    /// The newest segment of earlier processes. This process never writes to it or to an older one.
    inherited: u32,
    records: Vec<(SegmentPosition, PackRecordHeader)>,
    /// The segment files that hold `records`; usually one.
    files: Vec<(u32, Arc<File>)>,
    outcome: PackSyncOutcome,
    is_syncing: bool,
    /// The blobs with a record that is queued or being synced.
    unsynced: BTreeMap<BlobId, PackSyncOutcome>,
}

/// The segment that is written to.
struct ActiveSegment {
    file: Arc<File>,
    end: SegmentPosition,
    /// The length of the file, including zero fill.
    filled: u64,
}

/// The records that one sync covers.
struct PackSyncGroup {
    records: Vec<(SegmentPosition, PackRecordHeader)>,
    files: Vec<(u32, Arc<File>)>,
    outcome: PackSyncOutcome,
}

impl PackStore {
    fn queue(&self) -> MutexGuard<'_, PackWriteQueue> {
        // A panic under this lock leaves the queue consistent: a record is queued only after it is written, and the
        // next record overwrites bytes that were never queued.
        self.queue.lock()
    }

    /// Appends a record, which has no effect before [`Self::wait_durable`].
    pub(super) fn add(&self, head: &PackRecordHeader, bytes: &[u8]) -> Result<PackSyncOutcome, BlobStoreError> {
        let mut queue = self.queue();
        let (file, place) = queue.allocate(head.length(), &self.segments)?;
        self.segments.write(&file, place, head, bytes)?;
        queue.record_write(file, place, head);
        Ok(Arc::clone(&queue.outcome))
    }

    /// Makes the next record start a new segment, if this is the current one.
    pub(super) fn stop_writing_to(&self, segment: u32) {
        self.queue().current.take_if(|current| current.end.segment == segment);
    }

    pub(super) fn inherited(&self) -> u32 {
        self.queue().inherited
    }

    /// If `segment` is newer than all known segments, its file was restored, and new records go to a segment after it.
    /// Does nothing while records are unsynced, because their segment is not finished.
    pub(super) fn inherit(&self, segment: u32) {
        let mut queue = self.queue();
        if segment > queue.newest && queue.records.is_empty() && !queue.is_syncing {
            (queue.current, queue.newest, queue.inherited) = (None, segment, segment);
        }
    }

    /// Waits until the records of an outcome are durable and in the index.
    pub(in super::super) fn wait_durable(&self, outcome: &PackSyncOutcome) -> Result<(), BlobStoreError> {
        let mut queue = self.queue();
        loop {
            if let Some(result) = outcome.get() {
                return result.as_ref().map_err(BlobStoreError::duplicate).copied();
            }
            if queue.is_syncing {
                self.sync_done.wait(&mut queue);
                continue;
            }
            queue.is_syncing = true;
            let group = queue.take();
            drop(queue);
            let (synced, result) = self.make_durable(&group);
            queue = self.queue();
            queue.is_syncing = false;
            if let Err(error) = &result {
                // The kernel reports a failure only once, so records written to the same file meanwhile cannot trust
                // the next sync.
                queue.current = None;
                let next = queue.take();
                if !synced {
                    // A concurrent reopening of the index may have synced and indexed some of the records.
                    let known = self.index.position_and_usage(0).0;
                    next.truncate_unsynced(known);
                    group.truncate_unsynced(known);
                }
                queue.complete(&next, Err(error.duplicate()));
            }
            queue.complete(&group, result);
            self.sync_done.notify_all();
        }
    }

    /// Waits until the blob has no write in flight. Any failure is reported to the writer only.
    pub(in super::super) fn wait_for_blob(&self, blob_id: BlobId) {
        let unsynced = self.queue().unsynced.get(&blob_id).cloned();
        if let Some(outcome) = unsynced {
            _ = self.wait_durable(&outcome);
        }
    }

    /// Returns whether the records were synced, and the result of syncing and indexing them. A panic becomes an error,
    /// or the other writers would wait forever.
    fn make_durable(&self, PackSyncGroup { records, files, .. }: &PackSyncGroup) -> (bool, Result<(), BlobStoreError>) {
        let mut synced = false;
        let result = catch_unwind(AssertUnwindSafe(|| {
            let started = Instant::now();
            files.iter().try_for_each(|(segment, file)| self.segments.sync(file, *segment))?;
            self.sync_seconds.observe(started.elapsed().as_secs_f64());
            files.iter().try_for_each(|(segment, file)| self.segments.confirm(file, *segment))?;
            synced = true;
            self.index.apply_records(&self.segments, records)
        }));
        let panicked = || io::Error::other("this is a bug: see the log for details");
        (
            synced,
            result.unwrap_or_else(|_| Err(BlobStoreError::Io { doing: "cannot store".to_owned(), error: panicked() })),
        )
    }
}

impl PackSyncGroup {
    /// Truncates records that may not have reached the disk, or the next process would find them in the page cache and
    /// consider them durable. Indexed records are kept.
    fn truncate_unsynced(&self, known: SegmentPosition) {
        for (segment, file) in &self.files {
            let first = self.records.iter().map(|(place, _)| *place).filter(|place| place.segment == *segment).min();
            let first = first.map(|place| place.max(known)).filter(|place| place.segment == *segment);
            if let Some(Err(error)) = first.map(|place| file.set_len(u64::from(place.offset))) {
                tracing::warn!(%error, segment, "records that are not durable remain in a pack segment");
            }
        }
    }
}

impl PackWriteQueue {
    pub(super) fn starting_after(newest: u32) -> Self {
        Self {
            current: None,
            newest,
            inherited: newest,
            records: Vec::new(),
            files: Vec::new(),
            outcome: PackSyncOutcome::default(),
            is_syncing: false,
            unsynced: BTreeMap::new(),
        }
    }

    fn take(&mut self) -> PackSyncGroup {
        PackSyncGroup {
            records: mem::take(&mut self.records),
            files: mem::take(&mut self.files),
            outcome: mem::take(&mut self.outcome),
        }
    }

    fn complete(&mut self, group: &PackSyncGroup, result: Result<(), BlobStoreError>) {
        for (_, head) in &group.records {
            let blob_id = head.copy.blob_id;
            if self.unsynced.get(&blob_id).is_some_and(|outcome| Arc::ptr_eq(outcome, &group.outcome)) {
                self.unsynced.remove(&blob_id);
            }
        }
        _ = group.outcome.set(result);
    }

    /// Returns the position for a record: after the last one, or in a new segment.
    fn allocate(
        &mut self,
        length: u64,
        segments: &SegmentFiles,
    ) -> Result<(Arc<File>, SegmentPosition), BlobStoreError> {
        let fits = |current: &ActiveSegment| u64::from(current.end.offset) + length <= segment_bytes();
        let current = match self.current.take().filter(fits) {
            Some(current) => current,
            None => {
                let mut segment = self.newest + 1;
                // Skip numbers that are taken: a segment file that the index does not know may have been restored since
                // the start.
                while segments.state(segment)?.is_some() {
                    segment += 1;
                }
                let file = Arc::new(segments.create(segment)?);
                newest::record(segments.packs(), segment);
                self.newest = segment;
                ActiveSegment { file, end: SegmentPosition { segment, offset: 0 }, filled: 0 }
            }
        };
        let ActiveSegment { file, end, filled } = self.current.insert(current);
        let through = u64::from(end.offset) + length;
        if through > *filled {
            *filled = segments.fill(file, end.segment, *filled, through)?;
        }
        Ok((Arc::clone(file), *end))
    }

    fn record_write(&mut self, file: Arc<File>, place: SegmentPosition, head: &PackRecordHeader) {
        self.unsynced.insert(head.copy.blob_id, Arc::clone(&self.outcome));
        self.records.push((place, *head));
        if let Some(current) = &mut self.current {
            current.end.offset += head.length() as u32;
        }
        if self.files.last().is_none_or(|(segment, _)| *segment != place.segment) {
            self.files.push((place.segment, file));
        }
    }
}
