//! Caches the last entries of the log. Replication and apply read them right after the append, and would otherwise each
//! look them up, verify and decode them.

use std::collections::VecDeque;
use std::ops::Range;

use parking_lot::{Mutex, MutexGuard};

use super::super::types::RaftEntry;
use ringmaster_types::simulation::tuned;

/// Enough for a few thousand small entries, or two of the largest batches.
const MAX_BYTES: usize = 4 << 20;
/// Consecutive entries, up to the last one of the log.
#[derive(Default)]
pub(super) struct LogTailCache(Mutex<CachedLogEntries>);

#[derive(Default)]
struct CachedLogEntries {
    /// Each entry with the size of its record.
    entries: VecDeque<(RaftEntry, usize)>,
    bytes: usize,
}

impl LogTailCache {
    pub(super) fn append(&self, entries: impl IntoIterator<Item = (RaftEntry, usize)>) {
        let mut cached = self.lock();
        for (entry, size) in entries {
            if cached.entries.back().is_some_and(|(last, _)| last.log_id.index + 1 != entry.log_id.index) {
                *cached = CachedLogEntries::default();
            }
            cached.bytes += size;
            cached.entries.push_back((entry, size));
        }
        while cached.bytes > tuned("log bytes in memory", MAX_BYTES as u64, 0..=32 << 10) as usize {
            let Some((_, size)) = cached.entries.pop_front() else { break };
            cached.bytes -= size;
        }
    }

    /// Forgets the entries from `index` on.
    pub(super) fn truncate(&self, index: u64) {
        let mut cached = self.lock();
        while cached.entries.back().is_some_and(|(last, _)| last.log_id.index >= index) {
            cached.bytes -= cached.entries.pop_back().map_or(0, |(_, size)| size);
        }
    }

    /// Returns the entries of a range, up to about `max_bytes` but at least one. Returns `None` unless the whole range
    /// is cached.
    pub(super) fn read(&self, range: Range<u64>, max_bytes: usize) -> Option<Vec<RaftEntry>> {
        let cached = self.lock();
        let (first, last) = (cached.entries.front()?.0.log_id.index, cached.entries.back()?.0.log_id.index);
        if range.is_empty() || range.start < first || range.end > last + 1 {
            return None;
        }
        let (mut found, mut bytes) = (Vec::new(), 0);
        for (entry, size) in cached.entries.range((range.start - first) as usize..(range.end - first) as usize) {
            bytes += size;
            if bytes > max_bytes && !found.is_empty() {
                break;
            }
            found.push(entry.clone());
        }
        Some(found)
    }

    fn lock(&self) -> MutexGuard<'_, CachedLogEntries> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::super::super::types::{LeaderId, LogId};
    use super::*;

    fn entry(term: u64, index: u64, size: usize) -> (RaftEntry, usize) {
        (RaftEntry { log_id: LogId::new(LeaderId { term, node_id: 1 }, index), payload: EntryPayload::Blank }, size)
    }

    fn found(recent: &LogTailCache, range: Range<u64>, max_bytes: usize) -> Option<Vec<(u64, u64)>> {
        let entries = recent.read(range, max_bytes)?;
        Some(entries.iter().map(|entry| (entry.log_id.leader_id.term, entry.log_id.index)).collect())
    }

    #[test]
    fn replaces_truncated_entries_and_misses_partial_ranges() {
        let recent = LogTailCache::default();
        assert_eq!(found(&recent, 0..1, 9), None);
        recent.append((5..10).map(|index| entry(1, index, 10)));
        assert_eq!(found(&recent, 7..9, usize::MAX), Some(vec![(1, 7), (1, 8)]));
        assert_eq!(found(&recent, 7..9, 1), Some(vec![(1, 7)]), "at least one");
        assert_eq!((found(&recent, 4..9, 9), found(&recent, 7..11, 9), found(&recent, 7..7, 9)), (None, None, None));
        recent.truncate(7);
        recent.append([entry(2, 7, 10)]);
        assert_eq!(found(&recent, 5..8, usize::MAX), Some(vec![(1, 5), (1, 6), (2, 7)]));
        // After a snapshot, the log continues at a higher index.
        recent.append([entry(2, 20, 10)]);
        assert_eq!((found(&recent, 7..8, 9), found(&recent, 20..21, 9)), (None, Some(vec![(2, 20)])));
    }

    #[test]
    fn respects_the_size_limit() {
        let recent = LogTailCache::default();
        recent.append((0..100).map(|index| entry(1, index, MAX_BYTES / 10)));
        assert_eq!(found(&recent, 89..100, usize::MAX), None);
        assert_eq!(found(&recent, 90..100, usize::MAX).map(|found| found.len()), Some(10));
        recent.truncate(0);
        assert_eq!(recent.lock().bytes, 0);
    }
}
