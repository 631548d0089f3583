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

use super::super::StoreError;
use super::record::{Head, Place};
use super::segments::{Segments, segment_bytes};
use super::{Packs, newest};
use ringmaster_platform::fs::File;
use ringmaster_types::BlobId;

/// The result shared by the records of one sync; unset until the sync completes.
pub(in super::super) type Outcome = Arc<OnceLock<Result<(), StoreError>>>;

/// Records that are written and not synced yet.
pub(super) struct Queue {
    current: Option<Current>,
    /// The number of the newest segment.
    newest: u32,
    /// The newest segment of earlier processes. This process never writes to it or to an older one.
    inherited: u32,
    records: Vec<(Place, Head)>,
    /// The segment files that hold `records`; usually one.
    files: Vec<(u32, Arc<File>)>,
    outcome: Outcome,
    is_syncing: bool,
    /// The blobs with a record that is queued or being synced.
    unsettled: BTreeMap<BlobId, Outcome>,
}

/// The segment that is written to.
struct Current {
    file: Arc<File>,
    end: Place,
    /// The length of the file, including zero fill.
    filled: u64,
}

/// The records that one sync covers.
struct Waiting {
    records: Vec<(Place, Head)>,
    files: Vec<(u32, Arc<File>)>,
    outcome: Outcome,
}

impl Packs {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        // A record is queued only after it is written, and unqueued bytes are overwritten.
        self.queue.lock()
    }

    /// Appends a record, which has no effect before [`Self::wait_durable`].
    pub(super) fn add(&self, head: &Head, bytes: &[u8]) -> Result<Outcome, StoreError> {
        let mut queue = self.queue();
        let (file, place) = queue.room_for(head.length(), &self.segments)?;
        self.segments.write(&file, place, head, bytes)?;
        queue.wrote(file, place, head);
        Ok(Arc::clone(&queue.outcome))
    }

    /// Makes the next record start a new segment, if this is the current one.
    pub(super) fn stop_writing_to(&self, segment: u32) {
        self.queue().current.take_if(|current| current.end.segment == segment);
    }

    pub(super) fn inherited(&self) -> u32 {
        self.queue().inherited
    }

    /// Continues after `segment` if it is newer than all known ones, which means that it was restored. Does nothing
    /// while records are unsynced, because their segment is not finished.
    pub(super) fn inherit(&self, segment: u32) {
        let mut queue = self.queue();
        if segment > queue.newest && queue.records.is_empty() && !queue.is_syncing {
            (queue.current, queue.newest, queue.inherited) = (None, segment, segment);
        }
    }

    /// Waits until the records of an outcome are durable and in the index.
    pub(in super::super) fn settle(&self, outcome: &Outcome) -> Result<(), StoreError> {
        let mut queue = self.queue();
        loop {
            if let Some(settled) = outcome.get() {
                return settled.as_ref().map_err(StoreError::again).copied();
            }
            if queue.is_syncing {
                self.settled.wait(&mut queue);
                continue;
            }
            queue.is_syncing = true;
            let waiting = queue.take();
            drop(queue);
            let (synced, result) = self.make_durable(&waiting);
            queue = self.queue();
            queue.is_syncing = false;
            if let Err(error) = &result {
                // The kernel reports a failure only once, so records written to the same file meanwhile cannot trust
                // the next sync.
                queue.current = None;
                let next = queue.take();
                if !synced {
                    // A concurrent reopening of the index may have synced and indexed some of the records.
                    let known = self.index.reach(0).0;
                    next.cut_off(known);
                    waiting.cut_off(known);
                }
                queue.end(&next, Err(error.again()));
            }
            queue.end(&waiting, result);
            self.settled.notify_all();
        }
    }

    /// Waits until the blob has no write in flight. Any failure is reported to the writer only.
    pub(in super::super) fn rest(&self, blob_id: BlobId) {
        let unsettled = self.queue().unsettled.get(&blob_id).cloned();
        if let Some(outcome) = unsettled {
            _ = self.settle(&outcome);
        }
    }

    /// Returns whether the records were synced, and the result of syncing and indexing them. A panic becomes an error,
    /// or the other writers would wait forever.
    fn make_durable(&self, Waiting { records, files, .. }: &Waiting) -> (bool, Result<(), StoreError>) {
        let mut synced = false;
        let made = catch_unwind(AssertUnwindSafe(|| {
            let begun = Instant::now();
            files.iter().try_for_each(|(segment, file)| self.segments.sync(file, *segment))?;
            self.sync_seconds.observe(begun.elapsed().as_secs_f64());
            files.iter().try_for_each(|(segment, file)| self.segments.confirm(file, *segment))?;
            synced = true;
            self.index.take_in(&self.segments, records)
        }));
        let panicked = || io::Error::other("this is a bug: see the log for details");
        (synced, made.unwrap_or_else(|_| Err(StoreError::Io { doing: "cannot store".to_owned(), error: panicked() })))
    }
}

