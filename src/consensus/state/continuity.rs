//! Detects that writes are missing from the middle of the state's history.
//!
//! RocksDB replays whichever write-ahead logs it finds. If an older one is lost or cut short and a newer one survives,
//! the applied index is current while rows are missing. Its manifest tracks only the logs that were closed and synced.
//!
//! So each write puts a numbered token and deletes the token of the previous write. Lost writes leave a token that
//! nothing deletes. The first write also puts token 0, which stays, so that losing the beginning is detected too.
//!
//! RocksDB's `atomic_flush` option would not detect this. It would also flush every table whenever one of the small
//! memtables (1 MiB) of the repair and garbage queues is full.

use super::super::hooks::ConsensusBug;
use super::backend::StateRowChange;
use ringmaster_domain::{Fault, ReadStore, Table};

const PREFIX: &[u8] = b"raft.write.";
/// The least key above all tokens.
const END: &[u8] = b"raft.write/";

fn key(token: u64) -> Vec<u8> {
    [PREFIX, &token.to_be_bytes()].concat()
}

/// The changes of the write that follows the one with token `last`.
pub(super) fn next(last: u64) -> [StateRowChange; 2] {
    [(Table::Meta, key(last), (last == 0).then(Vec::new)), (Table::Meta, key(last + 1), Some(Vec::new()))]
}

/// The token of the last write: 0 for a state without tokens, and `None` when writes are missing.
pub(super) fn last(store: &dyn ReadStore) -> Result<Option<u64>, Fault> {
    Ok(match &store.scan(Table::Meta, PREFIX, Some(END), 3)?[..] {
        [] => Some(0),
        [(first, _), (last, _)] if *first == key(0) => last[PREFIX.len()..].try_into().ok().map(u64::from_be_bytes),
        _ => ConsensusBug::NoContinuityCheck.is_injected().then_some(0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{MemoryStore, Store};

    #[test]
    fn every_gap_is_detected_and_a_lost_tail_is_not_a_gap() {
        for (from, to) in (0..=6).flat_map(|from| (from..=6).map(move |to| (from, to))) {
            let mut store = MemoryStore::new();
            for (table, key, value) in (0..from).chain(to..6).flat_map(next) {
                match value {
                    Some(value) => store.put(table, &key, &value).unwrap(),
                    None => store.delete(table, &key).unwrap(),
                }
            }
            let expected = if to == 6 { Some(from) } else { (from == to).then_some(6) };
            assert_eq!(last(&store).unwrap(), expected, "writes {from}..{to} are lost");
        }
    }
}
