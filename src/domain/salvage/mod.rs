//! Makes a state consistent again after some of its rows were lost, or replaced by older versions of themselves.
//!
//! It runs offline, as the last resort of a recovery. Derived rows are rebuilt, rows that depend on a lost one are
//! removed, and data without a name moves to a `lost+found-ID` folder. Locks and unfinished uploads end. Start with
//! [`reconcile`].

mod accounts;
mod contents;
mod files;
mod rows;
mod settings;
mod tree;

use std::collections::BTreeSet;

use self::rows::Salvage;
use crate::record::Record;
use crate::restored::GAP;
use crate::rows::{AuditRow, ClusterInfo, IdempotencyRecord, MemberKey};
use crate::tables::{self, ExpiryClass, ExpiryTarget, IdCounter, keys};
use crate::{Fault, Schema, Store, Table, UserId, WallTime};

/// How a salvage treats a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableRole {
    /// It is rebuilt from other tables.
    Derived,
    /// It is emptied, as if its rows had expired.
    Transient,
    /// Its rows grant access. An older version of one may have been revoked, and must not be used.
    Credentials,
    /// An older version of a row is better than none.
    Primary,
}

pub const fn role(table: Table) -> TableRole {
    use Table::*;
    match table {
        Names | Bare | DeletedNames | Children | Placements | Ring | Repairs | Dead | Usernames | Identities
        | Sessions | GrantsByFile | AccessKeysByUser | GroupNames | GroupsOf | LostBlobs => TableRole::Derived,
        Locks | LocksByOwner | LocksByTree | LockedDirectories | Leases | RangeLocks | Holds | Pins | Uploads
        | Drafts => TableRole::Transient,
        Tokens | Grants | Invites | AccessKeys => TableRole::Credentials,
        Entries | Servers | Sweeps | Garbage | Users | Operations | Expiries | Policy | Meta | Contents | Extents
        | Versions | Trash | Usage | Retention | Properties | MemberKeys | Parts | Pieces | Audit | Removals
        | Groups | Buckets | BucketDocuments | BucketNames | Feeds | Events | Notifications | Patched => {
            TableRole::Primary
        }
        #[cfg(feature = "next-schema")]
        Labels => TableRole::Primary,
    }
}

/// Writes the cluster's identity and schema if they were lost.
///
/// # Errors
/// When the storage fails.
pub fn restore_identity(store: &mut dyn Store, cluster: &ClusterInfo, schema: Schema) -> Result<(), Fault> {
    if tables::cluster(store)?.is_none() {
        tables::put_cluster(store, cluster)?;
    }
    if tables::schema(store)?.is_none() { tables::put_schema(store, schema) } else { Ok(()) }
}

/// Restores the invariants, and returns a sentence for each loss (at most 100,000, and a count of the rest).
///
/// # Errors
/// When the storage fails.
pub fn reconcile(store: &mut dyn Store, wall: WallTime) -> Result<Vec<String>, Fault> {
    let salvage = &mut Salvage::new(store, wall)?;
    advance_clock(salvage)?;
    advance_counters(salvage)?;
    // These steps read the derived tables, which still describe the lost rows.
    tree::recreate_directories(salvage)?;
    accounts::recreate_users(salvage)?;
    accounts::report_lost_access(salvage)?;
    clear_derived(salvage)?;

    contents::remove_incomplete(salvage)?;
    files::reconcile(salvage)?;
    contents::name_or_remove(salvage)?;
    tree::link_all(salvage)?;
    contents::index(salvage)?;
    files::count_usage(salvage)?;
    accounts::reconcile(salvage)?;
    settings::reconcile(salvage)?;
    Ok(salvage.take_losses())
}

/// Moves a lost or outdated cluster time up to the last audit record.
fn advance_clock(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    salvage.each(Table::Audit, |salvage, _, value| {
        salvage.now = salvage.now.max(AuditRow::from_bytes(value)?.at);
        Ok(())
    })?;
    tables::put_cluster_time(salvage.store, salvage.now)?;
    // The clock may still be behind, so several expired records of one join token's use may be unexpired again. Keep
    // only one unexpired record per token, which is enough to prevent its reuse.
    let mut tokens = BTreeSet::new();
    salvage.each(Table::MemberKeys, |salvage, key, value| {
        let mut row = MemberKey::from_bytes(value)?;
        row.used.retain(|used| used.ends_at <= salvage.now || tokens.insert(used.token));
        salvage.store.put(Table::MemberKeys, key, &row.to_bytes())
    })
}

/// Moves the counters beyond every id in use, and beyond those that lost rows may have had.
fn advance_counters(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    for (counter, table) in
        [(IdCounter::File, Table::Entries), (IdCounter::User, Table::Users), (IdCounter::User, Table::Groups)]
    {
        let mut next = counter.peek(salvage.store)?;
        salvage.each(table, |_, key, _| keys::read_u64(key, table).map(|id| next = next.max(id)))?;
        counter.set(salvage.store, next.saturating_add(GAP / 4))?;
    }
    Ok(())
}

fn clear_derived(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    for table in Table::KNOWN.into_iter().filter(|it| matches!(role(*it), TableRole::Derived | TableRole::Transient)) {
        let removed = salvage.retain(table, |_, _, _| Ok(false))?;
        if removed > 0 && matches!(table, Table::Locks | Table::Leases | Table::Uploads | Table::Drafts) {
            salvage.report(format!("{} that were open and have ended: {removed}", table.name()));
        }
    }
    for mark in ExpiryClass::ALL
        .map(ExpiryClass::cursor_key)
        .into_iter()
        .chain([keys::meta::REAPED_THROUGH, keys::meta::DEAD_FROM])
    {
        salvage.store.delete(Table::Meta, mark)?;
    }
    // Keep only the `Retry` expiries, which hold their own idempotency records. Every other expiry is rebuilt from the
    // row that it belongs to.
    salvage.retain(Table::Expiries, |_, key, _| Ok(matches!(keys::read_expiry(key)?.1, ExpiryTarget::Retry(..))))?;
    salvage.each(Table::Operations, |salvage, key, value| {
        let (user, id) = keys::read_name(key)?;
        tables::put_expiry(
            salvage.store,
            IdempotencyRecord::from_bytes(value)?.expires_at,
            &ExpiryTarget::Operation(UserId(user.0), id),
        )
    })
}
