//! Looks up access keys for authentication, and lists a user's keys.

use super::MAX_PAGE;
use crate::rows::{AccessKeyRow, LinkTerms};
use crate::rule_error::split_rejection;
use crate::rules::{self, BulkAccess, EntryDescriber};
use crate::{AccessKey, AccessScope, ClusterTime, Fault, FileId, FilePath, ReadStore, UserId, WallTime, tables};

/// An access key that is currently valid. The node must still verify the caller's secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidAccessKey {
    pub scope: AccessScope,
    /// The name of the key's user.
    pub username: String,
    pub sealed: Vec<u8>,
    pub wall_expires_at: Option<WallTime>,
    /// The time of last use, accurate to a day.
    pub wall_seen_at: Option<WallTime>,
    /// If set, the key works only as a link.
    pub terms: Option<LinkTerms>,
    /// The key's ID and secret were supplied by a user.
    pub is_imported: bool,
}

/// An access key, if it is still valid. `floor` is this node's estimate of cluster time, like `local_now` in
/// [`session`](super::session).
///
/// # Errors
/// When the storage fails.
pub fn access_key(store: &dyn ReadStore, key: AccessKey, floor: ClusterTime) -> Result<Option<ValidAccessKey>, Fault> {
    let now = floor.max(tables::cluster_time(store)?);
    let Ok((row, user)) = split_rejection(rules::valid_key(store, key, now))? else { return Ok(None) };
    Ok(Some(ValidAccessKey {
        scope: rules::scope_of(key, &row),
        username: user.username,
        sealed: row.sealed,
        wall_expires_at: row.wall_expires_at,
        wall_seen_at: row.wall_seen_at,
        terms: row.terms,
        is_imported: row.imported_id.is_some(),
    }))
}

/// An access key as its user sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessKeyStat {
    pub access_key: AccessKey,
    pub row: AccessKeyRow,
    /// The owner's name and the path of the entry that the key is bound to. `None` if the key is unbound or its user
    /// cannot access that entry.
    pub place: Option<(String, FilePath)>,
}

/// A user's valid access keys, newest first.
///
/// # Errors
/// When the storage fails.
pub fn access_keys(store: &dyn ReadStore, user: UserId, floor: ClusterTime) -> Result<Vec<AccessKeyStat>, Fault> {
    let now = floor.max(tables::cluster_time(store)?);
    let (mut describer, mut access) = (EntryDescriber::new(store), BulkAccess::default());
    let mut found = Vec::new();
    for access_key in tables::keys_of(store, user, MAX_PAGE)? {
        let Ok((row, _)) = split_rejection(rules::valid_key(store, access_key, now))? else { continue };
        let place = row
            .bound_to
            .map(|entry| bound_location(store, &mut describer, &mut access, user, entry))
            .transpose()?
            .flatten();
        found.push(AccessKeyStat { access_key, row, place });
    }
    found.sort_by_key(|key| std::cmp::Reverse((key.row.wall_created_at, key.access_key)));
    Ok(found)
}

fn bound_location(
    store: &dyn ReadStore,
    describer: &mut EntryDescriber<'_>,
    access: &mut BulkAccess,
    user: UserId,
    entry: FileId,
) -> Result<Option<(String, FilePath)>, Fault> {
    let Some(entry) = tables::entry(store, entry)? else { return Ok(None) };
    // The list has no pages, and must show every key so that it can be revoked. When the work limit is reached, keys
    // are therefore still listed, but locations in other users' trees are omitted.
    if entry.owner != user && access.allowance.is_spent(store)? {
        return Ok(None);
    }
    let Some(resolved) = access.resolve(store, user, &entry)? else { return Ok(None) };
    Ok(Some((describer.username(resolved.entry.owner)?, resolved.path)))
}
