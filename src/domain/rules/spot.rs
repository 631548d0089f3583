//! Resolves and checks the path at which an entry is to be created.

use super::denial::{Denials, refuse_if};
use super::hold::{InTheWay, Tokens, check_held, has_strict_locks};
use super::reach::{Reached, access_through, judge, not_found, tree_of};
use crate::iam::Action;
use crate::path::{MAX_COMPONENTS, MAX_PATH_BYTES};
use crate::response::Access;
use crate::rows::{Entry, EntryKind, Span, User};
use crate::stop::{Stop, reject, require};
use crate::terms::{LockProof, PathRef, Replace};
use crate::{FileId, FilePath, ReadStore, RejectionKind, UserId, tables};

/// A path that does not exist yet, and at which the user may create an entry.
#[derive(Clone, Debug)]
pub(crate) struct Spot {
    /// The owner of the tree.
    pub(crate) owner: UserId,
    pub(crate) path: FilePath,
    /// The deepest existing directory on the path.
    pub(crate) nearest: Entry,
    /// The ids from the root to `nearest`.
    pub(crate) above: Vec<FileId>,
    /// The user's access to `nearest`, which new entries below it inherit.
    pub(crate) access: Access,
}

impl Spot {
    /// The components that do not exist yet. Never empty: the last one is the new entry's name.
    pub(crate) fn missing(&self) -> &[String] {
        &self.path.components()[self.above.len() - 1..]
    }
}

/// Checks that all paths below an entry stay within the limits if it moves to `path`, and returns its span.
pub(crate) fn check_depth(path: &FilePath, entry: &Entry) -> Result<Span, Stop> {
    let below = match &entry.kind {
        EntryKind::Directory(span) => *span,
        EntryKind::File(_) => Span::default(),
    };
    let components = path.components().len() + below.components as usize;
    let bytes = path.to_string().len() + below.bytes as usize;
    require(
        components <= MAX_COMPONENTS && bytes <= MAX_PATH_BYTES,
        RejectionKind::InvalidPath,
        "paths inside this directory would become too long or too deep: choose a shorter path",
    )?;
    Ok(below)
}

/// The result of looking up a destination path.
#[derive(Clone, Debug)]
pub(crate) enum Found {
    Nothing(Spot),
    Entry(Reached),
}

impl Found {
    fn free(self) -> Result<Spot, Stop> {
        match self {
            Self::Nothing(spot) => Ok(spot),
            Self::Entry(_) => {
                let detail = "a file or directory with this name already exists: choose another name";
                Err(reject(RejectionKind::AlreadyExists, detail))
            }
        }
    }
}

/// Checks that a new entry can be created at a path. Missing parents will be created, so this requires write access to
/// the deepest existing directory, and no conflicting lock on its names.
pub(crate) fn spot(store: &dyn ReadStore, user: UserId, at: &PathRef, shown: &[LockProof]) -> Result<Spot, Stop> {
    let spot = look(store, user, at)?.free()?;
    check_names(store, user, &spot, Tokens { relied: None, shown })?;
    Ok(spot)
}

fn check_names(store: &dyn ReadStore, user: UserId, spot: &Spot, tokens: Tokens<'_>) -> Result<(), Stop> {
    let directories = spot.above.iter().rev().copied();
    InTheWay::default().names(store, directories)?.pass(store, user, tokens)
}

/// Finds a vacant path in the tree of `owner`, whose account need not be enabled. Checks no locks.
pub(crate) fn spot_in(store: &dyn ReadStore, owner: &User, at: &PathRef) -> Result<Spot, Stop> {
    look_in(store, owner.user_id, owner, at)?.free()
}

/// Checks that a file can be written at a path that was looked up: the path is vacant, or `replace` allows replacing
/// its file.
pub(crate) fn place_at(
    store: &dyn ReadStore,
    user: UserId,
    found: Found,
    replace: Option<&Replace>,
    shown: &[LockProof],
) -> Result<Found, Stop> {
    let found = if replace.is_some() { found } else { Found::Nothing(found.free()?) };
    match (&found, replace) {
        (Found::Nothing(spot), _) => {
            let tokens = Tokens { relied: replace.and_then(|it| it.lock.as_ref()), shown };
            // The token may be that of a locked directory above.
            let may_create = tokens.relied.is_some() && has_strict_locks(store)?;
            replace.map_or(Ok(()), if may_create { check_no_version } else { check_absent })?;
            check_names(store, user, spot, tokens)?;
            check_held(store, user, tokens)?;
        }
        (Found::Entry(there), _) if there.entry.is_directory() => return Err(directory_there()),
        (Found::Entry(there), replace) => {
            let (precondition, relied) =
                replace.map_or((None, None), |it| (it.precondition.as_ref(), it.lock.as_ref()));
            super::check_update(store, user, there, precondition, Tokens { relied, shown })?;
        }
    }
    Ok(found)
}

pub(crate) fn directory_there() -> Stop {
    let detail = "a directory with this name already exists: choose another name, or delete the directory first";
    reject(RejectionKind::AlreadyExists, detail)
}

/// Refuses a request that expects a version or a lock although the file does not exist.
pub(crate) fn check_absent(replace: &Replace) -> Result<(), Stop> {
    check_no_version(replace)?;
    let detail = "the file no longer exists, and its lock was released: omit the lock token to create the file";
    require(replace.lock.is_none(), RejectionKind::Locked, detail)
}

fn check_no_version(replace: &Replace) -> Result<(), Stop> {
    let detail = "the request expects a version, but the file does not exist: omit the condition to create the file";
    require(replace.precondition.is_none(), RejectionKind::VersionConflict, detail)
}

/// Looks up a destination path. A vacant path requires write access.
pub(crate) fn look(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<Found, Stop> {
    look_in(store, user, &tree_of(store, user, at)?, at)
}

fn look_in(store: &dyn ReadStore, user: UserId, owner: &User, at: &PathRef) -> Result<Found, Stop> {
    let mut above = vec![owner.root];
    let mut id = owner.root;
    for name in at.path.components() {
        match tables::child(store, id, name)? {
            Some(child) => {
                above.push(child);
                id = child;
            }
            None => break,
        }
    }
    if above.len() > at.path.components().len() {
        above.pop();
        above.reverse();
        return judge(store, user, tables::known_entry(store, id)?, at.path.clone(), above).map(Found::Entry);
    }
    let access = access_through(store, user, owner.user_id, &above)?.ok_or_else(not_found)?;
    let nearest = tables::known_entry(store, id)?;
    if !nearest.is_directory() {
        let detail = "a component of the path is a file, not a directory: choose another path, or move that file";
        return Err(reject(RejectionKind::AlreadyExists, detail));
    }
    require(
        access >= Access::Write,
        RejectionKind::Forbidden,
        "you have read-only access to this directory: ask its owner for write permission",
    )?;
    if let Some(&top) = above.get(1)
        && let Some(denials) = Denials::of(store, user, owner.user_id, top)?
    {
        refuse_if(denials.creating().denies(Action::PutObject, at.path.components(), false, &[]), Action::PutObject)?;
    }
    Ok(Found::Nothing(Spot { owner: owner.user_id, path: at.path.clone(), nearest, above, access }))
}