impl Waiting {
    /// Truncates records that may not have reached the disk, or the next process would find them in the page cache and
    /// consider them durable. Indexed records are kept.
    fn cut_off(&self, known: Place) {
        for (segment, file) in &self.files {
            let first = self.records.iter().map(|(place, _)| *place).filter(|place| place.segment == *segment).min();
            let first = first.map(|place| place.max(known)).filter(|place| place.segment == *segment);
            if let Some(Err(error)) = first.map(|place| file.set_len(u64::from(place.offset))) {
                tracing::warn!(%error, segment, "records that are not durable remain in a pack segment");
            }
        }
    }
}

impl Queue {
    pub(super) fn behind(newest: u32) -> Self {
        Self {
            current: None,
            newest,
            inherited: newest,
            records: Vec::new(),
            files: Vec::new(),
            outcome: Outcome::default(),
            is_syncing: false,
            unsettled: BTreeMap::new(),
        }
    }

    fn take(&mut self) -> Waiting {
        Waiting {
            records: mem::take(&mut self.records),
            files: mem::take(&mut self.files),
            outcome: mem::take(&mut self.outcome),
        }
    }

    fn end(&mut self, of: &Waiting, result: Result<(), StoreError>) {
        for (_, head) in &of.records {
            let blob_id = head.copy.blob_id;
            if self.unsettled.get(&blob_id).is_some_and(|outcome| Arc::ptr_eq(outcome, &of.outcome)) {
                self.unsettled.remove(&blob_id);
            }
        }
        _ = of.outcome.set(result);
    }

    /// Returns the position for a record: after the last one, or in a new segment.
    fn room_for(&mut self, length: u64, segments: &Segments) -> Result<(Arc<File>, Place), StoreError> {
        let fits = |current: &Current| u64::from(current.end.offset) + length <= segment_bytes();
        let current = match self.current.take().filter(fits) {
            Some(current) => current,
            None => {
                let mut segment = self.newest + 1;
                // A segment that the index never knew may have been put back since the start.
                while segments.state(segment)?.is_some() {
                    segment += 1;
                }
                let file = Arc::new(segments.create(segment)?);
                newest::record(segments.packs(), segment);
                self.newest = segment;
                Current { file, end: Place { segment, offset: 0 }, filled: 0 }
            }
        };
        let Current { file, end, filled } = self.current.insert(current);
        let through = u64::from(end.offset) + length;
        if through > *filled {
            *filled = segments.fill(file, end.segment, *filled, through)?;
        }
        Ok((Arc::clone(file), *end))
    }

    fn wrote(&mut self, file: Arc<File>, place: Place, head: &Head) {
        self.unsettled.insert(head.copy.blob_id, Arc::clone(&self.outcome));
        self.records.push((place, *head));
        if let Some(current) = &mut self.current {
            current.end.offset += head.length() as u32;
        }
        if self.files.last().is_none_or(|(segment, _)| *segment != place.segment) {
            self.files.push((place.segment, file));
        }
    }
}
