//! Queries for the shares of an entry, and for those that a user has granted or received.

use super::budget::Budget;
use super::cursor::{Cursor, Paged};
use super::{Asked, MAX_PAGE, Page};
use crate::rules::{self, Describer, Receiver};
use crate::stop::{Stop, require, settle};
use crate::terms::FileRef;
use crate::{Fault, FileId, FilePath, GroupId, Permission, ReadStore, RejectionKind, UserId, tables};

/// Grants per scan, for the user and for each group.
const LOOK: usize = 64;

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
pub struct WaitingShare {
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
pub fn shares(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Asked<Vec<ShareStat>> {
    settle(given(store, user, file))
}

fn given(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<Vec<ShareStat>, Stop> {
    rules::account(store, user)?;
    let reached = rules::reach(store, user, file)?;
    require(
        reached.is_owner(),
        RejectionKind::Forbidden,
        "only the owner can see who has access to this file or directory",
    )?;
    let mut names = Describer::new(store);
    let mut found = Vec::new();
    let mut path = reached.path.components().to_vec();
    for file_id in std::iter::once(reached.entry.file_id).chain(reached.above) {
        let Some(shared) = FilePath::from_components(path.clone()) else { break };
        for grantee in tables::grantees(store, file_id, MAX_PAGE - found.len())? {
            found.extend(share(store, &mut names, grantee, file_id, &shared)?);
        }
        path.pop();
    }
    Ok(found)
}

fn share(
    store: &dyn ReadStore,
    names: &mut Describer<'_>,
    grantee: UserId,
    file_id: FileId,
    path: &FilePath,
) -> Result<Option<ShareStat>, Fault> {
    let Some(grant) = tables::any_grant(store, grantee, file_id)? else { return Ok(None) };
    let (username, group) = match tables::group(store, GroupId(grantee.0))? {
        Some(group) => (group.name, true),
        None => (names.username(grantee)?, false),
    };
    let (permission, waits) = (grant.permission, grant.waits);
    Ok(Some(ShareStat { username, group, permission, file_id, path: path.clone(), waits }))
}

/// An entry that its owner has shared.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GivenShare {
    pub file_id: FileId,
    pub path: FilePath,
    pub is_directory: bool,
    /// The names of the users and groups, at most 64.
    pub with: Vec<String>,
}

/// A page of a user's outgoing shares. It may be empty and still have a successor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GivenPage {
    pub shares: Vec<GivenShare>,
    /// The `from` of the next page.
    pub next: Option<FileId>,
}

/// The entries that a user has shared, by id, from `from` on. Grants are not indexed by owner, so the pages together visit
/// every shared entry of the cluster, some 3,000 each.
///
/// # Errors
/// When the storage fails.
pub fn given_shares(store: &dyn ReadStore, user: UserId, from: FileId) -> Asked<GivenPage> {
    settle(given_page(&Budget::new(store), user, from))
}

fn given_page(store: &Budget<'_>, user: UserId, mut from: FileId) -> Result<GivenPage, Stop> {
    rules::account(store, user)?;
    let (mut names, mut page) = (Describer::new(store), GivenPage::default());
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
        let Ok(reached) = settle(rules::trace(store, user, file_id))? else { continue };
        let mut with = Vec::new();
        for grantee in tables::grantees(store, file_id, LOOK)? {
            with.extend(share(store, &mut names, grantee, file_id, &reached.path)?.map(|share| share.username));
        }
        page.shares.push(GivenShare { file_id, is_directory: reached.entry.is_directory(), path: reached.path, with });
    }
    Ok(page)
}

/// The shares that await the user's acceptance, sorted by file id. At most 1,000.
///
/// # Errors
/// When the storage fails.
pub fn waiting(store: &dyn ReadStore, user: UserId) -> Asked<Vec<WaitingShare>> {
    settle(unanswered(store, user))
}

fn unanswered(store: &dyn ReadStore, user: UserId) -> Result<Vec<WaitingShare>, Stop> {
    rules::account(store, user)?;
    let (mut names, mut found) = (Describer::new(store), Vec::new());
    for grant in tables::grants_of(store, user, FileId(0), MAX_PAGE)?.into_iter().filter(|grant| grant.waits) {
        let Some(entry) = tables::entry(store, grant.file_id)? else { continue };
        // An entry in the trash is no longer offered.
        if settle(rules::trace(store, entry.owner, grant.file_id))?.is_err() {
            continue;
        }
        found.push(WaitingShare {
            file_id: grant.file_id,
            owner: names.username(entry.owner)?,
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
pub fn shared(store: &dyn ReadStore, user: UserId, cursor: Option<&str>, limit: usize) -> Asked<Page> {
    let in_person = Cursor::read(Paged::Shared, cursor).and_then(|_| rules::account(store, user));
    settle(in_person.and_then(|_| received(&Budget::new(store), user, cursor, limit.clamp(1, MAX_PAGE))))
}

/// As [`shared`], and also for an access key. A key that is bound to a directory sees only the shares that lead to it.
///
/// # Errors
/// When the storage fails.
pub fn reachable_shares(store: &dyn ReadStore, user: UserId, cursor: Option<&str>) -> Asked<Page> {
    settle(received(&Budget::new(store), user, cursor, MAX_PAGE))
}

fn received(store: &Budget<'_>, user: UserId, cursor: Option<&str>, limit: usize) -> Result<Page, Stop> {
    let cursor = Cursor::read(Paged::Shared, cursor)?;
    let (receiver, mut describer, mut page) = (Receiver::new(user), Describer::new(store), Page::default());
    let mut from = FileId(cursor.from);
    loop {
        let received = receiver.received(store, from, LOOK)?;
        let full = received.len() == LOOK;
        for file in received {
            if page.stats.len() == limit || store.is_spent() {
                page.next = Some(Cursor::new(Paged::Shared, file.0, Vec::new()).write());
                return Ok(page);
            }
            from = FileId(file.0.saturating_add(1));
            // Skip entries in the trash, and the user's own entries that are shared with one of the user's groups.
            let Ok((reached, _)) = settle(rules::reach_or_pass(store, user, &FileRef::Id(file)))? else { continue };
            if reached.inherited.is_none() && reached.entry.owner != user {
                page.stats.push(describer.stat(&reached.entry, reached.path, reached.access)?);
            }
        }
        if !full {
            return Ok(page);
        }
    }
}
