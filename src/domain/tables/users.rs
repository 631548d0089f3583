//! Reads and writes accounts, login sessions, grants (shares) and locks, together with their secondary indexes. Each
//! lock is identified by its *fence*, a number that increases with every new lock.

use super::keys::{self, ExpiryTarget};
use super::{delete_expiry, put_expiry, read, scan_prefix, write};
use crate::record::Record;
use crate::rows::{DepthRow, EmptyRow, Grant, GrantRow, Lock, NumberRow, OidcIdentity, SessionRow, User};
use crate::{Depth, Fault, Fence, FileId, Permission, ReadStore, Sha256, Store, Table, UserId};

pub(crate) fn user(store: &dyn ReadStore, id: UserId) -> Result<Option<User>, Fault> {
    read(store, Table::Users, &keys::user(id))
}

pub(crate) fn user_id(store: &dyn ReadStore, username: &str) -> Result<Option<UserId>, Fault> {
    Ok(read::<NumberRow>(store, Table::Usernames, username.as_bytes())?.map(|id| UserId(id.0)))
}

pub(crate) fn user_id_by_identity(store: &dyn ReadStore, identity: &OidcIdentity) -> Result<Option<UserId>, Fault> {
    Ok(read::<NumberRow>(store, Table::Identities, &keys::identity(identity))?.map(|id| UserId(id.0)))
}

/// If the user's identity has changed, the caller must delete the old one first.
pub(crate) fn put_user(store: &mut dyn Store, user: &User) -> Result<(), Fault> {
    write(store, Table::Users, &keys::user(user.user_id), user)?;
    if let Some(identity) = &user.identity {
        write(store, Table::Identities, &keys::identity(identity), &NumberRow(user.user_id.0))?;
    }
    if let Some(at) = user.unused_until {
        put_expiry(store, at, &ExpiryTarget::Unused(user.user_id))?;
    }
    write(store, Table::Usernames, user.username.as_bytes(), &NumberRow(user.user_id.0))
}

/// Deletes an account, which must own nothing any more.
pub(crate) fn delete_user(store: &mut dyn Store, user: &User) -> Result<(), Fault> {
    store.delete(Table::Users, &keys::user(user.user_id))?;
    if let Some(identity) = &user.identity {
        delete_identity(store, identity)?;
    }
    if let Some(at) = user.unused_until {
        delete_expiry(store, at, &ExpiryTarget::Unused(user.user_id))?;
    }
    store.delete(Table::Usernames, user.username.as_bytes())
}

pub(crate) fn delete_identity(store: &mut dyn Store, identity: &OidcIdentity) -> Result<(), Fault> {
    store.delete(Table::Identities, &keys::identity(identity))
}

pub(crate) fn token(store: &dyn ReadStore, hash: &Sha256) -> Result<Option<SessionRow>, Fault> {
    read(store, Table::Tokens, &hash.0)
}

pub(crate) fn put_token(store: &mut dyn Store, hash: &Sha256, token: &SessionRow) -> Result<(), Fault> {
    write(store, Table::Tokens, &hash.0, token)?;
    write(store, Table::Sessions, &keys::session(token.user, hash), &EmptyRow {})?;
    put_expiry(store, token.expires_at, &ExpiryTarget::Session(*hash))
}

pub(crate) fn delete_token(store: &mut dyn Store, hash: &Sha256, token: &SessionRow) -> Result<(), Fault> {
    store.delete(Table::Tokens, &hash.0)?;
    store.delete(Table::Sessions, &keys::session(token.user, hash))?;
    delete_expiry(store, token.expires_at, &ExpiryTarget::Session(*hash))
}

/// At most `limit` hashes of a user's session tokens that start with `hash_prefix`, in no particular order.
pub(crate) fn sessions_of(
    store: &dyn ReadStore,
    user: UserId,
    hash_prefix: &[u8],
    limit: usize,
) -> Result<Vec<Sha256>, Fault> {
    let prefix = [&keys::user(user)[..], hash_prefix].concat();
    let rows = scan_prefix(store, Table::Sessions, &prefix, &[], limit)?;
    rows.iter().map(|(key, _)| Ok(keys::read_session(key)?.1)).collect()
}

