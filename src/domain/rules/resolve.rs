//! Resolves a path or an id to an entry, and determines the user's access to it.

use super::denial::{PolicyDenials, refuse_if};
use super::recipient::ShareRecipient;
use crate::attributes::NamedText;
use crate::iam::Action;
use crate::path::MAX_COMPONENTS;
use crate::response::AccessLevel;
use crate::rows::{Entry, NO_PARENT, REAP_PARENT, TRASH_PARENT, User};
use crate::rule_error::{RuleError, inconsistent, reject, require, split_rejection};
use crate::terms::{FileRef, PathRef};
use crate::{AccessScope, Fault, FileId, FilePath, Permission, ReadStore, RejectionKind, ScopedStore, UserId, tables};

/// An entry that a user may at least read.
#[derive(Clone, Debug)]
pub(crate) struct ResolvedEntry {
    pub(crate) entry: Entry,
    pub(crate) path: FilePath,
    /// The access from ownership, or from a grant on the entry or an ancestor.
    pub(crate) access: AccessLevel,
    /// The access from the ancestors alone. It decides whether the entry may be removed from its directory.
    pub(crate) inherited: Option<AccessLevel>,
    /// The entry's ancestors, nearest first.
    pub(crate) ancestors: Vec<FileId>,
    /// Whether the user owns the entry, regardless of an access key's restrictions.
    pub(crate) is_own: bool,
}

impl ResolvedEntry {
    pub(crate) fn is_owner(&self) -> bool {
        self.access == AccessLevel::Owner
    }

    pub(crate) fn may_write(&self) -> bool {
        self.access >= AccessLevel::Write
    }

    /// The entry itself if it is a directory, then its ancestors, nearest first.
    pub(crate) fn directories(&self) -> impl Iterator<Item = FileId> {
        let own = self.entry.is_directory().then_some(self.entry.file_id);
        own.into_iter().chain(self.ancestors.iter().copied())
    }

    /// Whether the user may change the directory that the entry is in.
    pub(crate) fn may_remove(&self) -> bool {
        self.inherited.is_some_and(|access| access >= AccessLevel::Write)
    }

    /// The top-level entry that is or contains this entry. `None` for a root.
    pub(super) fn top_level(&self) -> Option<FileId> {
        match self.ancestors[..] {
            [] => None,
            [_] => Some(self.entry.file_id),
            [.., top, _] => Some(top),
        }
    }

    pub(crate) fn denials(&self, store: &dyn ReadStore, user: UserId) -> Result<Option<PolicyDenials>, Fault> {
        let Some(top) = self.top_level() else { return Ok(None) };
        PolicyDenials::of(store, user, if self.is_own { user } else { self.entry.owner }, top)
    }

    pub(super) fn is_denied(&self, denials: &PolicyDenials, action: Action) -> bool {
        let attributes = self.entry.file().and_then(|file| file.current.attributes.as_deref());
        let tags: &[NamedText] = attributes.map_or(&[], |attributes| &attributes.tags);
        denials.denies(action, self.path.components(), self.entry.is_directory(), tags)
    }
}

/// The rejection is the same for a missing entry and for one that the user must not see.
pub(crate) fn not_found() -> RuleError {
    reject(RejectionKind::NotFound, "there is no such file or directory, or it is not shared with you: check the path")
}

/// The caller's account, for operations that need a login. Refuses access keys.
pub(crate) fn logged_in_account(store: &dyn ReadStore, user: UserId) -> Result<User, RuleError> {
    require(store.scope().is_none(), RejectionKind::Forbidden, ACCESS_KEY_NOT_ALLOWED)?;
    caller(store, user)
}

/// The error message for an operation that access keys may not perform.
pub const ACCESS_KEY_NOT_ALLOWED: &str = "an access key cannot be used for this operation: log in as the user";

/// The caller's enabled account, for a login or an access key.
pub(crate) fn caller(store: &dyn ReadStore, user: UserId) -> Result<User, RuleError> {
    let user = tables::user(store, user)?
        .ok_or_else(|| reject(RejectionKind::Unauthenticated, "there is no such account: log in again"))?;
    require(!user.disabled, RejectionKind::Unauthenticated, "this account is disabled: ask an admin")?;
    Ok(user)
}

