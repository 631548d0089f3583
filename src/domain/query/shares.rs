//! Queries for the shares of an entry, and for those that a user has granted or received.

use super::budget::ReadBudget;
use super::cursor::{CursorKind, PageCursor};
use super::{MAX_PAGE, QueryResult, StatPage};
use crate::rule_error::{RuleError, require, split_rejection};
use crate::rules::{self, EntryDescriber, ShareRecipient};
use crate::terms::FileRef;
use crate::{Fault, FileId, FilePath, GroupId, Permission, ReadStore, RejectionKind, UserId, tables};

/// Grants per scan, for the user and for each group.
const SCAN_BATCH: usize = 64;

/// A user's or group's permission on an entry, from a share of the entry or of an ancestor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStat {
    /// The name of the user or group.
    pub username: String,
    pub group: bool,
    pub permission: Permission,
    /// The shared entry.
    pub file_id: FileId,
    pub path: FilePath,
    /// The user has not accepted the share yet.
    pub waits: bool,
}

/// A share that its recipient has neither accepted nor declined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingShareStat {
    pub file_id: FileId,
    /// The owner's username.
    pub owner: String,
    /// The last path component; empty for the owner's root.
    pub name: String,
    /// The size in bytes; `None` for a directory.
    pub size: Option<u64>,
    pub permission: Permission,
}

/// The grants on an entry, followed by those on its ancestors. At most 1,000.
///
/// # Errors
/// When the storage fails.
pub fn shares(store: &dyn ReadStore, user: UserId, file: &FileRef) -> QueryResult<Vec<ShareStat>> {
    split_rejection(find_shares(store, user, file))
}

fn find_shares(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<Vec<ShareStat>, RuleError> {
    rules::logged_in_account(store, user)?;
    let resolved = rules::resolve(store, user, file)?;
    require(
        resolved.is_owner(),
        RejectionKind::Forbidden,
        "only the owner can see who has access to this file or directory",
    )?;
    let mut describer = EntryDescriber::new(store);
    let mut found = Vec::new();
    let mut path = resolved.path.components().to_vec();
    for file_id in std::iter::once(resolved.entry.file_id).chain(resolved.ancestors) {
        let Some(shared) = FilePath::from_components(path.clone()) else { break };
        for grantee in tables::grantees(store, file_id, MAX_PAGE - found.len())? {
            found.extend(share(store, &mut describer, grantee, file_id, &shared)?);
        }
        path.pop();
    }
    Ok(found)
}

fn share(
    store: &dyn ReadStore,
    describer: &mut EntryDescriber<'_>,
    grantee: UserId,
    file_id: FileId,
    path: &FilePath,
) -> Result<Option<ShareStat>, Fault> {
    let Some(grant) = tables::any_grant(store, grantee, file_id)? else { return Ok(None) };
    let (username, group) = match tables::group(store, GroupId(grantee.0))? {
        Some(group) => (group.name, true),
        None => (describer.username(grantee)?, false),
    };
    let (permission, waits) = (grant.permission, grant.waits);
    Ok(Some(ShareStat { username, group, permission, file_id, path: path.clone(), waits }))
}

/// An entry that its owner has shared.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutgoingShareStat {
    pub file_id: FileId,
    pub path: FilePath,
    pub is_directory: bool,
    /// The names of the users and groups, at most 64.
    pub grantees: Vec<String>,
}

/// A page of a user's outgoing shares. It may be empty and still have a successor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutgoingSharePage {
    pub shares: Vec<OutgoingShareStat>,
    /// The `from` of the next page.
    pub next: Option<FileId>,
}

/// The entries that a user has shared, sorted by id and starting at `from`. Grants are not indexed by owner, so a full
/// listing examines every shared entry of the cluster, about 3,000 per page.
///
/// # Errors
/// When the storage fails.
pub fn outgoing_shares(store: &dyn ReadStore, user: UserId, from: FileId) -> QueryResult<OutgoingSharePage> {
    split_rejection(outgoing_page(&ReadBudget::new(store), user, from))
}