/// The permission of a user or group from a grant on the entry itself. Pending grants are ignored.
pub(crate) fn grant(store: &dyn ReadStore, user: UserId, file: FileId) -> Result<Option<Permission>, Fault> {
    Ok(any_grant(store, user, file)?.filter(|grant| !grant.waits).map(|grant| grant.permission))
}

/// A grant, whether it is accepted or pending.
pub(crate) fn any_grant(store: &dyn ReadStore, user: UserId, file_id: FileId) -> Result<Option<Grant>, Fault> {
    let row = read::<GrantRow>(store, Table::Grants, &keys::grant(user, file_id))?;
    Ok(row.map(|GrantRow { permission, waits }| Grant { user, file_id, permission, waits }))
}

pub(crate) fn put_grant(store: &mut dyn Store, grant: &Grant) -> Result<(), Fault> {
    let row = GrantRow { permission: grant.permission, waits: grant.waits };
    write(store, Table::Grants, &keys::grant(grant.user, grant.file_id), &row)?;
    write(store, Table::GrantsByFile, &keys::grant_by_file(grant.file_id, grant.user), &EmptyRow {})
}

pub(crate) fn delete_grant(store: &mut dyn Store, user: UserId, file: FileId) -> Result<(), Fault> {
    store.delete(Table::Grants, &keys::grant(user, file))?;
    store.delete(Table::GrantsByFile, &keys::grant_by_file(file, user))
}

/// At most `limit` grants to a user, including pending ones, sorted by file id and starting at `from`.
pub(crate) fn grants_of(store: &dyn ReadStore, user: UserId, from: FileId, limit: usize) -> Result<Vec<Grant>, Fault> {
    let rows = scan_prefix(store, Table::Grants, &keys::user(user), &keys::grant(user, from), limit)?;
    rows.into_iter()
        .map(|(key, value)| {
            let (user, file) = keys::read_pair(&key, Table::Grants)?;
            let GrantRow { permission, waits } = GrantRow::from_bytes(&value)?;
            Ok(Grant { user: UserId(user), file_id: FileId(file), permission, waits })
        })
        .collect()
}

/// The entry with the lowest id, from `from` on, that has a grant of its own.
pub(crate) fn next_shared(store: &dyn ReadStore, from: FileId) -> Result<Option<FileId>, Fault> {
    let rows = store.scan(Table::GrantsByFile, &keys::grant_by_file(from, UserId(0)), None, 1)?;
    rows.first().map(|(key, _)| Ok(FileId(keys::read_pair(key, Table::GrantsByFile)?.0))).transpose()
}

/// At most `limit` users and groups that have a grant on the entry itself.
pub(crate) fn grantees(store: &dyn ReadStore, file: FileId, limit: usize) -> Result<Vec<UserId>, Fault> {
    let rows = scan_prefix(store, Table::GrantsByFile, &keys::entry(file), &[], limit)?;
    rows.into_iter().map(|(key, _)| Ok(UserId(keys::read_pair(&key, Table::GrantsByFile)?.1))).collect()
}

/// The locks on an entry, oldest first: one exclusive lock, or shared ones.
pub(crate) fn locks(store: &dyn ReadStore, file: FileId) -> Result<Vec<Lock>, Fault> {
    let Some(mut first) = read::<Lock>(store, Table::Locks, &keys::lock(file))? else { return Ok(Vec::new()) };
    let mut locks = std::mem::take(&mut first.others);
    locks.insert(0, first);
    Ok(locks)
}

/// The lock on an entry that has this fence.
pub(crate) fn lock(store: &dyn ReadStore, file: FileId, fence: Fence) -> Result<Option<Lock>, Fault> {
    Ok(locks(store, file)?.into_iter().find(|lock| lock.fence == fence))
}

/// The depth of a directory's lock, if it has one. Every change checks this for all ancestors, so the table is held in
/// memory.
pub(crate) fn locked_depth(store: &dyn ReadStore, directory: FileId) -> Result<Option<Depth>, Fault> {
    Ok(read::<DepthRow>(store, Table::LockedDirectories, &keys::lock(directory))?.map(|row| row.0))
}

