//! The changes that an offline recovery makes to a state, outside of the log.
//!
//! The recovered state may lack the cluster's latest changes, so ids, fencing tokens and epochs that it does not know
//! may be in use.

pub use crate::id_floor::id_floor;
use crate::id_floor::raise;
use crate::ids::MAX_ID;
use crate::record::Record as _;
use crate::restored::GAP;
use crate::rows::{NumberRow, WrappedKey};
use crate::safe_mode::{self, SafeModeReason};
use crate::tables::{self, IdCounter, keys};
use crate::{Epoch, Fault, ReadStore, Store, Table, WallTime};

/// Epochs skipped per generation. A file server uses one per restart at most, so a million are never used up.
const EPOCH_GAP: u64 = 1_000_000;

/// The counter of the generation that last recovered this state; 0 if none did.
///
/// # Errors
/// When the storage fails.
pub fn generation_counter(store: &dyn ReadStore) -> Result<u32, Fault> {
    let row: Option<NumberRow> = tables::read(store, Table::Meta, keys::meta::GENERATION)?;
    u32::try_from(row.map_or(0, |row| row.0)).map_err(|_| Fault("the stored generation is out of range".to_owned()))
}

/// Starts the generation with `counter` in a state of schema 3 or later. It raises the id floor, from which new ids
/// continue, and enters safe mode.
///
/// Returns how far the log index must skip ahead: [`GAP`] for each generation between the state's and the new one.
///
/// # Errors
/// When the storage fails, `counter` is not above the state's, or the ids would exceed [`MAX_ID`].
pub fn begin_generation(
    store: &mut dyn Store,
    counter: u32,
    wall: WallTime,
    reason: SafeModeReason,
    detail: &str,
) -> Result<u64, Fault> {
    let steps = counter.checked_sub(generation_counter(store)?).filter(|steps| *steps > 0);
    let steps = u64::from(steps.ok_or_else(|| Fault(format!("the state has already reached generation {counter}")))?);
    let distance = steps * GAP;
    // Should the clock be unusable, each generation still gets its own ids.
    let lost_floor = u64::from(counter).saturating_mul(2 * GAP);
    raise(store, wall, lost_floor)?;
    if IdCounter::File.peek(store)?.max(lost_floor) > MAX_ID {
        return Err(Fault(format!("no ids are left for generation {counter}")));
    }
    // Forget which log positions were sent to file servers. After a recovery the servers are expected to have seen
    // later ones, which is no evidence of another rollback.
    safe_mode::put_sent_positions(store, Vec::new())?;
    // A new epoch makes each file server register again and report its inventory. Its copies keep counting meanwhile.
    for mut server in tables::servers(store)? {
        server.counted_from.get_or_insert(server.epoch);
        server.epoch = Epoch(server.epoch.0.saturating_add(steps * EPOCH_GAP));
        tables::put_server(store, &server)?;
    }
    store.put(Table::Meta, keys::meta::GENERATION, &NumberRow(counter.into()).to_bytes())?;
    safe_mode::enter(store, reason, detail)?;
    Ok(distance)
}

/// Replaces the wrapped data key, for an index that was backed up under an earlier cluster secret.
///
/// # Errors
/// When the storage fails.
pub fn rewrap_data_key(store: &mut dyn Store, key: &WrappedKey) -> Result<(), Fault> {
    tables::put_data_key(store, key)?;
    tables::put_rotation(store, None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::Server;
    use crate::{ClusterTime, MemoryStore, ServerId, ServerUuid};

    fn recovered(mut store: MemoryStore, counter: u32) -> Result<MemoryStore, Fault> {
        tables::put_schema(&mut store, crate::Schema::THIRD)?;
        begin_generation(&mut store, counter, WallTime(0), SafeModeReason::Recovered, "a test").map(|_| store)
    }

    #[test]
    fn each_generation_has_its_own_ids_even_without_a_clock() {
        let ids = |store: &MemoryStore| {
            let next = |counter: IdCounter| counter.peek(store).expect("it is read");
            (next(IdCounter::File), next(IdCounter::User), tables::last_fence(store).expect("it is read").0)
        };
        let first = recovered(MemoryStore::new(), 1).expect("it is recovered");
        let (file, user, fence) = ids(&first);
        assert!(file.min(user).min(fence) > GAP);
        for state in [first.clone(), MemoryStore::new()] {
            let second = recovered(state, 2).expect("it is recovered");
            assert_eq!(ids(&second), (file + 2 * GAP, user + 2 * GAP, fence + 2 * GAP));
        }
        assert!(recovered(first.clone(), 1).is_err(), "the counter must rise");
        assert!(recovered(first, u32::MAX).is_err(), "ids must fit a JSON number");
    }

    #[test]
    fn copies_keep_counting_in_the_new_epoch_and_safe_mode_is_on() {
        let mut store = MemoryStore::new();
        let before = Server { epoch: Epoch(3), ..Server::new(ServerId(1), ServerUuid(1), ClusterTime(0)) };
        tables::put_server(&mut store, &before).expect("it is written");
        let store = recovered(store, 1).expect("it is recovered");
        let after = tables::server(&store, ServerId(1)).expect("it is read").expect("it is there");
        assert!(after.epoch > Epoch(1_000) && !after.is_stale(Epoch(3)) && after.is_stale(Epoch(2)));
        assert_eq!(safe_mode::causes(&store).expect("it is read")[0].reason, SafeModeReason::Recovered);
    }
}
