//! Reads and writes old file versions (`Versions`), entries in the trash (`Trash`), and each user's storage usage and
//! quota (`Usage`).

use super::keys::{self, ExpiryTarget};
use super::{delete_expiry, put_expiry, read, scan_prefix, write};
use crate::record::Record;
use crate::rows::{OldVersion, TRASH_PARENT, TrashedEntry, Usage};
use crate::{ClusterTime, Fault, FileId, ReadStore, Store, Table, UserId, Version};

pub(crate) fn version(store: &dyn ReadStore, file: FileId, version: Version) -> Result<Option<OldVersion>, Fault> {
    read(store, Table::Versions, &keys::version(file, version))
}

pub(crate) fn put_version(store: &mut dyn Store, file: FileId, old: &OldVersion) -> Result<(), Fault> {
    write(store, Table::Versions, &keys::version(file, old.file.version), old)?;
    if !old.expires() {
        return Ok(());
    }
    put_expiry(store, old.until, &ExpiryTarget::Version(file, old.file.version))
}

pub(crate) fn delete_version(store: &mut dyn Store, file: FileId, old: &OldVersion) -> Result<(), Fault> {
    store.delete(Table::Versions, &keys::version(file, old.file.version))?;
    if !old.expires() {
        return Ok(());
    }
    delete_expiry(store, old.until, &ExpiryTarget::Version(file, old.file.version))
}

/// At most `limit` of the old versions of a file below `below`, the newest first.
pub(crate) fn versions_below(
    store: &dyn ReadStore,
    file: FileId,
    below: Version,
    limit: usize,
) -> Result<Vec<OldVersion>, Fault> {
    let from = keys::after(&keys::version(file, below));
    let rows = scan_prefix(store, Table::Versions, &keys::entry(file), &from, limit)?;
    rows.iter().map(|(_, value)| OldVersion::from_bytes(value)).collect()
}

pub(crate) fn trashed(
    store: &dyn ReadStore,
    owner: UserId,
    deleted_at: ClusterTime,
    file: FileId,
) -> Result<Option<TrashedEntry>, Fault> {
    read(store, Table::Trash, &keys::trashed(owner, deleted_at, file))
}

/// When an owner deleted an entry that is in the trash.
pub(crate) fn trashed_at(store: &dyn ReadStore, owner: UserId, file: FileId) -> Result<Option<ClusterTime>, Fault> {
    let entry = super::entry(store, file)?.filter(|entry| entry.parent == TRASH_PARENT && entry.owner == owner);
    Ok(entry.and_then(|entry| keys::read_trash_name(&entry.name, file)))
}

pub(crate) fn put_trashed(
    store: &mut dyn Store,
    owner: UserId,
    deleted_at: ClusterTime,
    file: FileId,
    row: &TrashedEntry,
) -> Result<(), Fault> {
    write(store, Table::Trash, &keys::trashed(owner, deleted_at, file), row)?;
    put_expiry(store, row.until, &ExpiryTarget::Trash(owner, deleted_at, file))
}

pub(crate) fn delete_trashed(
    store: &mut dyn Store,
    owner: UserId,
    deleted_at: ClusterTime,
    file: FileId,
    row: &TrashedEntry,
) -> Result<(), Fault> {
    store.delete(Table::Trash, &keys::trashed(owner, deleted_at, file))?;
    delete_expiry(store, row.until, &ExpiryTarget::Trash(owner, deleted_at, file))
}

/// At most `limit` entries of an owner's trash, oldest first, starting at the key `from`.
pub(crate) fn trash_of(
    store: &dyn ReadStore,
    owner: UserId,
    from: &[u8],
    limit: usize,
) -> Result<Vec<(ClusterTime, FileId, TrashedEntry)>, Fault> {
    let rows = scan_prefix(store, Table::Trash, &keys::user(owner), from, limit)?;
    rows.iter()
        .map(|(key, value)| {
            let (_, deleted_at, file) = keys::read_trashed(key)?;
            Ok((deleted_at, file, TrashedEntry::from_bytes(value)?))
        })
        .collect()
}

pub(crate) fn usage(store: &dyn ReadStore, user: UserId) -> Result<Usage, Fault> {
    Ok(read(store, Table::Usage, &keys::user(user))?.unwrap_or_default())
}

pub(crate) fn put_usage(store: &mut dyn Store, user: UserId, usage: &Usage) -> Result<(), Fault> {
    if *usage == Usage::default() {
        return store.delete(Table::Usage, &keys::user(user));
    }
    write(store, Table::Usage, &keys::user(user), usage)
}
