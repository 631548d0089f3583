//! Selects the parts of a result and of the state that are compared.

use ringmaster_domain::{BlobId, ClusterTime, CommandResult, CopyId, Epoch, MemoryStore, Outcome, Table};

/// The user-visible part of a result, which must be the same for every retry.
pub(crate) fn visible_result(mut result: CommandResult) -> CommandResult {
    if let Ok(Outcome::Stat(stat)) = &mut result {
        stat.content.iter_mut().for_each(|content| content.blob_id = BlobId(0));
        for replica in stat.content.iter_mut().flat_map(|content| &mut content.replicas) {
            (replica.epoch, replica.copy_id) = (Epoch(0), CopyId(0));
        }
        stat.lock.iter_mut().for_each(|lock| lock.deadline = ClusterTime(0));
    }
    result
}

/// The rows that a rejection must not change: all but the clock and the idempotency records.
pub(crate) fn effects(store: &MemoryStore) -> impl Iterator<Item = (Table, &[u8], &[u8])> {
    store.rows().filter(|(table, key, _)| {
        !matches!(table, Table::Operations | Table::Expiries) && (*table != Table::Meta || *key != b"cluster_time")
    })
}
