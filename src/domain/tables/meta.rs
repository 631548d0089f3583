//! Reads and writes the cluster's counters and cursors (`Meta`), its settings (`Policy`), idempotency records
//! (`Operations`), and the queue of expiring items (`Expiries`).

use super::keys::{self, ExpiryClass, ExpiryTarget};
use super::{read, write};
use crate::record::Schema;
use crate::rows::{ClusterInfo, CursorRow, EmptyRow, IdempotencyRecord, NumberRow, RestoreProgress};
use crate::rule_error::{RuleError, inconsistent};
use crate::terms::Policy;
use crate::{ClusterTime, Fault, Fence, ReadStore, Store, Table, UserId};

/// A counter that allocates ids. Its row holds the next id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IdCounter {
    File,
    User,
    Server,
}

impl IdCounter {
    fn key(self) -> &'static [u8] {
        match self {
            Self::File => keys::meta::NEXT_FILE_ID,
            Self::User => keys::meta::NEXT_USER_ID,
            Self::Server => keys::meta::NEXT_SERVER_ID,
        }
    }

    fn first(self) -> u64 {
        match self {
            Self::File => crate::rows::FIRST_FILE_ID,
            // User 0 stands for unauthenticated operations.
            Self::User | Self::Server => 1,
        }
    }

    pub(crate) fn peek(self, store: &dyn ReadStore) -> Result<u64, Fault> {
        Ok(number(store, self.key())?.unwrap_or_else(|| self.first()))
    }

    /// Sets the next id to allocate.
    pub(crate) fn set(self, store: &mut dyn Store, next: u64) -> Result<(), Fault> {
        put_number(store, self.key(), next)
    }

    /// # Errors
    /// When the ids are exhausted. An id is never reused.
    pub(crate) fn take(self, store: &mut dyn Store) -> Result<u64, RuleError> {
        let id = self.peek(store)?;
        let next = id.checked_add(1).ok_or_else(|| inconsistent("no ids are left"))?;
        put_number(store, self.key(), next)?;
        Ok(id)
    }
}

fn number(store: &dyn ReadStore, key: &[u8]) -> Result<Option<u64>, Fault> {
    Ok(read::<NumberRow>(store, Table::Meta, key)?.map(|number| number.0))
}

fn put_number(store: &mut dyn Store, key: &[u8], value: u64) -> Result<(), Fault> {
    write(store, Table::Meta, key, &NumberRow(value))
}

/// `None` before bootstrap.
pub(crate) fn cluster(store: &dyn ReadStore) -> Result<Option<ClusterInfo>, Fault> {
    read(store, Table::Meta, keys::meta::CLUSTER)
}

pub(crate) fn put_cluster(store: &mut dyn Store, cluster: &ClusterInfo) -> Result<(), Fault> {
    write(store, Table::Meta, keys::meta::CLUSTER, cluster)
}

/// The schema that the cluster uses; `None` before bootstrap.
pub(crate) fn schema(store: &dyn ReadStore) -> Result<Option<Schema>, Fault> {
    Ok(number(store, keys::meta::SCHEMA)?.map(Schema))
}

pub(crate) fn put_schema(store: &mut dyn Store, schema: Schema) -> Result<(), Fault> {
    put_number(store, keys::meta::SCHEMA, schema.0)
}

pub(crate) fn cluster_time(store: &dyn ReadStore) -> Result<ClusterTime, Fault> {
    Ok(ClusterTime(number(store, keys::meta::CLUSTER_TIME)?.unwrap_or_default()))
}

pub(crate) fn put_cluster_time(store: &mut dyn Store, now: ClusterTime) -> Result<(), Fault> {
    put_number(store, keys::meta::CLUSTER_TIME, now.0)
}

pub(crate) fn last_fence(store: &dyn ReadStore) -> Result<Fence, Fault> {
    Ok(Fence(number(store, keys::meta::FENCE)?.unwrap_or_default()))
}

/// # Errors
/// When the fences are exhausted.
pub(crate) fn take_fence(store: &mut dyn Store) -> Result<Fence, RuleError> {
    let fence = Fence(last_fence(store)?.0.checked_add(1).ok_or_else(|| inconsistent("no fencing numbers are left"))?);
    put_number(store, keys::meta::FENCE, fence.0)?;
    Ok(fence)
}

/// Sets the counter of lock fencing numbers, so that all later ones are greater than `last`.
pub(crate) fn put_last_fence(store: &mut dyn Store, last: Fence) -> Result<(), Fault> {
    put_number(store, keys::meta::FENCE, last.0)
}

/// The counter of events that may have invalidated copies.
pub(crate) fn losses(store: &dyn ReadStore) -> Result<u64, Fault> {
    Ok(number(store, keys::meta::LOSSES)?.unwrap_or_default())
}

/// Records that copies may have become invalid.
pub(crate) fn note_loss(store: &mut dyn Store) -> Result<(), Fault> {
    let losses = losses(store)?;
    put_number(store, keys::meta::LOSSES, losses.saturating_add(1))
}

pub(crate) fn restore(store: &dyn ReadStore) -> Result<Option<RestoreProgress>, Fault> {
    read(store, Table::Meta, keys::meta::RESTORE)
}

pub(crate) fn put_restore(store: &mut dyn Store, restore: &RestoreProgress) -> Result<(), Fault> {
    write(store, Table::Meta, keys::meta::RESTORE, restore)
}

/// When a repair was last queued. The leader polls this four times a second, because scanning the queue would have to
/// skip the uncompacted tombstones of finished repairs.
pub(crate) fn newest_repair(store: &dyn ReadStore) -> Result<Option<ClusterTime>, Fault> {
    Ok(number(store, keys::meta::NEWEST_REPAIR)?.map(ClusterTime))
}

