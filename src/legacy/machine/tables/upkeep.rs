use super::keys::{self, LegacyExpiry};
use super::{delete_expiry, put_expiry, read, write};
use crate::machine::rows::{Garbage, LegacyBackupHold, Repair, Sweep, SweepKind};
use crate::machine::{BlobId, CopyId, Fault, FileId, HoldId, ReadStore, ServerId, Store, Table};

pub(crate) fn garbage(
    store: &dyn ReadStore,
    server: ServerId,
    blob: BlobId,
    copy: CopyId,
) -> Result<Option<Garbage>, Fault> {
    read(store, Table::Garbage, &keys::garbage(server, blob, copy))
}

pub(crate) fn put_garbage(
    store: &mut dyn Store,
    server: ServerId,
    blob: BlobId,
    copy: CopyId,
    row: &Garbage,
) -> Result<(), Fault> {
    write(store, Table::Garbage, &keys::garbage(server, blob, copy), row)
}

pub(crate) fn delete_garbage(store: &mut dyn Store, server: ServerId, blob: BlobId, copy: CopyId) -> Result<(), Fault> {
    store.delete(Table::Garbage, &keys::garbage(server, blob, copy))
}

pub(crate) fn hold(store: &dyn ReadStore, id: HoldId) -> Result<Option<LegacyBackupHold>, Fault> {
    read(store, Table::Holds, &keys::hold(id))
}

pub(crate) fn holds(store: &dyn ReadStore, limit: usize) -> Result<usize, Fault> {
    Ok(store.scan(Table::Holds, &[], None, limit)?.len())
}

pub(crate) fn put_hold(store: &mut dyn Store, id: HoldId, hold: &LegacyBackupHold) -> Result<(), Fault> {
    write(store, Table::Holds, &keys::hold(id), hold)?;
    put_expiry(store, hold.expires_at, &LegacyExpiry::Hold(id))
}

pub(crate) fn delete_hold(store: &mut dyn Store, id: HoldId, hold: &LegacyBackupHold) -> Result<(), Fault> {
    store.delete(Table::Holds, &keys::hold(id))?;
    delete_expiry(store, hold.expires_at, &LegacyExpiry::Hold(id))
}
pub(crate) const MAX_COPIES: u8 = 5;

pub(crate) fn put_repair(store: &mut dyn Store, copies: u8, file: FileId, repair: &Repair) -> Result<(), Fault> {
    write(store, Table::Repairs, &keys::repair(copies.min(MAX_COPIES), file), repair)
}

pub(crate) fn repair(store: &dyn ReadStore, file: FileId) -> Result<Option<(u8, Repair)>, Fault> {
    for copies in 0..=MAX_COPIES {
        if let Some(repair) = read(store, Table::Repairs, &keys::repair(copies, file))? {
            return Ok(Some((copies, repair)));
        }
    }
    Ok(None)
}

pub(crate) fn delete_repairs(store: &mut dyn Store, file: FileId) -> Result<(), Fault> {
    if let Some((copies, _)) = repair(store, file)? {
        store.delete(Table::Repairs, &keys::repair(copies, file))?;
    }
    Ok(())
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