fn outgoing_page(store: &ReadBudget<'_>, user: UserId, mut from: FileId) -> Result<OutgoingSharePage, RuleError> {
    rules::logged_in_account(store, user)?;
    let (mut describer, mut page) = (EntryDescriber::new(store), OutgoingSharePage::default());
    while let Some(file_id) = tables::next_shared(store, from)?.filter(|id| id.0 < u64::MAX) {
        if store.is_spent() {
            page.next = Some(file_id);
            break;
        }
        from = FileId(file_id.0 + 1);
        if tables::entry(store, file_id)?.is_none_or(|entry| entry.owner != user) {
            continue;
        }
        // An entry in the trash keeps its grants, but is inaccessible.
        let Ok(resolved) = split_rejection(rules::resolve_as(store, user, file_id))? else { continue };
        let mut grantees = Vec::new();
        for grantee in tables::grantees(store, file_id, SCAN_BATCH)? {
            grantees
                .extend(share(store, &mut describer, grantee, file_id, &resolved.path)?.map(|share| share.username));
        }
        page.shares.push(OutgoingShareStat {
            file_id,
            is_directory: resolved.entry.is_directory(),
            path: resolved.path,
            grantees,
        });
    }
    Ok(page)
}

/// The shares that await the user's acceptance, sorted by file id. At most 1,000.
///
/// # Errors
/// When the storage fails.
pub fn pending_shares(store: &dyn ReadStore, user: UserId) -> QueryResult<Vec<PendingShareStat>> {
    split_rejection(find_pending(store, user))
}

fn find_pending(store: &dyn ReadStore, user: UserId) -> Result<Vec<PendingShareStat>, RuleError> {
    rules::logged_in_account(store, user)?;
    let (mut describer, mut found) = (EntryDescriber::new(store), Vec::new());
    for grant in tables::grants_of(store, user, FileId(0), MAX_PAGE)?.into_iter().filter(|grant| grant.waits) {
        let Some(entry) = tables::entry(store, grant.file_id)? else { continue };
        // An entry in the trash is no longer offered.
        if split_rejection(rules::resolve_as(store, entry.owner, grant.file_id))?.is_err() {
            continue;
        }
        found.push(PendingShareStat {
            file_id: grant.file_id,
            owner: describer.username(entry.owner)?,
            size: entry.file().map(|file| file.current.size),
            name: entry.name,
            permission: grant.permission,
        });
    }
    Ok(found)
}

/// The entries that others have shared with a user, sorted by id. An entry below another shared entry is omitted.
///
/// # Errors
/// When the storage fails.
pub fn shared(store: &dyn ReadStore, user: UserId, cursor: Option<&str>, limit: usize) -> QueryResult<StatPage> {
    let account = PageCursor::read(CursorKind::Shared, cursor).and_then(|_| rules::logged_in_account(store, user));
    split_rejection(account.and_then(|_| received(&ReadBudget::new(store), user, cursor, limit.clamp(1, MAX_PAGE))))
}

/// As [`shared`], and also for an access key. A key that is bound to a directory sees only the shares that lead to it.
///
/// # Errors
/// When the storage fails.
pub fn reachable_shares(store: &dyn ReadStore, user: UserId, cursor: Option<&str>) -> QueryResult<StatPage> {
    split_rejection(received(&ReadBudget::new(store), user, cursor, MAX_PAGE))
}

fn received(store: &ReadBudget<'_>, user: UserId, cursor: Option<&str>, limit: usize) -> Result<StatPage, RuleError> {
    let cursor = PageCursor::read(CursorKind::Shared, cursor)?;
    let (recipient, mut describer, mut page) =
        (ShareRecipient::new(user), EntryDescriber::new(store), StatPage::default());
    let mut from = FileId(cursor.from);
    loop {
        let received = recipient.received(store, from, SCAN_BATCH)?;
        let full = received.len() == SCAN_BATCH;
        for file in received {
            if page.stats.len() == limit || store.is_spent() {
                page.next = Some(PageCursor::new(CursorKind::Shared, file.0, Vec::new()).write());
                return Ok(page);
            }
            from = FileId(file.0.saturating_add(1));
            // Skip entries in the trash, and the user's own entries that are shared with one of the user's groups.
            let Ok((resolved, _)) = split_rejection(rules::resolve_or_scope_ancestor(store, user, &FileRef::Id(file)))?
            else {
                continue;
            };
            if resolved.inherited.is_none() && resolved.entry.owner != user {
                page.stats.push(describer.stat(&resolved.entry, resolved.path, resolved.access)?);
            }
        }
        if !full {
            return Ok(page);
        }
    }
}