/// The account that owns the tree of a path.
pub(super) fn tree_of(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<User, RuleError> {
    let caller = caller(store, user)?;
    match &at.owner {
        None => Ok(caller),
        Some(name) if *name == caller.username => Ok(caller),
        Some(name) => {
            let id = tables::user_id(store, name)?.ok_or_else(not_found)?;
            // The account is being removed, and its files are now in the tree of its heir, the user who receives them.
            if tables::removal(store, id)?.is_some() {
                return Err(not_found());
            }
            tables::user(store, id)?
                .ok_or_else(|| inconsistent(format!("the username of account {id} is missing from the index")))
        }
    }
}

/// The access that `user` inherits from `ancestors`, which are in the tree of `owner`.
pub(super) fn access_through(
    store: &dyn ReadStore,
    user: UserId,
    owner: UserId,
    ancestors: &[FileId],
) -> Result<Option<AccessLevel>, Fault> {
    let granted = granted_access(store, &ShareRecipient::new(user), owner, ancestors)?;
    Ok(match store.scope() {
        Some(scope) => granted.filter(|_| scope.covers(user, ancestors)).map(|access| scope.limit(access)),
        None => granted,
    })
}

/// The access to a child of a directory on which the user has the access `inherited`. Reuse one `recipient` for many
/// entries.
pub(crate) fn access_below(
    store: &dyn ReadStore,
    recipient: &ShareRecipient,
    inherited: AccessLevel,
    entry: &Entry,
) -> Result<AccessLevel, Fault> {
    let own = granted_access(store, recipient, entry.owner, &[entry.file_id])?;
    let own = own.map(|own| store.scope().map_or(own, |scope| scope.limit(own)));
    Ok(own.map_or(inherited, |own| own.max(inherited)))
}

/// The highest access that the user has on any of `ids`, all in the tree of `owner`, ignoring an access key's
/// restrictions.
pub(super) fn granted_access(
    store: &dyn ReadStore,
    recipient: &ShareRecipient,
    owner: UserId,
    ids: &[FileId],
) -> Result<Option<AccessLevel>, Fault> {
    let user = recipient.user;
    // An heir owns a removed account's entries as soon as the handover begins.
    if user == owner || tables::removal(store, owner)?.is_some_and(|removal| removal.heir == user) {
        return Ok(Some(AccessLevel::Owner));
    }
    let mut best = None;
    for id in ids {
        best = best.max(recipient.granted(store, *id)?.map(access_of));
        if best == Some(AccessLevel::Write) {
            break;
        }
    }
    Ok(best)
}

fn access_of(permission: Permission) -> AccessLevel {
    match permission {
        Permission::Read => AccessLevel::Read,
        Permission::Write => AccessLevel::Write,
    }
}

/// The entry that a request names, if the user may read it.
pub(crate) fn resolve(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<ResolvedEntry, RuleError> {
    match file {
        FileRef::Id(id) => resolve_id(store, user, *id),
        FileRef::Path(at) => resolve_path(store, user, at),
    }
}

/// The entry that a request names, without checking the user's permission. Admin operations use it to find their
/// target.
pub(crate) fn find_unchecked(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<Entry, RuleError> {
    match file {
        FileRef::Id(id) => {
            let entry = tables::entry(store, *id)?.ok_or_else(not_found)?;
            Ok(resolve_as(store, entry.owner, *id)?.entry)
        }
        FileRef::Path(at) => {
            let owner = tree_of(store, user, at)?;
            Ok(walk_down(store, owner.user_id, &owner, at)?.entry)
        }
    }
}

fn resolve_path(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<ResolvedEntry, RuleError> {
    walk_down(store, user, &tree_of(store, user, at)?, at)
}

fn walk_down(store: &dyn ReadStore, user: UserId, owner: &User, at: &PathRef) -> Result<ResolvedEntry, RuleError> {
    let mut ancestors = Vec::with_capacity(at.path.components().len());
    let mut id = owner.root;
    for name in at.path.components() {
        ancestors.push(id);
        id = tables::child(store, id, name)?.ok_or_else(not_found)?;
    }
    let entry = tables::require_entry(store, id)?;
    ancestors.reverse();
    decide_access(store, user, entry, at.path.clone(), ancestors)
}

/// Resolves an id through the entry's ancestors, so their grants apply and entries in the trash are not found.
pub(crate) fn resolve_id(store: &dyn ReadStore, user: UserId, id: FileId) -> Result<ResolvedEntry, RuleError> {
    caller(store, user)?;
    resolve_as(store, user, id)
}

/// As `resolve_id`, without requiring that the account exists and is enabled.
pub(crate) fn resolve_as(store: &dyn ReadStore, user: UserId, id: FileId) -> Result<ResolvedEntry, RuleError> {
    let (entry, path, ancestors) = locate(store, id)?;
    decide_access(store, user, entry, path, ancestors)
}

/// An entry that is not deleted, its path, and its directories, the nearest first. Checks no access.
pub(super) fn locate(store: &dyn ReadStore, id: FileId) -> Result<(Entry, FilePath, Vec<FileId>), RuleError> {
    let entry = tables::entry(store, id)?.filter(|entry| !entry.deleted).ok_or_else(not_found)?;
    let mut ancestors = Vec::new();
    let mut names = Vec::new();
    let (mut parent, mut name) = (entry.parent, entry.name.clone());
    while parent != NO_PARENT {
        if parent == REAP_PARENT || parent == TRASH_PARENT {
            return Err(not_found());
        }
        if ancestors.len() > MAX_COMPONENTS {
            return Err(inconsistent(format!("entry {id} is nested too deeply, or is its own ancestor")));
        }
        ancestors.push(parent);
        names.push(name);
        let directory = tables::require_entry(store, parent)?;
        (parent, name) = (directory.parent, directory.name);
    }
    names.reverse();
    let path =
        FilePath::from_components(names).ok_or_else(|| inconsistent(format!("the path of entry {id} is too long")))?;
    Ok((entry, path, ancestors))
}

/// Decides the user's access to an entry. `ancestors` is ordered nearest first.
pub(super) fn decide_access(
    store: &dyn ReadStore,
    user: UserId,
    entry: Entry,
    path: FilePath,
    ancestors: Vec<FileId>,
) -> Result<ResolvedEntry, RuleError> {
    let recipient = ShareRecipient::new(user);
    let inherited = granted_access(store, &recipient, entry.owner, &ancestors)?;
    let resolved = apply_shares(store, &recipient, entry, path, ancestors, inherited)?;
    let Some(denials) = entry_denials(store, user, &resolved)? else { return Ok(resolved) };
    restrict(resolved, &denials)
}

/// The access that ownership, shares and the access key give. `inherited` is the result of `granted_access` for
/// `ancestors`.
pub(super) fn apply_shares(
    store: &dyn ReadStore,
    recipient: &ShareRecipient,
    entry: Entry,
    path: FilePath,
    ancestors: Vec<FileId>,
    inherited: Option<AccessLevel>,
) -> Result<ResolvedEntry, RuleError> {
    // A grant on the entry itself cannot exceed inherited write access.
    let inherits_write = inherited >= Some(AccessLevel::Write);
    let own = if inherits_write { None } else { granted_access(store, recipient, entry.owner, &[entry.file_id])? };
    let access = inherited.max(own).ok_or_else(not_found)?;
    let resolved = ResolvedEntry { entry, path, access, inherited, ancestors, is_own: access == AccessLevel::Owner };
    Ok(match store.scope() {
        Some(scope) => apply_scope(resolved, scope, recipient.user).ok_or_else(not_found)?,
        None => resolved,
    })
}

/// The `Deny` statements to pass to [`restrict`]. All files of a bucket get the same result, and so do all its
/// directories, so it can be cached.
pub(super) fn entry_denials(
    store: &dyn ReadStore,
    user: UserId,
    resolved: &ResolvedEntry,
) -> Result<Option<PolicyDenials>, Fault> {
    Ok(resolved
        .denials(store, user)?
        .map(|denials| if resolved.entry.is_directory() { denials.creating() } else { denials }))
}

/// Removes the access that the bucket's policy denies.
pub(super) fn restrict(mut resolved: ResolvedEntry, denials: &PolicyDenials) -> Result<ResolvedEntry, RuleError> {
    refuse_if(!resolved.entry.is_directory() && resolved.is_denied(denials, Action::GetObject), Action::GetObject)?;
    if resolved.is_denied(denials, Action::PutObject) {
        resolved.access = AccessLevel::Read;
    }
    let removal = if resolved.ancestors.len() == 1 { Action::DeleteBucket } else { Action::DeleteObject };
    if resolved.is_denied(denials, removal) {
        resolved.inherited = resolved.inherited.map(|_| AccessLevel::Read);
    }
    Ok(resolved)
}

/// Refuses an action that the bucket's policy denies. Resolving an entry covers only getting, putting and deleting it.
pub(crate) fn check_not_denied(
    store: &dyn ReadStore,
    user: UserId,
    resolved: &ResolvedEntry,
    action: Action,
) -> Result<(), RuleError> {
    refuse_if(resolved.denials(store, user)?.is_some_and(|denials| resolved.is_denied(&denials, action)), action)
}

/// Restricts access to an access key's scope. The key cannot move or delete the entry that it is bound to.
fn apply_scope(resolved: ResolvedEntry, scope: &AccessScope, user: UserId) -> Option<ResolvedEntry> {
    let inside = scope.covers(user, &resolved.ancestors);
    let bound = scope.user == user && scope.bound_to == Some(resolved.entry.file_id);
    (inside || bound).then(|| ResolvedEntry {
        access: scope.limit(resolved.access),
        inherited: resolved.inherited.filter(|_| inside).map(|access| scope.limit(access)),
        ..resolved
    })
}

/// As `resolve`, but also finds the ancestors of the entry that the access key is bound to, so that a client can
/// navigate from the root. For such an ancestor it also returns the child that leads to the bound entry. Only the
/// ancestor's existence and that child may be revealed.
pub(crate) fn resolve_or_scope_ancestor(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
) -> Result<(ResolvedEntry, Option<FileId>), RuleError> {
    let bound_entry = match (resolve(store, user, file), store.scope().and_then(|scope| scope.bound_to)) {
        (Err(RuleError::Rejected(rejection)), Some(bound)) if rejection.kind == RejectionKind::NotFound => bound,
        (resolved, _) => {
            let resolved = resolved?;
            // An upload link shows only the name of its directory.
            let is_listed = resolved.entry.is_directory() && !store.scope().is_some_and(|scope| scope.upload_only);
            let denials = if is_listed { resolved.denials(store, user)? } else { None };
            let is_hidden = denials.is_some_and(|denials| denials.denies_listing(resolved.path.components()));
            return refuse_if(is_hidden, Action::ListBucket).map(|()| (resolved, None));
        }
    };
    let unscoped = ScopedStore::unscoped(store);
    let ancestor = resolve(&unscoped, user, file)?;
    let ancestors = resolve_id(&unscoped, user, bound_entry)?.ancestors;
    let at = ancestors.iter().position(|id| *id == ancestor.entry.file_id).ok_or_else(not_found)?;
    let next = at.checked_sub(1).map_or(bound_entry, |nearer| ancestors[nearer]);
    Ok((ResolvedEntry { access: AccessLevel::Read, inherited: None, ..ancestor }, Some(next)))
}

/// An entry that the user may read and, if it is a directory, list in full.
pub(crate) fn listable(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<ResolvedEntry, RuleError> {
    match resolve_or_scope_ancestor(store, user, file)? {
        (resolved, None) => Ok(resolved),
        (_, Some(_)) => Err(not_found()),
    }
}

/// The user's root, or the entry that the access key is bound to. `None` if that entry is inaccessible.
pub(crate) fn scope_root(store: &dyn ReadStore, user: UserId) -> Result<Option<ResolvedEntry>, RuleError> {
    let root = caller(store, user)?.root;
    let scope_root = store.scope().and_then(|scope| scope.bound_to).unwrap_or(root);
    Ok(split_rejection(resolve_as(store, user, scope_root))?.ok())
}