/// The entry that a user has locked with this fence.
pub(crate) fn locked_file(store: &dyn ReadStore, owner: UserId, fence: Fence) -> Result<Option<FileId>, Fault> {
    Ok(read::<NumberRow>(store, Table::LocksByOwner, &keys::lock_by_owner(owner, fence))?.map(|id| FileId(id.0)))
}

/// At most `limit` locks of a user by fence, from `from` on.
pub(crate) fn locks_of(
    store: &dyn ReadStore,
    owner: UserId,
    from: Fence,
    limit: usize,
) -> Result<Vec<(Fence, FileId)>, Fault> {
    let rows = scan_prefix(store, Table::LocksByOwner, &keys::user(owner), &keys::lock_by_owner(owner, from), limit)?;
    rows.into_iter()
        .map(|(key, value)| {
            let fence = keys::read_pair(&key, Table::LocksByOwner)?.1;
            Ok((Fence(fence), FileId(NumberRow::from_bytes(&value)?.0)))
        })
        .collect()
}

/// At most `limit` files and directories of a tree that are locked.
pub(crate) fn locked_in_tree(store: &dyn ReadStore, tree: UserId, limit: usize) -> Result<Vec<FileId>, Fault> {
    let rows = scan_prefix(store, Table::LocksByTree, &keys::user(tree), &[], limit)?;
    rows.iter().map(|(key, _)| Ok(FileId(keys::read_pair(key, Table::LocksByTree)?.1))).collect()
}

/// Writes a lock's four rows: by entry, by owner and fence, by tree, and by expiry time. A lock on a directory has a
/// fifth, for its depth. Shared locks on one entry use the same rows by entry and by tree. If they expire at the same
/// time, they also use the same expiry row.
pub(crate) fn put_lock(store: &mut dyn Store, file: FileId, lock: &Lock) -> Result<(), Fault> {
    let mut all = other_locks(store, file, lock)?;
    all.insert(all.partition_point(|other| other.fence < lock.fence), lock.clone());
    write_locks(store, file, &all)?;
    write(store, Table::LocksByOwner, &keys::lock_by_owner(lock.owner, lock.fence), &NumberRow(file.0))?;
    write(store, Table::LocksByTree, &keys::lock_by_tree(lock.tree, file), &EmptyRow {})?;
    put_expiry(store, lock.expires_at, &ExpiryTarget::Lock(file))
}

/// The shared locks that an entry has beside this one.
fn other_locks(store: &dyn ReadStore, file: FileId, lock: &Lock) -> Result<Vec<Lock>, Fault> {
    let mut others = if lock.shared { locks(store, file)? } else { Vec::new() };
    others.retain(|other| other.fence != lock.fence);
    Ok(others)
}

fn write_locks(store: &mut dyn Store, file: FileId, all: &[Lock]) -> Result<(), Fault> {
    if let Some(depth) = all.iter().filter_map(|lock| lock.depth).max() {
        write(store, Table::LockedDirectories, &keys::lock(file), &DepthRow(depth))?;
    }
    let Some((first, others)) = all.split_first() else { return Ok(()) };
    write(store, Table::Locks, &keys::lock(file), &Lock { others: others.to_vec(), ..first.clone() })
}

/// Ends one lock. Other shared locks on the entry stay.
pub(crate) fn delete_lock(store: &mut dyn Store, file: FileId, lock: &Lock) -> Result<(), Fault> {
    let others = other_locks(store, file, lock)?;
    if !others.is_empty() {
        write_locks(store, file, &others)?;
        if others.iter().all(|other| other.expires_at != lock.expires_at) {
            delete_expiry(store, lock.expires_at, &ExpiryTarget::Lock(file))?;
        }
        return store.delete(Table::LocksByOwner, &keys::lock_by_owner(lock.owner, lock.fence));
    }
    if lock.depth.is_some() {
        store.delete(Table::LockedDirectories, &keys::lock(file))?;
    }
    store.delete(Table::Locks, &keys::lock(file))?;
    store.delete(Table::LocksByOwner, &keys::lock_by_owner(lock.owner, lock.fence))?;
    store.delete(Table::LocksByTree, &keys::lock_by_tree(lock.tree, file))?;
    delete_expiry(store, lock.expires_at, &ExpiryTarget::Lock(file))
}