pub(super) fn note_repair(store: &mut dyn Store, since: ClusterTime) -> Result<(), Fault> {
    if newest_repair(store)? < Some(since) {
        put_number(store, keys::meta::NEWEST_REPAIR, since.0)?;
    }
    Ok(())
}

/// The cluster's policy, or the defaults before bootstrap.
pub(crate) fn policy(store: &dyn ReadStore) -> Result<Policy, Fault> {
    Ok(stored_policy(store)?.unwrap_or_default())
}

/// `None` before bootstrap.
pub(crate) fn stored_policy(store: &dyn ReadStore) -> Result<Option<Policy>, Fault> {
    let policy: Option<Policy> = read(store, Table::Policy, keys::SINGLETON)?;
    // A policy that predates extents or parts stores 0 for their sizes.
    let or = |stored: u64, default| if stored == 0 { default } else { stored };
    let default = Policy::default();
    Ok(policy.map(|policy| Policy {
        extent_bytes: or(policy.extent_bytes, default.extent_bytes),
        part_min_bytes: or(policy.part_min_bytes, default.part_min_bytes),
        ..policy
    }))
}

pub(crate) fn put_policy(store: &mut dyn Store, policy: &Policy) -> Result<(), Fault> {
    write(store, Table::Policy, keys::SINGLETON, policy)
}

pub(crate) fn operation(store: &dyn ReadStore, user: UserId, id: &str) -> Result<Option<IdempotencyRecord>, Fault> {
    read(store, Table::Operations, &keys::operation(user, id))
}

pub(crate) fn put_operation(
    store: &mut dyn Store,
    user: UserId,
    id: &str,
    record: &IdempotencyRecord,
) -> Result<(), Fault> {
    write(store, Table::Operations, &keys::operation(user, id), record)
}

/// The idempotency record of a node-generated key that expires at `until`.
pub(crate) fn retry(
    store: &dyn ReadStore,
    until: ClusterTime,
    user: UserId,
    id: String,
) -> Result<Option<IdempotencyRecord>, Fault> {
    read(store, Table::Expiries, &keys::expiry(until, &ExpiryTarget::Retry(user, id)))
}

pub(crate) fn put_retry(
    store: &mut dyn Store,
    user: UserId,
    id: String,
    record: &IdempotencyRecord,
) -> Result<(), Fault> {
    write(store, Table::Expiries, &keys::expiry(record.expires_at, &ExpiryTarget::Retry(user, id)), record)
}

pub(crate) fn put_expiry(store: &mut dyn Store, at: ClusterTime, target: &ExpiryTarget) -> Result<(), Fault> {
    write(store, Table::Expiries, &keys::expiry(at, target), &EmptyRow {})
}

pub(crate) fn delete_expiry(store: &mut dyn Store, at: ClusterTime, target: &ExpiryTarget) -> Result<(), Fault> {
    store.delete(Table::Expiries, &keys::expiry(at, target))
}

/// The keys of at most `limit` expiries of a class that are due at `now`, the oldest first.
///
/// The scan starts after the last processed key, to skip the uncompacted tombstones that a queue leaves in an LSM tree.
/// No key is ever inserted before that cursor, because an expiry is always later than the command that creates it.
pub(crate) fn due_expiries(
    store: &dyn ReadStore,
    class: ExpiryClass,
    now: ClusterTime,
    limit: usize,
) -> Result<Vec<Vec<u8>>, Fault> {
    let to = match now.0.checked_add(1) {
        Some(later) => keys::expiries(class, ClusterTime(later)).to_vec(),
        None => keys::expiries_end(class).to_vec(),
    };
    let rows = store.scan(Table::Expiries, &unexpired_from(store, class)?, Some(&to), limit)?;
    Ok(rows.into_iter().map(|(key, _)| key).collect())
}

/// The earliest expiry time in a class.
pub(crate) fn next_expiry(store: &dyn ReadStore, class: ExpiryClass) -> Result<Option<ClusterTime>, Fault> {
    let from = unexpired_from(store, class)?;
    let rows = store.scan(Table::Expiries, &from, Some(&keys::expiries_end(class)), 1)?;
    rows.first().map(|(key, _)| Ok(keys::read_expiry(key)?.0)).transpose()
}

fn unexpired_from(store: &dyn ReadStore, class: ExpiryClass) -> Result<Vec<u8>, Fault> {
    let cursor = expired_through(store, class)?;
    Ok(cursor.map_or_else(|| keys::expiries(class, ClusterTime(0)).to_vec(), |cursor| keys::after(&cursor)))
}

pub(crate) fn expired_through(store: &dyn ReadStore, class: ExpiryClass) -> Result<Option<Vec<u8>>, Fault> {
    Ok(read::<CursorRow>(store, Table::Meta, class.cursor_key())?.map(|cursor| cursor.0))
}

pub(crate) fn put_expired_through(store: &mut dyn Store, class: ExpiryClass, key: Vec<u8>) -> Result<(), Fault> {
    write(store, Table::Meta, class.cursor_key(), &CursorRow(key))
}

/// The key in `Names` up to which the `Reap` command has removed permanently deleted entries.
pub(crate) fn reaped_through(store: &dyn ReadStore) -> Result<Option<Vec<u8>>, Fault> {
    Ok(read::<CursorRow>(store, Table::Meta, keys::meta::REAPED_THROUGH)?.map(|cursor| cursor.0))
}

pub(crate) fn put_reaped_through(store: &mut dyn Store, key: Option<Vec<u8>>) -> Result<(), Fault> {
    match key {
        Some(key) => write(store, Table::Meta, keys::meta::REAPED_THROUGH, &CursorRow(key)),
        None => store.delete(Table::Meta, keys::meta::REAPED_THROUGH),
    }
}
