//! Looks up the grants that a user has, directly or through groups.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use super::group_grants::GroupGrants;
use crate::{Fault, FileId, GroupId, Permission, ReadStore, UserId, tables};

/// Up to this many groups are looked up one by one. For a user in more groups, the entry's grantees are read first,
/// since most entries have none.
const MAX_DIRECT_LOOKUPS: usize = 4;

/// A user and the user's groups. The groups are read once, at the first lookup of a grant, so a user without groups
/// costs one extra read per page.
#[derive(Debug)]
pub(crate) struct ShareRecipient {
    pub(super) user: UserId,
    groups: OnceCell<Vec<GroupId>>,
}

impl ShareRecipient {
    pub(crate) const fn new(user: UserId) -> Self {
        Self { user, groups: OnceCell::new() }
    }

    fn groups(&self, store: &dyn ReadStore) -> Result<&[GroupId], Fault> {
        if let Some(groups) = self.groups.get() {
            return Ok(groups);
        }
        let groups = tables::groups_of(store, self.user)?;
        Ok(self.groups.get_or_init(|| groups))
    }

    /// The most rows that [`Self::granted`] reads for an entry.
    pub(super) fn rows_for(&self, store: &dyn ReadStore, id: FileId) -> Result<usize, Fault> {
        let groups = self.groups(store)?.len();
        Ok(1 + if groups > MAX_DIRECT_LOOKUPS { 2 + 3 * tables::grantees(store, id, groups)?.len() } else { groups })
    }

    /// The highest permission granted on the entry itself.
    pub(super) fn granted(&self, store: &dyn ReadStore, id: FileId) -> Result<Option<Permission>, Fault> {
        let own = tables::grant(store, self.user, id)?;
        if own == Some(Permission::Write) {
            return Ok(own);
        }
        let groups = self.groups(store)?;
        if groups.len() <= MAX_DIRECT_LOOKUPS {
            return Ok(best_of(store, groups, id)?.or(own));
        }
        let best = GroupGrants::with(store, self.user, |cache| {
            if let Some(all) = &cache.all {
                return Ok(all.get(&id).copied());
            }
            let grantees = tables::grantees(store, id, groups.len())?;
            cache.count(store, groups, grantees.len())?;
            if grantees.len() == groups.len() {
                return best_of(store, groups, id);
            }
            let grantee_groups = grantees.into_iter().map(|grantee| GroupId(grantee.0));
            best_of(store, &Vec::from_iter(grantee_groups.filter(|group| groups.binary_search(group).is_ok())), id)
        });
        Ok(best?.or(own))
    }

    /// At most `limit` distinct entries that are shared with the user, sorted by id and starting at `from`.
    pub(crate) fn received(&self, store: &dyn ReadStore, from: FileId, limit: usize) -> Result<Vec<FileId>, Fault> {
        let mut found = BTreeSet::new();
        let groups = self.groups(store)?.iter().map(|group| group.grantee());
        for grantee in std::iter::once(self.user).chain(groups) {
            found.extend(accepted(store, grantee, from, limit)?);
        }
        Ok(found.into_iter().take(limit).collect())
    }
}

/// The best grant on an entry to any of `groups`.
fn best_of(store: &dyn ReadStore, groups: &[GroupId], id: FileId) -> Result<Option<Permission>, Fault> {
    let mut best = None;
    for group in groups {
        match tables::grant(store, group.grantee(), id)? {
            Some(Permission::Write) => return Ok(Some(Permission::Write)),
            permission => best = best.or(permission),
        }
    }
    Ok(best)
}

/// At most `limit` entries on which `grantee` has an accepted grant, sorted by id and starting at `from`.
fn accepted(store: &dyn ReadStore, grantee: UserId, mut from: FileId, limit: usize) -> Result<Vec<FileId>, Fault> {
    let mut found = Vec::new();
    loop {
        let grants = tables::grants_of(store, grantee, from, limit)?;
        found.extend(grants.iter().filter(|grant| !grant.waits).map(|grant| grant.file_id));
        match grants.last() {
            Some(last) if grants.len() == limit && found.len() < limit => {
                from = FileId(last.file_id.0.saturating_add(1))
            }
            _ => break,
        }
    }
    found.truncate(limit);
    Ok(found)
}

/// Whether a new share stays pending until it is accepted: the recipient has chosen that, and has no group in common
/// with the owner.
pub(crate) fn needs_acceptance(store: &dyn ReadStore, owner: UserId, recipient: UserId) -> Result<bool, Fault> {
    if !tables::user(store, recipient)?.is_some_and(|user| user.asks_first) {
        return Ok(false);
    }
    let recipient_groups = tables::groups_of(store, recipient)?;
    Ok(tables::groups_of(store, owner)?.iter().all(|group| recipient_groups.binary_search(group).is_err()))
}
