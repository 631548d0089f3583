//! Reads and writes advisory byte-range locks (`RangeLocks`) and the leases under which clients hold them (`Leases`). A
//! lease must be renewed, and its locks are released when it ends.

use super::{ExpiryTarget, delete_expiry, keys, put_expiry, read, scan_prefix, schema, write};
use crate::rows::{Lease, RangeLock, RangeLocks};
use crate::{ClusterTime, Fault, FileId, ReadStore, Schema, Store, Table, UserId};

/// Maximum leases per user.
pub(crate) const MAX_LEASES: usize = 256;
/// Maximum number of files on which one lease holds locks. It bounds the work of releasing them.
pub(crate) const MAX_LEASED_FILES: usize = 400;
/// When a lease ends, one command stops after rewriting this many lock ranges, which takes a few milliseconds.
const MAX_REWRITTEN_RANGES: usize = 20_000;

pub(crate) fn lease(store: &dyn ReadStore, user: UserId, id: u64) -> Result<Option<Lease>, Fault> {
    read(store, Table::Leases, &keys::pair(user.0, id))
}

pub(crate) fn count_leases(store: &dyn ReadStore, user: UserId) -> Result<usize, Fault> {
    Ok(scan_prefix(store, Table::Leases, &keys::user(user), &[], MAX_LEASES)?.len())
}

pub(crate) fn put_lease(store: &mut dyn Store, user: UserId, id: u64, lease: &Lease) -> Result<(), Fault> {
    write(store, Table::Leases, &keys::pair(user.0, id), lease)?;
    put_expiry(store, lease.expires_at, &ExpiryTarget::Lease(user, id))
}

/// Ends a lease, if it exists, and deletes its locks. If that is too much work for one command, the lease is set to
/// expire just after `now`, so that the `Expire` command deletes the rest.
pub(crate) fn delete_lease(store: &mut dyn Store, user: UserId, id: u64, now: ClusterTime) -> Result<(), Fault> {
    let Some(mut lease) = lease(store, user, id)? else { return Ok(()) };
    delete_expiry(store, lease.expires_at, &ExpiryTarget::Lease(user, id))?;
    let mut rewritten = 0;
    while let Some(file) = lease.files.pop() {
        let mut locks = range_locks(store, file)?;
        rewritten += locks.len();
        locks.retain(|lock| lock.lease != id);
        put_range_locks(store, file, locks)?;
        if rewritten >= MAX_REWRITTEN_RANGES && schema(store)? >= Some(Schema::THIRD) {
            return put_lease(store, user, id, &Lease { expires_at: now.plus_ms(1), has_ended: true, ..lease });
        }
    }
    store.delete(Table::Leases, &keys::pair(user.0, id))
}

pub(crate) fn range_locks(store: &dyn ReadStore, file: FileId) -> Result<Vec<RangeLock>, Fault> {
    Ok(read::<RangeLocks>(store, Table::RangeLocks, &keys::entry(file))?.unwrap_or_default().locks)
}

pub(crate) fn put_range_locks(store: &mut dyn Store, file: FileId, locks: Vec<RangeLock>) -> Result<(), Fault> {
    if locks.is_empty() {
        return store.delete(Table::RangeLocks, &keys::entry(file));
    }
    write(store, Table::RangeLocks, &keys::entry(file), &RangeLocks { locks })
}
