//! Plans `Expire` commands, and finds the next lock expiry.
//!
//! This is separate from the rest of the plan because clients wait for locks to expire. A lock ends within a second of
//! its deadline, regardless of repairs and other due expiries. `Expire` handles locks first.

use crate::command::{Expire, MAX_EXPIRIES};
use crate::tables::{self, ExpiryClass};
use crate::{ClusterTime, Fault, ReadStore};

/// Items per command when there is no backlog: half of the maximum, and roughly a few milliseconds of CPU time.
const BATCH: u32 = MAX_EXPIRIES / 2;

/// The leader's next expiry work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpiryPlan {
    /// The command for the first batch of due items. With a backlog it has the maximum size, and more may follow.
    pub due: Option<Expire>,
    /// The next lock expiry that is not due yet. A lock that is acquired later lasts at least a second.
    pub next_lock: Option<ClusterTime>,
}

/// # Errors
/// When the storage fails.
pub fn plan_expiry(store: &dyn ReadStore, now: ClusterTime) -> Result<ExpiryPlan, Fault> {
    let (mut due, batch) = (0, BATCH as usize);
    for class in ExpiryClass::ALL {
        due += tables::due_expiries(store, class, now, batch + 1 - due)?.len();
        if due > batch {
            break;
        }
    }
    let limit = if due > batch { MAX_EXPIRIES } else { BATCH };
    let next_lock = tables::next_expiry(store, ExpiryClass::Locks)?.filter(|at| *at > now);
    Ok(ExpiryPlan { due: (due > 0).then_some(Expire { limit }), next_lock })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::{GarbageHold, IdempotencyRecord, Lock, StoredResult};
    use crate::tables::ExpiryTarget;
    use crate::{
        ClusterId, Command, Fence, FileId, HoldId, LockSeed, MemoryStore, Outcome, Proposal, Sha256, StampedProposal,
        StoreOverlay, UserId, WallTime, apply, command,
    };

    const LOCKED: FileId = FileId(7);
    const LOCK_ENDS: ClusterTime = ClusterTime(1_000_000);
    /// Maximum rows per command: a thousand, the clock, and the cursors.
    const MAX_ROWS: usize = 1_010;

    /// A store with a lock that expires at `LOCK_ENDS`, and `operations` idempotency records that expire at intervals
    /// before that.
    fn store(operations: u64) -> MemoryStore {
        let mut store = MemoryStore::new();
        let (cluster_id, name) = (ClusterId(1), "endings".to_owned());
        let bootstrap = command::Bootstrap { cluster_id, name, policy: Default::default() };
        run(&mut store, ClusterTime(0), bootstrap.into());
        let (owner, mac_hash, wall_expires_at) = (UserId(1), Sha256([0; 32]), WallTime(0));
        let lock = Lock {
            owner,
            mac_hash,
            fence: Fence(1),
            ttl_ms: 1000,
            expires_at: LOCK_ENDS,
            wall_expires_at,
            tree: owner,
            seed: LockSeed(0),
            depth: None,
            note: String::new(),
            shared: false,
            others: Vec::new(),
        };
        tables::put_lock(&mut store, LOCKED, &lock).expect("no fault in memory");
        for number in 0..operations {
            let expires_at = ClusterTime(1 + number * (LOCK_ENDS.0 - 1) / operations);
            let (user, id) = (UserId(1), format!("{number:x}"));
            let done = IdempotencyRecord {
                fingerprint: Sha256([0; 32]),
                expires_at,
                kept: StoredResult::Whole(Ok(Outcome::Done)),
            };
            tables::put_operation(&mut store, user, &id, &done).expect("no fault in memory");
            tables::put_expiry(&mut store, expires_at, &ExpiryTarget::Operation(user, id)).expect("no fault in memory");
        }
        store
    }

    /// Applies a command, and also returns the number of rows that it touched.
    fn run(store: &mut MemoryStore, now: ClusterTime, command: Command) -> (Outcome, usize) {
        let stamped = StampedProposal { at: now, wall: WallTime(0), proposal: Proposal::new(command) };
        let mut overlay = StoreOverlay::new(store);
        let outcome = apply(&mut overlay, 1, &stamped).expect("no fault in memory").expect("it is never refused");
        let touched = overlay.len();
        for (table, key, value) in overlay.into_changes() {
            use crate::Store as _;
            match value {
                Some(value) => store.put(table, &key, &value),
                None => store.delete(table, &key),
            }
            .expect("no fault in memory");
        }
        (outcome, touched)
    }

    fn is_locked(store: &MemoryStore) -> bool {
        tables::lock(store, LOCKED, Fence(1)).expect("no fault in memory").is_some()
    }

    fn plan_at(store: &MemoryStore, now: ClusterTime) -> ExpiryPlan {
        plan_expiry(store, now).expect("no fault in memory")
    }

    /// The leader's expiry job relies on the first command after a lock's deadline ending that lock.
    #[test]
    fn lock_expires_first_despite_backlog() {
        let mut store = store(1_000_000);
        let early = ClusterTime(LOCK_ENDS.0 - 1);
        let found = plan_at(&store, early);
        assert_eq!(found, ExpiryPlan { due: Some(Expire { limit: MAX_EXPIRIES }), next_lock: Some(LOCK_ENDS) });
        run(&mut store, early, found.due.expect("much is due").into());
        assert!(is_locked(&store), "not before its time");

        let found = plan_at(&store, LOCK_ENDS);
        assert_eq!(found.next_lock, None);
        let (outcome, touched) = run(&mut store, LOCK_ENDS, found.due.expect("much is due").into());
        assert!(!is_locked(&store), "it ends first, though a million operations ran out before it");
        assert_eq!(outcome, Outcome::Progress { rows: MAX_EXPIRIES - 1, more: true });
        assert!(touched <= MAX_ROWS, "{touched}");
    }

    #[test]
    fn batches_scale_with_backlog_and_drain_it() {
        let mut store = store(3_000);
        let (mut limits, mut ended) = (Vec::new(), 0);
        while let Some(expire) = plan_at(&store, LOCK_ENDS).due {
            limits.push(expire.limit);
            let (Outcome::Progress { rows, .. }, touched) = run(&mut store, LOCK_ENDS, expire.into()) else {
                panic!("no progress")
            };
            assert!(touched <= MAX_ROWS, "{touched}");
            ended += rows;
        }
        assert_eq!((ended, limits), (3_001, vec![500, 500, 500, 500, 500, 500, 250]));
        assert_eq!(plan_at(&store, ClusterTime(u64::MAX)), ExpiryPlan::default());
    }

    /// Advancing the cursor of one class must not skip items of another.
    #[test]
    fn expiry_classes_have_independent_cursors() {
        let mut store = store(0);
        run(&mut store, LOCK_ENDS, Expire { limit: 1 }.into());
        let hold = GarbageHold { since: LOCK_ENDS, expires_at: ClusterTime(LOCK_ENDS.0 + 1) };
        tables::put_hold(&mut store, HoldId(1), &hold).expect("no fault in memory");
        assert_eq!(plan_at(&store, LOCK_ENDS), ExpiryPlan::default());
        assert!(plan_at(&store, hold.expires_at).due.is_some());
        run(&mut store, hold.expires_at, Expire { limit: 1 }.into());
        assert_eq!(tables::hold(&store, HoldId(1)), Ok(None));
    }
}
