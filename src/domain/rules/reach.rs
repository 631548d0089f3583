//! Resolves a path or an id to an entry, and determines the user's access to it.

use super::denial::{Denials, refuse_if};
use super::receiver::Receiver;
use crate::attributes::NamedText;
use crate::iam::Action;
use crate::path::MAX_COMPONENTS;
use crate::response::Access;
use crate::rows::{BIN, DOOMED, Entry, NO_PARENT, User};
use crate::stop::{Stop, astray, reject, require, settle};
use crate::terms::{FileRef, PathRef};
use crate::{Fault, FileId, FilePath, Permission, ReadStore, RejectionKind, Scope, Scoped, UserId, tables};

/// An entry that a user may at least read.
#[derive(Clone, Debug)]
pub(crate) struct Reached {
    pub(crate) entry: Entry,
    pub(crate) path: FilePath,
    /// The access from ownership, or from a grant on the entry or an ancestor.
    pub(crate) access: Access,
    /// The access from the ancestors alone. It decides whether the entry may be removed from its directory.
    pub(crate) inherited: Option<Access>,
    /// The entry's ancestors, nearest first.
    pub(crate) above: Vec<FileId>,
    /// Whether the user owns the entry, regardless of an access key's restrictions.
    pub(crate) is_own: bool,
}

impl Reached {
    pub(crate) fn is_owner(&self) -> bool {
        self.access == Access::Owner
    }

    pub(crate) fn may_write(&self) -> bool {
        self.access >= Access::Write
    }

    /// The entry itself if it is a directory, then its ancestors, nearest first.
    pub(crate) fn directories(&self) -> impl Iterator<Item = FileId> {
        let own = self.entry.is_directory().then_some(self.entry.file_id);
        own.into_iter().chain(self.above.iter().copied())
    }

    /// Whether the user may change the directory that the entry is in.
    pub(crate) fn may_take_out(&self) -> bool {
        self.inherited.is_some_and(|access| access >= Access::Write)
    }

    /// The top-level entry that is or contains this entry. `None` for a root.
    pub(super) fn top_level(&self) -> Option<FileId> {
        match self.above[..] {
            [] => None,
            [_] => Some(self.entry.file_id),
            [.., top, _] => Some(top),
        }
    }

    pub(crate) fn denials(&self, store: &dyn ReadStore, user: UserId) -> Result<Option<Denials>, Fault> {
        let Some(top) = self.top_level() else { return Ok(None) };
        Denials::of(store, user, if self.is_own { user } else { self.entry.owner }, top)
    }

    pub(super) fn is_denied(&self, denials: &Denials, action: Action) -> bool {
        let attributes = self.entry.file().and_then(|file| file.current.attributes.as_deref());
        let tags: &[NamedText] = attributes.map_or(&[], |attributes| &attributes.tags);
        denials.denies(action, self.path.components(), self.entry.is_directory(), tags)
    }
}

/// The rejection is the same for a missing entry and for one that the user must not see.
pub(crate) fn not_found() -> Stop {
    reject(RejectionKind::NotFound, "there is no such file or directory, or it is not shared with you: check the path")
}

/// The caller's account, for operations that need a login. Refuses access keys.
pub(crate) fn account(store: &dyn ReadStore, user: UserId) -> Result<User, Stop> {
    require(store.scope().is_none(), RejectionKind::Forbidden, NOT_BY_KEY)?;
    caller(store, user)
}

/// The error message for an operation that access keys may not perform.
pub const NOT_BY_KEY: &str = "an access key cannot be used for this operation: log in as the user";

/// The caller's enabled account, for a login or an access key.
pub(crate) fn caller(store: &dyn ReadStore, user: UserId) -> Result<User, Stop> {
    let user = tables::user(store, user)?
        .ok_or_else(|| reject(RejectionKind::Unauthenticated, "there is no such account: log in again"))?;
    require(!user.disabled, RejectionKind::Unauthenticated, "this account is disabled: ask an admin")?;
    Ok(user)
}

