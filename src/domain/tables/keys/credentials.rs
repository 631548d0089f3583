//! The table keys of sessions, identities and access keys. Numbers in parentheses are lengths in bytes.

use super::{damaged_key, read_digest, split_u64};
use crate::rows::OidcIdentity;
use crate::{AccessKey, Fault, Sha256, Table, UserId};

/// `Sessions`: user (8), SHA-256 of the token (32). A user's sessions are contiguous.
pub(crate) fn session(user: UserId, hash: &Sha256) -> Vec<u8> {
    [&user.0.to_be_bytes()[..], &hash.0].concat()
}

pub(crate) fn read_session(key: &[u8]) -> Result<(UserId, Sha256), Fault> {
    let (user, hash) = split_u64(key, Table::Sessions)?;
    Ok((UserId(user), read_digest(hash, Table::Sessions)?))
}

/// `Identities`: issuer, a zero byte, subject. Neither has a zero byte.
pub(crate) fn identity(identity: &OidcIdentity) -> Vec<u8> {
    [identity.issuer.as_bytes(), &[0], identity.subject.as_bytes()].concat()
}

/// `AccessKeys`: access key (16).
pub(crate) fn access_key(key: AccessKey) -> [u8; 16] {
    key.0.to_be_bytes()
}

pub(crate) fn read_access_key(key: &[u8], table: Table) -> Result<AccessKey, Fault> {
    key.try_into().map(u128::from_be_bytes).map(AccessKey).map_err(|_| damaged_key(table))
}

/// `AccessKeysByUser`: user (8), access key (16). A user's keys are contiguous.
pub(crate) fn access_key_by_user(user: UserId, key: AccessKey) -> Vec<u8> {
    [&user.0.to_be_bytes()[..], &access_key(key)].concat()
}

pub(crate) fn read_access_key_by_user(key: &[u8]) -> Result<(UserId, AccessKey), Fault> {
    let (user, key) = split_u64(key, Table::AccessKeysByUser)?;
    Ok((UserId(user), read_access_key(key, Table::AccessKeysByUser)?))
}
