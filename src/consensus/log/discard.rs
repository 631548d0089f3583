//! Discards an entry that the only member of a cluster cannot apply.

use std::io;

use openraft::EntryPayload;

use super::super::records::{self, EntryRecord};
use super::super::types::{LogId, RaftEntry};
use super::LogStore;
use super::backend::LogBatch;

impl LogStore {
    /// Whether an entry from `index` on changes the membership.
    pub(crate) fn has_membership_from(&self, mut index: u64) -> io::Result<bool> {
        let end = self.last_index().map_or(0, |last| last + 1);
        while index < end {
            let entries = self.read_batch(index, end)?;
            if entries.iter().any(|entry| matches!(entry.payload, EntryPayload::Membership(_))) {
                return Ok(true);
            }
            index += entries.len().max(1) as u64;
        }
        Ok(false)
    }

    /// Durably replaces an entry with a blank one, and returns that. No node may have applied or received the entry.
    pub(crate) async fn discard(&self, log_id: LogId) -> io::Result<RaftEntry> {
        let (blank, mut batch) = (RaftEntry { log_id, payload: EntryPayload::Blank }, LogBatch::default());
        batch.put(log_id.index, records::seal(&log_id.index.to_be_bytes(), &EntryRecord::from(&blank)));
        self.write(batch)?;
        self.0.recent.truncate(0);
        self.0.flusher.sync().await?;
        Ok(blank)
    }
}