/// The account that owns the tree of a path.
pub(super) fn tree_of(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<User, Stop> {
    let caller = caller(store, user)?;
    match &at.owner {
        None => Ok(caller),
        Some(name) if *name == caller.username => Ok(caller),
        Some(name) => {
            let id = tables::user_id(store, name)?.ok_or_else(not_found)?;
            // The account's files are now in its heir's tree.
            if tables::removal(store, id)?.is_some() {
                return Err(not_found());
            }
            tables::user(store, id)?
                .ok_or_else(|| astray(format!("the username of account {id} is missing from the index")))
        }
    }
}

/// The access that `user` inherits from `ancestors`, which are in the tree of `owner`.
pub(super) fn access_through(
    store: &dyn ReadStore,
    user: UserId,
    owner: UserId,
    above: &[FileId],
) -> Result<Option<Access>, Fault> {
    let given = given(store, &Receiver::new(user), owner, above)?;
    Ok(match store.scope() {
        Some(scope) => given.filter(|_| scope.holds(user, above)).map(|access| scope.limit(access)),
        None => given,
    })
}

/// The access to a child of a directory on which the user has the access `inherited`. Reuse one `recipient` for many
/// entries.
pub(crate) fn access_below(
    store: &dyn ReadStore,
    receiver: &Receiver,
    above: Access,
    entry: &Entry,
) -> Result<Access, Fault> {
    let own = given(store, receiver, entry.owner, &[entry.file_id])?;
    let own = own.map(|own| store.scope().map_or(own, |scope| scope.limit(own)));
    Ok(own.map_or(above, |own| own.max(above)))
}

/// The highest access that the user has on any of `ids`, all in the tree of `owner`, ignoring an access key's
/// restrictions.
pub(super) fn given(
    store: &dyn ReadStore,
    receiver: &Receiver,
    owner: UserId,
    ids: &[FileId],
) -> Result<Option<Access>, Fault> {
    let user = receiver.user;
    // An heir owns a removed account's entries as soon as the handover begins.
    if user == owner || tables::removal(store, owner)?.is_some_and(|removal| removal.heir == user) {
        return Ok(Some(Access::Owner));
    }
    let mut best = None;
    for id in ids {
        best = best.max(receiver.granted(store, *id)?.map(access_of));
        if best == Some(Access::Write) {
            break;
        }
    }
    Ok(best)
}

fn access_of(permission: Permission) -> Access {
    match permission {
        Permission::Read => Access::Read,
        Permission::Write => Access::Write,
    }
}

/// The entry that a request names, if the user may read it.
pub(crate) fn reach(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<Reached, Stop> {
    match file {
        FileRef::Id(id) => reach_id(store, user, *id),
        FileRef::Path(at) => reach_path(store, user, at),
    }
}

/// The entry that a request names, without checking the user's permission. Admin operations use it to find their
/// target.
pub(crate) fn find(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<Entry, Stop> {
    match file {
        FileRef::Id(id) => {
            let entry = tables::entry(store, *id)?.ok_or_else(not_found)?;
            Ok(trace(store, entry.owner, *id)?.entry)
        }
        FileRef::Path(at) => {
            let owner = tree_of(store, user, at)?;
            Ok(walk_down(store, owner.user_id, &owner, at)?.entry)
        }
    }
}

fn reach_path(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<Reached, Stop> {
    walk_down(store, user, &tree_of(store, user, at)?, at)
}

fn walk_down(store: &dyn ReadStore, user: UserId, owner: &User, at: &PathRef) -> Result<Reached, Stop> {
    let mut above = Vec::with_capacity(at.path.components().len());
    let mut id = owner.root;
    for name in at.path.components() {
        above.push(id);
        id = tables::child(store, id, name)?.ok_or_else(not_found)?;
    }
    let entry = tables::known_entry(store, id)?;
    above.reverse();
    judge(store, user, entry, at.path.clone(), above)
}

/// Resolves an id through the entry's ancestors, so their grants apply and entries in the trash are not found.
pub(crate) fn reach_id(store: &dyn ReadStore, user: UserId, id: FileId) -> Result<Reached, Stop> {
    caller(store, user)?;
    trace(store, user, id)
}

/// As `resolve_id`, without requiring that the account exists and is enabled.
pub(crate) fn trace(store: &dyn ReadStore, user: UserId, id: FileId) -> Result<Reached, Stop> {
    let (entry, path, above) = locate(store, id)?;
    judge(store, user, entry, path, above)
}

/// An entry that is not deleted, its path, and its directories, the nearest first. Checks no access.
pub(super) fn locate(store: &dyn ReadStore, id: FileId) -> Result<(Entry, FilePath, Vec<FileId>), Stop> {
    let entry = tables::entry(store, id)?.filter(|entry| !entry.deleted).ok_or_else(not_found)?;
    let mut above = Vec::new();
    let mut names = Vec::new();
    let (mut parent, mut name) = (entry.parent, entry.name.clone());
    while parent != NO_PARENT {
        if parent == DOOMED || parent == BIN {
            return Err(not_found());
        }
        if above.len() > MAX_COMPONENTS {
            return Err(astray(format!("entry {id} is nested too deeply, or is its own ancestor")));
        }
        above.push(parent);
        names.push(name);
        let directory = tables::known_entry(store, parent)?;
        (parent, name) = (directory.parent, directory.name);
    }
    names.reverse();
    let path = FilePath::from_components(names).ok_or_else(|| astray(format!("the path of entry {id} is too long")))?;
    Ok((entry, path, above))
}

/// Decides the user's access to an entry. `ancestors` is ordered nearest first.
pub(super) fn judge(
    store: &dyn ReadStore,
    user: UserId,
    entry: Entry,
    path: FilePath,
    above: Vec<FileId>,
) -> Result<Reached, Stop> {
    let receiver = Receiver::new(user);
    let inherited = given(store, &receiver, entry.owner, &above)?;
    let reached = judge_shares(store, &receiver, entry, path, above, inherited)?;
    let Some(denials) = entry_denials(store, user, &reached)? else { return Ok(reached) };
    restrict(reached, &denials)
}

/// The access that ownership, shares and the access key give. `inherited` is the result of `granted_access` for
/// `ancestors`.
pub(super) fn judge_shares(
    store: &dyn ReadStore,
    receiver: &Receiver,
    entry: Entry,
    path: FilePath,
    above: Vec<FileId>,
    inherited: Option<Access>,
) -> Result<Reached, Stop> {
    // A grant on the entry itself cannot exceed inherited write access.
    let all = inherited >= Some(Access::Write);
    let own = if all { None } else { given(store, receiver, entry.owner, &[entry.file_id])? };
    let access = inherited.max(own).ok_or_else(not_found)?;
    let reached = Reached { entry, path, access, inherited, above, is_own: access == Access::Owner };
    Ok(match store.scope() {
        Some(scope) => within(reached, scope, receiver.user).ok_or_else(not_found)?,
        None => reached,
    })
}

/// The policy for [`restrict`]. It is the same for all files of a bucket, and for all its directories.
pub(super) fn entry_denials(store: &dyn ReadStore, user: UserId, reached: &Reached) -> Result<Option<Denials>, Fault> {
    Ok(reached
        .denials(store, user)?
        .map(|denials| if reached.entry.is_directory() { denials.creating() } else { denials }))
}

/// Removes the access that the bucket's policy denies.
pub(super) fn restrict(mut reached: Reached, denials: &Denials) -> Result<Reached, Stop> {
    refuse_if(!reached.entry.is_directory() && reached.is_denied(denials, Action::GetObject), Action::GetObject)?;
    if reached.is_denied(denials, Action::PutObject) {
        reached.access = Access::Read;
    }
    let removal = if reached.above.len() == 1 { Action::DeleteBucket } else { Action::DeleteObject };
    if reached.is_denied(denials, removal) {
        reached.inherited = reached.inherited.map(|_| Access::Read);
    }
    Ok(reached)
}

/// Refuses an action that the bucket's policy denies. Resolving an entry covers only getting, putting and deleting it.
pub(crate) fn check_not_denied(
    store: &dyn ReadStore,
    user: UserId,
    reached: &Reached,
    action: Action,
) -> Result<(), Stop> {
    refuse_if(reached.denials(store, user)?.is_some_and(|denials| reached.is_denied(&denials, action)), action)
}

/// Restricts access to an access key's scope. The key cannot move or delete the entry that it is bound to.
fn within(reached: Reached, scope: &Scope, user: UserId) -> Option<Reached> {
    let inside = scope.holds(user, &reached.above);
    let bound = scope.user == user && scope.bound_to == Some(reached.entry.file_id);
    (inside || bound).then(|| Reached {
        access: scope.limit(reached.access),
        inherited: reached.inherited.filter(|_| inside).map(|access| scope.limit(access)),
        ..reached
    })
}

/// As `resolve`, but also finds the ancestors of the entry that the access key is bound to, so that a client can
/// navigate from the root. For such an ancestor it also returns the child that leads to the bound entry. Only the
/// ancestor's existence and that child may be revealed.
pub(crate) fn reach_or_pass(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
) -> Result<(Reached, Option<FileId>), Stop> {
    let outside = match (reach(store, user, file), store.scope().and_then(|scope| scope.bound_to)) {
        (Err(Stop::Rejected(refused)), Some(bound)) if refused.kind == RejectionKind::NotFound => bound,
        (reached, _) => {
            let reached = reached?;
            // An upload link shows only the name of its directory.
            let is_listed = reached.entry.is_directory() && !store.scope().is_some_and(|scope| scope.upload_only);
            let denials = if is_listed { reached.denials(store, user)? } else { None };
            let is_hidden = denials.is_some_and(|denials| denials.denies_listing(reached.path.components()));
            return refuse_if(is_hidden, Action::ListBucket).map(|()| (reached, None));
        }
    };
    let in_person = Scoped::whole(store);
    let passed = reach(&in_person, user, file)?;
    let way = reach_id(&in_person, user, outside)?.above;
    let at = way.iter().position(|id| *id == passed.entry.file_id).ok_or_else(not_found)?;
    let next = at.checked_sub(1).map_or(outside, |nearer| way[nearer]);
    Ok((Reached { access: Access::Read, inherited: None, ..passed }, Some(next)))
}

/// An entry that the user may read and, if it is a directory, list in full.
pub(crate) fn listable(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<Reached, Stop> {
    match reach_or_pass(store, user, file)? {
        (reached, None) => Ok(reached),
        (_, Some(_)) => Err(not_found()),
    }
}

/// The user's root, or the entry that the access key is bound to. `None` if that entry is inaccessible.
pub(crate) fn top(store: &dyn ReadStore, user: UserId) -> Result<Option<Reached>, Stop> {
    let root = caller(store, user)?.root;
    let top = store.scope().and_then(|scope| scope.bound_to).unwrap_or(root);
    Ok(settle(trace(store, user, top))?.ok())
}
