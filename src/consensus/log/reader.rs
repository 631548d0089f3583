//! Reads ranges of the log for replication and apply, and verifies the whole log at startup.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};

use futures_util::{Stream, StreamExt as _};
use openraft::OptionalSend;
use openraft::storage::RaftLogReader;
use tokio::time::Instant;

use super::super::records::{self, EntryRecord, LogIdRecord, VoteRecord};
use super::super::types::{LogId, RaftEntry, TypeConfig, Vote};
use super::backend::{LogBackend, LogMark};
use super::retention::LogMilestones;
use super::{LogPositions, LogStore, read_mark};

/// At startup, a milestone is recorded after every this many bytes of entries. Milestones are samples of the log's
/// index, size and time, from which retention decides what to purge.
const MILESTONE_BYTES: u64 = 1 << 20;

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<RaftEntry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        self.read(start, end, usize::MAX)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.positions().vote)
    }

    /// Returns the entries for one append to a follower.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        self.fetch(start, end).await
    }

    /// Reads bounded batches on demand, so that replaying a long log holds only one batch in memory.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = Result<RaftEntry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let cursor = LogCursor { log: self.clone(), next: start, end, batch: Vec::new().into_iter() };
        Box::pin(futures_util::stream::unfold(Some(cursor), |cursor| async move { cursor?.step().await }).fuse())
    }
}

struct LogCursor {
    log: LogStore,
    next: u64,
    end: u64,
    batch: std::vec::IntoIter<RaftEntry>,
}

impl LogCursor {
    async fn step(mut self) -> Option<(io::Result<RaftEntry>, Option<Self>)> {
        loop {
            if let Some(entry) = self.batch.next() {
                self.next = entry.log_id.index + 1;
                return Some((Ok(entry), Some(self)));
            }
            if self.next >= self.end {
                return None;
            }
            match self.log.fetch(self.next, self.end).await {
                Ok(batch) if batch.is_empty() => return None,
                Ok(batch) => self.batch = batch.into_iter(),
                Err(error) => return Some((Err(error), None)),
            }
        }
    }
}

impl LogStore {
    /// As [`Self::read`], off Raft's own thread where it may need the disk.
    async fn fetch(&self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        let max_bytes = self.0.max_read_bytes;
        if let Some(entries) = self.0.recent.read(self.positions().within(start..end), max_bytes) {
            return Ok(entries);
        }
        let log = self.clone();
        let read = self.0.tasks.blocking(move || log.read(start, end, max_bytes)).await;
        read.unwrap_or_else(|ended| Err(io::Error::other(ended)))
    }

    /// The first entries of `start..end` that the log has, as many as one append carries. Blocks.
    pub(crate) fn read_batch(&self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        self.read(start, end, self.0.max_read_bytes)
    }

    /// Reads the log's entries in `start..end`, up to about `max_bytes` but at least one. A gap is damage and stops the
    /// node, which must neither apply nor send the entries after it.
    fn read(&self, start: u64, end: u64, max_bytes: usize) -> io::Result<Vec<RaftEntry>> {
        loop {
            let positions = self.positions();
            let range = positions.within(start..end);
            if let Some(entries) = self.0.recent.read(range.clone(), max_bytes) {
                return Ok(entries);
            }
            match read_range(&*self.0.backend, range, max_bytes) {
                Ok(entries) => return Ok(entries),
                // The entries were purged or truncated during the read.
                Err(_) if self.positions().removals != positions.removals => {}
                Err(what) => return Err(self.0.damage.report(&what)),
            }
        }
    }
}

fn read_range(backend: &dyn LogBackend, range: Range<u64>, max_bytes: usize) -> Result<Vec<RaftEntry>, String> {
    let mut entries: Vec<RaftEntry> = Vec::new();
    let (mut bytes, mut full, end) = (0, false, range.end);
    let next = scan(backend, range, None, |entry, size| {
        bytes += size;
        full = bytes > max_bytes && !entries.is_empty();
        if !full {
            entries.push(entry);
        }
        !full
    })?;
    if full || next >= end { Ok(entries) } else { Err(missing(next, end)) }
}

/// The result of reading the whole log.
pub(super) struct VerifiedLog {
    pub(super) positions: LogPositions,
    /// Milestones for the entries found at startup, so that these can expire by size. The entries' true age is unknown,
    /// and counts from now.
    pub(super) milestones: LogMilestones,
    /// The total size of the entries.
    pub(super) bytes: u64,
}

/// Reads the whole log and checks that it has every entry it should have.
pub(super) fn verify_log(backend: &dyn LogBackend) -> Result<VerifiedLog, String> {
    let purged = read_mark::<LogIdRecord>(backend, LogMark::Purged)?.as_ref().map(Into::into);
    let vote = read_mark::<VoteRecord>(backend, LogMark::Vote)?.as_ref().map(Into::into);
    let committed = read_mark::<LogIdRecord>(backend, LogMark::Committed)?.as_ref().map(Into::into);
    let mut positions = LogPositions {
        purged,
        last: purged,
        vote,
        committed,
        stored_committed: committed,
        start_index: 0,
        removals: 0,
    };
    // A log starts at entry 0, which openraft writes when the cluster forms. It may start later only if a snapshot or a
    // purge has stored a purged position.
    let (mut milestones, mut bytes, mut last_milestone, now) = (LogMilestones::default(), 0, 0, Instant::now());
    scan(backend, positions.first()..u64::MAX, purged, |entry, size| {
        positions.last = Some(entry.log_id);
        bytes += (size + size_of::<u64>()) as u64;
        if bytes - last_milestone >= MILESTONE_BYTES {
            last_milestone = bytes;
            milestones.record(entry.log_id.index, bytes, now);
        }
        true
    })?;
    Ok(VerifiedLog { positions, milestones, bytes })
}

/// Passes each entry of a range and its size to `visit`, until that returns false. `previous` is the id before the
/// range. Returns the index after the last valid entry.
///
/// # Errors
/// When an entry is damaged, or one is missing before another.
fn scan(
    backend: &dyn LogBackend,
    range: Range<u64>,
    mut previous: Option<LogId>,
    mut visit: impl FnMut(RaftEntry, usize) -> bool,
) -> Result<u64, String> {
    let mut next = range.start;
    if range.is_empty() {
        return Ok(next);
    }
    backend.scan(range, &mut |index, value| {
        if index != next {
            return Err(missing(next, index));
        }
        let record: EntryRecord =
            records::open(&index.to_be_bytes(), value).map_err(|error| format!("entry {index}: {error}"))?;
        let entry = record.into_entry().map_err(|error| format!("entry {index}: {error}"))?;
        if entry.log_id.index != index {
            return Err(format!("entry {index} is labelled as entry {}", entry.log_id.index));
        }
        if previous.is_some_and(|previous| previous >= entry.log_id) {
            return Err(format!("entry {index} is from an earlier leader than the entry before it"));
        }
        previous = Some(entry.log_id);
        next = index + 1;
        Ok(visit(entry, value.len()))
    })?;
    Ok(next)
}

fn missing(start: u64, end: u64) -> String {
    format!("entries {start} to {} are missing", end - 1)
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}
