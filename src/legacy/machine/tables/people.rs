use super::keys::{self, LegacyExpiry};
use super::{delete_expiry, put_expiry, read, stretch, write};
use crate::machine::record::{Nothing, Number};
use crate::machine::rows::{Grant, Lock, Token, User};
use crate::machine::{Fault, Fence, FileId, Permission, ReadStore, Sha256, Store, Table, UserId};

pub(crate) fn user(store: &dyn ReadStore, id: UserId) -> Result<Option<User>, Fault> {
    read(store, Table::Users, &keys::user(id))
}

pub(crate) fn user_id(store: &dyn ReadStore, username: &str) -> Result<Option<UserId>, Fault> {
    Ok(read::<Number>(store, Table::Usernames, username.as_bytes())?.map(|id| UserId(id.0)))
}

pub(crate) fn put_user(store: &mut dyn Store, user: &User) -> Result<(), Fault> {
    write(store, Table::Users, &keys::user(user.user_id), user)?;
    write(store, Table::Usernames, user.username.as_bytes(), &Number(user.user_id.0))
}

pub(crate) fn token(store: &dyn ReadStore, hash: &Sha256) -> Result<Option<Token>, Fault> {
    read(store, Table::Tokens, &hash.0)
}

pub(crate) fn put_token(store: &mut dyn Store, hash: &Sha256, token: &Token) -> Result<(), Fault> {
    write(store, Table::Tokens, &hash.0, token)?;
    put_expiry(store, token.expires_at, &LegacyExpiry::Session(*hash))
}

pub(crate) fn delete_token(store: &mut dyn Store, hash: &Sha256, token: &Token) -> Result<(), Fault> {
    store.delete(Table::Tokens, &hash.0)?;
    delete_expiry(store, token.expires_at, &LegacyExpiry::Session(*hash))
}

pub(crate) fn grant(store: &dyn ReadStore, user: UserId, file: FileId) -> Result<Option<Permission>, Fault> {
    read(store, Table::Grants, &keys::grant(user, file))
}

pub(crate) fn put_grant(store: &mut dyn Store, grant: &Grant) -> Result<(), Fault> {
    write(store, Table::Grants, &keys::grant(grant.user, grant.file_id), &grant.permission)?;
    write(store, Table::GrantsByFile, &keys::grant_by_file(grant.file_id, grant.user), &Nothing)
}

pub(crate) fn delete_grant(store: &mut dyn Store, user: UserId, file: FileId) -> Result<(), Fault> {
    store.delete(Table::Grants, &keys::grant(user, file))?;
    store.delete(Table::GrantsByFile, &keys::grant_by_file(file, user))
}

pub(crate) fn grantees(store: &dyn ReadStore, file: FileId, limit: usize) -> Result<Vec<UserId>, Fault> {
    let rows = stretch(store, Table::GrantsByFile, &keys::entry(file), &[], limit)?;
    rows.into_iter().map(|(key, _)| Ok(UserId(keys::read_pair(&key, Table::GrantsByFile)?.1))).collect()
}

pub(crate) fn lock(store: &dyn ReadStore, file: FileId) -> Result<Option<Lock>, Fault> {
    read(store, Table::Locks, &keys::lock(file))
}

pub(crate) fn locked_file(store: &dyn ReadStore, owner: UserId, fence: Fence) -> Result<Option<FileId>, Fault> {
    Ok(read::<Number>(store, Table::LocksByOwner, &keys::lock_by_owner(owner, fence))?.map(|id| FileId(id.0)))
}

pub(crate) fn put_lock(store: &mut dyn Store, file: FileId, lock: &Lock) -> Result<(), Fault> {
    write(store, Table::Locks, &keys::lock(file), lock)?;
    write(store, Table::LocksByOwner, &keys::lock_by_owner(lock.owner, lock.fence), &Number(file.0))?;
    put_expiry(store, lock.expires_at, &LegacyExpiry::Lock(file))
}

pub(crate) fn delete_lock(store: &mut dyn Store, file: FileId, lock: &Lock) -> Result<(), Fault> {
    store.delete(Table::Locks, &keys::lock(file))?;
    store.delete(Table::LocksByOwner, &keys::lock_by_owner(lock.owner, lock.fence))?;
    delete_expiry(store, lock.expires_at, &LegacyExpiry::Lock(file))
}
