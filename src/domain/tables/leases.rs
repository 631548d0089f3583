//! `Leases` and `RangeLocks`.

use super::{Ending, delete_expiry, keys, put_expiry, read, stretch, write};
use crate::rows::{Lease, RangeLock, RangeLocks};
use crate::{Fault, FileId, ReadStore, Store, Table, UserId};

/// Per user.
pub(crate) const MAX_LEASES: usize = 256;
/// Files with locks per lease, so that one command can release them all.
pub(crate) const MAX_LEASED_FILES: usize = 400;

pub(crate) fn lease(store: &dyn ReadStore, user: UserId, id: u64) -> Result<Option<Lease>, Fault> {
    read(store, Table::Leases, &keys::pair(user.0, id))
}

pub(crate) fn count_leases(store: &dyn ReadStore, user: UserId) -> Result<usize, Fault> {
    Ok(stretch(store, Table::Leases, &keys::user(user), &[], MAX_LEASES)?.len())
}

pub(crate) fn put_lease(store: &mut dyn Store, user: UserId, id: u64, lease: &Lease) -> Result<(), Fault> {
    write(store, Table::Leases, &keys::pair(user.0, id), lease)?;
    put_expiry(store, lease.expires_at, &Ending::Lease(user, id))
}

/// Deletes a lease, if it exists, and its locks.
pub(crate) fn delete_lease(store: &mut dyn Store, user: UserId, id: u64) -> Result<(), Fault> {
    let Some(lease) = lease(store, user, id)? else { return Ok(()) };
    for file in lease.files {
        let mut locks = range_locks(store, file)?;
        locks.retain(|lock| lock.lease != id);
        put_range_locks(store, file, locks)?;
    }
    store.delete(Table::Leases, &keys::pair(user.0, id))?;
    delete_expiry(store, lease.expires_at, &Ending::Lease(user, id))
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
