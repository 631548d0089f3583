//! The tables of background work: copies that await deletion (`Garbage`), the holds with which backups suspend that
//! deletion (`Holds`), queued repairs (`Repairs`), and the progress of background scans (`Sweeps`).

use super::keys::{self, ExpiryTarget};
use super::meta::note_repair;
use super::{delete_expiry, put_expiry, read, scan_prefix, write};
use crate::record::Record;
use crate::rows::{GarbageHold, GarbageRow, QueuedRepair, Sweep, SweepKind};
use crate::store::Row;
use crate::{BlobId, ClusterTime, CopyAt, CopyId, ExtentAt, Fault, HoldId, ReadStore, ServerId, Store, Table};

pub(crate) fn garbage(
    store: &dyn ReadStore,
    server: ServerId,
    blob: BlobId,
    copy: CopyId,
) -> Result<Option<GarbageRow>, Fault> {
    read(store, Table::Garbage, &keys::garbage(server, blob, copy))
}

/// At most `limit` garbage copies of a blob on one server.
pub(crate) fn garbage_of(
    store: &dyn ReadStore,
    server: ServerId,
    blob: BlobId,
    limit: usize,
) -> Result<Vec<CopyId>, Fault> {
    let rows = scan_prefix(store, Table::Garbage, &keys::placement(server, blob), &[], limit)?;
    rows.iter().map(|(key, _)| Ok(keys::read_garbage(key)?.2)).collect()
}

/// Whether the server may still store a copy of the blob that is listed as garbage. This is assumed if there are too
/// many rows to examine.
pub(crate) fn has_unerased_garbage(store: &dyn ReadStore, server: ServerId, blob: BlobId) -> Result<bool, Fault> {
    const MAX_EXAMINED: usize = 16;
    let rows = scan_prefix(store, Table::Garbage, &keys::placement(server, blob), &[], MAX_EXAMINED)?;
    let rows = rows.iter().map(|(_, value)| GarbageRow::from_bytes(value)).collect::<Result<Vec<_>, _>>()?;
    Ok(rows.len() == MAX_EXAMINED || rows.iter().any(|row| row.deleted_at.is_none()))
}

/// At most `limit` rows from the key `from` on.
pub(crate) fn garbage_from(
    store: &dyn ReadStore,
    from: &[u8],
    limit: usize,
) -> Result<Vec<(Vec<u8>, CopyAt, GarbageRow)>, Fault> {
    store.scan(Table::Garbage, from, None, limit)?.into_iter().map(read_garbage).collect()
}

/// At most `limit` garbage rows of one server, starting at the key `from`.
pub(crate) fn garbage_at(
    store: &dyn ReadStore,
    server: ServerId,
    from: &[u8],
    limit: usize,
) -> Result<Vec<(Vec<u8>, CopyAt, GarbageRow)>, Fault> {
    scan_prefix(store, Table::Garbage, &keys::server(server), from, limit)?.into_iter().map(read_garbage).collect()
}

/// At most `limit` garbage rows of one server, for the blobs after `after` up to and including `through`.
pub(crate) fn garbage_within(
    store: &dyn ReadStore,
    server: ServerId,
    after: Option<BlobId>,
    through: Option<BlobId>,
    limit: usize,
) -> Result<Vec<(CopyAt, GarbageRow)>, Fault> {
    let last = CopyId(u128::MAX);
    let from = keys::garbage(server, after.unwrap_or(BlobId(0)), if after.is_some() { last } else { CopyId(0) });
    let end = keys::after(&keys::garbage(server, through.unwrap_or(BlobId(u128::MAX)), last));
    let rows = store.scan(Table::Garbage, &from, Some(&end), limit)?.into_iter().map(read_garbage);
    rows.map(|row| row.map(|(_, copy, row)| (copy, row))).collect()
}

fn read_garbage((key, value): Row) -> Result<(Vec<u8>, CopyAt, GarbageRow), Fault> {
    let (server_id, blob_id, copy_id) = keys::read_garbage(&key)?;
    Ok((key, CopyAt { server_id, blob_id, copy_id }, GarbageRow::from_bytes(&value)?))
}

pub(crate) fn put_garbage(
    store: &mut dyn Store,
    server: ServerId,
    blob: BlobId,
    copy: CopyId,
    row: &GarbageRow,
) -> Result<(), Fault> {
    write(store, Table::Garbage, &keys::garbage(server, blob, copy), row)
}

/// Whether a garbage row has no copy id, and the index now records a replica of its blob on the same server. Such a row
/// deletes whichever copy of the blob is unreadable at the time, so it could now delete that replica.
pub(crate) fn is_garbage_obsolete(store: &dyn ReadStore, copy: CopyAt) -> Result<bool, Fault> {
    Ok(copy.copy_id == CopyId(0) && super::servers::placement(store, copy.server_id, copy.blob_id)?.is_some())
}

