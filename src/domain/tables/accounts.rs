//! Reads and writes invitations (`Invites`), access keys (`AccessKeys`), account removals in progress (`Removals`) and
//! the audit log (`Audit`).

use super::keys::{self, ExpiryTarget};
use super::{delete_expiry, put_expiry, read, scan_prefix, write};
use crate::record::Record;
use crate::rows::{AccessKeyRow, AccountRemoval, AuditRow, AuditState, EmptyRow, Invite};
use crate::{AccessKey, Fault, ReadStore, Sha256, Store, Table, UserId};

pub(crate) fn invite(store: &dyn ReadStore, hash: &Sha256) -> Result<Option<Invite>, Fault> {
    read(store, Table::Invites, &hash.0)
}

/// At most `limit` invitations, in no particular order.
pub(crate) fn invites(store: &dyn ReadStore, limit: usize) -> Result<Vec<(Sha256, Invite)>, Fault> {
    let rows = store.scan(Table::Invites, &[], None, limit)?;
    rows.into_iter()
        .map(|(key, value)| Ok((keys::read_digest(&key, Table::Invites)?, Invite::from_bytes(&value)?)))
        .collect()
}

pub(crate) fn put_invite(store: &mut dyn Store, hash: &Sha256, invite: &Invite) -> Result<(), Fault> {
    write(store, Table::Invites, &hash.0, invite)?;
    put_expiry(store, invite.expires_at, &ExpiryTarget::Invite(*hash))
}

pub(crate) fn delete_invite(store: &mut dyn Store, hash: &Sha256, invite: &Invite) -> Result<(), Fault> {
    store.delete(Table::Invites, &hash.0)?;
    delete_expiry(store, invite.expires_at, &ExpiryTarget::Invite(*hash))
}

pub(crate) fn access_key(store: &dyn ReadStore, key: AccessKey) -> Result<Option<AccessKeyRow>, Fault> {
    read(store, Table::AccessKeys, &keys::access_key(key))
}

pub(crate) fn put_access_key(store: &mut dyn Store, key: AccessKey, row: &AccessKeyRow) -> Result<(), Fault> {
    write(store, Table::AccessKeys, &keys::access_key(key), row)?;
    write(store, Table::AccessKeysByUser, &keys::access_key_by_user(row.user, key), &EmptyRow {})?;
    row.expires_at.map_or(Ok(()), |at| put_expiry(store, at, &ExpiryTarget::Key(key)))
}

pub(crate) fn delete_access_key(store: &mut dyn Store, key: AccessKey, row: &AccessKeyRow) -> Result<(), Fault> {
    store.delete(Table::AccessKeys, &keys::access_key(key))?;
    store.delete(Table::AccessKeysByUser, &keys::access_key_by_user(row.user, key))?;
    row.expires_at.map_or(Ok(()), |at| delete_expiry(store, at, &ExpiryTarget::Key(key)))
}

/// At most `limit` access keys of a user, in no particular order.
pub(crate) fn keys_of(store: &dyn ReadStore, user: UserId, limit: usize) -> Result<Vec<AccessKey>, Fault> {
    let rows = scan_prefix(store, Table::AccessKeysByUser, &keys::user(user), &[], limit)?;
    rows.iter().map(|(key, _)| Ok(keys::read_access_key_by_user(key)?.1)).collect()
}

/// Maximum concurrent account removals. Their rows are held in memory, and one scan reads them all.
pub(crate) const MAX_REMOVALS: usize = 16;

pub(crate) fn removal(store: &dyn ReadStore, user: UserId) -> Result<Option<AccountRemoval>, Fault> {
    read(store, Table::Removals, &keys::user(user))
}

/// All removals in progress, sorted by user id.
pub(crate) fn removals(store: &dyn ReadStore) -> Result<Vec<(UserId, AccountRemoval)>, Fault> {
    let rows = store.scan(Table::Removals, &[], None, MAX_REMOVALS)?;
    rows.iter()
        .map(|(key, value)| Ok((UserId(keys::read_u64(key, Table::Removals)?), AccountRemoval::from_bytes(value)?)))
        .collect()
}

pub(crate) fn put_removal(store: &mut dyn Store, user: UserId, removal: &AccountRemoval) -> Result<(), Fault> {
    write(store, Table::Removals, &keys::user(user), removal)
}

pub(crate) fn delete_removal(store: &mut dyn Store, user: UserId) -> Result<(), Fault> {
    store.delete(Table::Removals, &keys::user(user))
}

pub(crate) fn audit_state(store: &dyn ReadStore) -> Result<AuditState, Fault> {
    Ok(read(store, Table::Meta, keys::meta::AUDIT)?.unwrap_or_default())
}

pub(crate) fn put_audit_state(store: &mut dyn Store, state: &AuditState) -> Result<(), Fault> {
    write(store, Table::Meta, keys::meta::AUDIT, state)
}

/// The encoded audit row, over which its hash is computed.
pub(crate) fn audit_bytes(store: &dyn ReadStore, number: u64) -> Result<Option<Vec<u8>>, Fault> {
    store.get(Table::Audit, &keys::audit(number))
}

/// At most `limit` encoded audit rows, starting at the number `from`.
pub(crate) fn audit_from(store: &dyn ReadStore, from: u64, limit: usize) -> Result<Vec<(u64, Vec<u8>)>, Fault> {
    let rows = store.scan(Table::Audit, &keys::audit(from), None, limit)?;
    rows.into_iter().map(|(key, value)| Ok((keys::read_u64(&key, Table::Audit)?, value))).collect()
}

/// Writes an audit row and returns its encoding.
pub(crate) fn put_audit(store: &mut dyn Store, number: u64, row: &AuditRow) -> Result<Vec<u8>, Fault> {
    let bytes = row.to_bytes();
    store.put(Table::Audit, &keys::audit(number), &bytes)?;
    Ok(bytes)
}

pub(crate) fn delete_audit(store: &mut dyn Store, number: u64) -> Result<(), Fault> {
    store.delete(Table::Audit, &keys::audit(number))
}