pub(crate) fn delete_garbage(store: &mut dyn Store, server: ServerId, blob: BlobId, copy: CopyId) -> Result<(), Fault> {
    store.delete(Table::Garbage, &keys::garbage(server, blob, copy))
}

pub(crate) fn hold(store: &dyn ReadStore, id: HoldId) -> Result<Option<GarbageHold>, Fault> {
    read(store, Table::Holds, &keys::hold(id))
}

/// The number of holds, counted up to `limit`.
pub(crate) fn count_holds(store: &dyn ReadStore, limit: usize) -> Result<usize, Fault> {
    Ok(store.scan(Table::Holds, &[], None, limit)?.len())
}

/// Holds are few: there is one per running backup.
fn all_holds(store: &dyn ReadStore) -> Result<Vec<GarbageHold>, Fault> {
    let rows = store.scan(Table::Holds, &[], None, MAX_HOLDS_READ)?;
    rows.iter().map(|(_, value)| GarbageHold::from_bytes(value)).collect()
}

/// When the oldest hold began.
pub(crate) fn first_hold_began(store: &dyn ReadStore) -> Result<Option<ClusterTime>, Fault> {
    Ok(all_holds(store)?.iter().map(|hold| hold.since).min())
}

/// When the last hold ends.
pub(crate) fn last_hold_ends(store: &dyn ReadStore) -> Result<Option<ClusterTime>, Fault> {
    Ok(all_holds(store)?.iter().map(|hold| hold.expires_at).max())
}

pub(crate) fn put_hold(store: &mut dyn Store, id: HoldId, hold: &GarbageHold) -> Result<(), Fault> {
    write(store, Table::Holds, &keys::hold(id), hold)?;
    put_expiry(store, hold.expires_at, &ExpiryTarget::Hold(id))
}

pub(crate) fn delete_hold(store: &mut dyn Store, id: HoldId, hold: &GarbageHold) -> Result<(), Fault> {
    store.delete(Table::Holds, &keys::hold(id))?;
    delete_expiry(store, hold.expires_at, &ExpiryTarget::Hold(id))
}

const MAX_HOLDS_READ: usize = 1_000;

/// Maximum copies of an extent, and thus the lowest priority of a repair.
pub(crate) const MAX_COPIES: u8 = 5;

/// The key of a repair. The priority is capped at `MAX_COPIES`.
fn repair_key(copies: u32, at: ExtentAt) -> Vec<u8> {
    keys::repair(u8::try_from(copies).unwrap_or(MAX_COPIES).min(MAX_COPIES), at)
}

pub(crate) fn put_repair(store: &mut dyn Store, copies: u32, at: ExtentAt, repair: &QueuedRepair) -> Result<(), Fault> {
    note_repair(store, repair.since)?;
    write(store, Table::Repairs, &repair_key(copies, at), repair)
}

/// An extent's queued repair. `copies` is the priority stored in `Extent::owed`.
pub(crate) fn repair(store: &dyn ReadStore, copies: u32, at: ExtentAt) -> Result<Option<QueuedRepair>, Fault> {
    read(store, Table::Repairs, &repair_key(copies, at))
}

pub(crate) fn delete_repair(store: &mut dyn Store, copies: u32, at: ExtentAt) -> Result<(), Fault> {
    store.delete(Table::Repairs, &repair_key(copies, at))
}

/// At most `limit` repairs with their keys and extents, starting at the key `from`.
pub(crate) fn repairs_from(
    store: &dyn ReadStore,
    from: &[u8],
    limit: usize,
) -> Result<Vec<(Vec<u8>, ExtentAt, QueuedRepair)>, Fault> {
    let rows = store.scan(Table::Repairs, from, None, limit)?;
    rows.into_iter()
        .map(|(key, value)| {
            let at = keys::read_extent(key.get(1..).unwrap_or_default(), Table::Repairs)?;
            Ok((key, at, QueuedRepair::from_bytes(&value)?))
        })
        .collect()
}

pub(crate) fn sweep(store: &dyn ReadStore, kind: SweepKind) -> Result<Option<Sweep>, Fault> {
    read(store, Table::Sweeps, &keys::sweep(kind))
}

pub(crate) fn put_sweep(store: &mut dyn Store, kind: SweepKind, sweep: &Sweep) -> Result<(), Fault> {
    write(store, Table::Sweeps, &keys::sweep(kind), sweep)
}

pub(crate) fn delete_sweep(store: &mut dyn Store, kind: SweepKind) -> Result<(), Fault> {
    store.delete(Table::Sweeps, &keys::sweep(kind))
}
