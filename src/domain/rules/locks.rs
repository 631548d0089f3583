//! Locks and preconditions.
//!
//! A lock is in force as long as its row exists, whatever the time: only an applied `Expire` or `Unlock`, or the file's
//! removal, ends it. If each command compared the deadline with its own timestamp, a new leader that had not observed
//! the time passing could end a lock whose holder still relies on it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};

use super::bulk_access::BulkAccess;
use super::resolve::{ResolvedEntry, caller, resolve_id};
use crate::allowance::{ROW, WorkAllowance};
use crate::injected_bug::{InjectedBug, is_injected};
use crate::path::MAX_COMPONENTS;
use crate::rows::{Entry, File, Lock};
use crate::rule_error::{RuleError, reject, require, split_rejection};
use crate::terms::{Etag, LockProof, NewLock, Precondition};
use crate::{Depth, Fault, Fence, FileId, ReadStore, RejectionKind, Schema, ScopedStore, UserId, tables};

/// Maximum locks in one tree that a directory change examines. Breaking each may delete four rows.
const MAX_LOCKS_IN_TREE: usize = 256;
/// Maximum locks of one tree that a command reads: as many as four users can hold. This includes void locks, whose
/// holders have lost write permission.
const MAX_EXAMINED_LOCKS: usize = 4000;
const MAX_NOTE_BYTES: usize = 1024;
/// Maximum lock tokens per request.
const MAX_LOCK_TOKENS: usize = 64;
const LOCK_ENDED: &str = "the lock has expired or was released, and the file may have changed: read it again, then lock it again or \
                     omit the lock token";

/// Whether an entry may have a lock row. Most entries were never locked, so this saves a lookup.
pub(crate) fn may_be_locked(store: &dyn ReadStore, entry: &Entry) -> Result<bool, Fault> {
    match entry.file() {
        Some(file) => Ok(file.last_fence != Fence(0)),
        None => Ok(tables::locked_depth(store, entry.file_id)?.is_some()),
    }
}

/// The locks on an entry that are in force. A lock whose holder has lost write permission blocks nobody.
pub(crate) fn active_locks(store: &dyn ReadStore, entry: &Entry) -> Result<Vec<Lock>, Fault> {
    active_locks_with(store, &mut BulkAccess::default(), entry)
}

/// As `active_locks`, but shares the cache and the work limit in `holders` among many entries. Once that limit is
/// reached, every lock counts as in force. A void lock may then block a change until it expires, but no valid lock is
/// ever ignored.
pub(crate) fn active_locks_with(
    store: &dyn ReadStore,
    holders: &mut BulkAccess,
    entry: &Entry,
) -> Result<Vec<Lock>, Fault> {
    let mut active = Vec::new();
    if may_be_locked(store, entry)? {
        for lock in tables::locks(store, entry.file_id)? {
            if holders.allowance.is_spent(store)? || may_still_write(store, holders, &lock, entry)? {
                active.push(lock);
            }
        }
    }
    Ok(active)
}

/// The oldest lock in force on an entry.
pub(crate) fn active_lock(store: &dyn ReadStore, entry: &Entry) -> Result<Option<Lock>, Fault> {
    Ok(active_locks(store, entry)?.into_iter().next())
}

pub(crate) fn may_still_write(
    store: &dyn ReadStore,
    holders: &mut BulkAccess,
    lock: &Lock,
    entry: &Entry,
) -> Result<bool, Fault> {
    if lock.owner == entry.owner {
        return Ok(true);
    }
    let store = &ScopedStore::for_absent_user(store);
    Ok(split_rejection(caller(store, lock.owner))?.is_ok()
        && holders.resolve(store, lock.owner, entry)?.is_some_and(|resolved| resolved.may_write()))
}

/// The lock tokens sent with a change.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LockTokens<'a> {
    /// The token of the lock that the change relies on. The change is rejected if that lock has ended.
    pub(crate) required: Option<&'a LockProof>,
    /// Tokens of locks that the user holds, whether the change needs them or not. See [`check_held`].
    pub(crate) presented: &'a [LockProof],
}

/// The locks that block a change unless it presents their tokens.
#[derive(Debug, Default)]
pub(crate) struct ConflictingLocks {
    /// Locks that cover the entry itself.
    entry: Vec<Lock>,
    /// Locks that cover the list of names in the entry's directory.
    names: Vec<Lock>,
}

impl ConflictingLocks {
    /// The locks that cover an entry: its own, and the depth-infinity locks of its ancestors.
    pub(crate) fn of(store: &dyn ReadStore, resolved: &ResolvedEntry) -> Result<Self, Fault> {
        let own = Self { entry: active_locks(store, &resolved.entry)?, names: Vec::new() };
        own.with_deep_locks(store, resolved.ancestors.iter().copied())
    }

    /// Adds the depth-infinity locks on these directories.
    pub(crate) fn with_deep_locks(
        self,
        store: &dyn ReadStore,
        directories: impl Iterator<Item = FileId>,
    ) -> Result<Self, Fault> {
        self.with_ancestor_locks(store, directories, false)
    }

    /// Adds the locks that block adding or removing a name in a directory. `directories` yields that directory, then
    /// its ancestors.
    pub(crate) fn with_parent_locks(
        self,
        store: &dyn ReadStore,
        directories: impl Iterator<Item = FileId>,
    ) -> Result<Self, Fault> {
        self.with_ancestor_locks(store, directories, true)
    }

    fn with_ancestor_locks(
        mut self,
        store: &dyn ReadStore,
        directories: impl Iterator<Item = FileId>,
        names: bool,
    ) -> Result<Self, Fault> {
        let holders = &mut BulkAccess::default();
        for (steps, id) in directories.enumerate() {
            let applies = |depth: Option<Depth>| match depth {
                None => false,
                Some(Depth::Zero) => names && steps == 0,
                Some(Depth::Infinity) => true,
            };
            if applies(tables::locked_depth(store, id)?)
                && let Some(directory) = tables::entry(store, id)?
            {
                let found =
                    active_locks_with(store, holders, &directory)?.into_iter().filter(|lock| applies(lock.depth));
                let group = if names { &mut self.names } else { &mut self.entry };
                group.extend(found);
            }
        }
        Ok(self)
    }

    /// Whether a new lock is compatible with all of these.
    pub(crate) fn admits(&self, new: &NewLock) -> bool {
        self.entry.iter().chain(&self.names).all(|lock| lock.shared && new.shared)
    }

    /// Checks that the user holds these locks. Also rejects a change that relies on a lock that has ended, because
    /// another writer may have changed the file since.
    pub(crate) fn check(
        mut self,
        store: &dyn ReadStore,
        user: UserId,
        tokens: LockTokens<'_>,
    ) -> Result<(), RuleError> {
        if is_injected(InjectedBug::LockExpiredByTheClock) {
            let now = tables::cluster_time(store)?;
            self.entry.retain(|lock| lock.expires_at > now);
            self.names.retain(|lock| lock.expires_at > now);
        }
        let unlocks = |lock: &Lock, proof: &LockProof| lock.owner == user && token_matches(proof, lock);
        let has_token =
            |lock: &Lock| tokens.required.into_iter().chain(tokens.presented).any(|proof| unlocks(lock, proof));
        for group in [&self.entry, &self.names] {
            // The token of one shared lock is enough for all that cover the same thing (RFC 4918, section 6.2).
            let shares = group.iter().any(|lock| lock.shared && has_token(lock));
            let is_satisfied = |lock: &Lock| if lock.shared { shares } else { has_token(lock) };
            let Some(lock) = group.iter().find(|lock| !is_satisfied(lock)) else { continue };
            let subject = if lock.depth.is_some() { "the directory" } else { "the file" };
            let detail = if tokens.required.is_none() && tokens.presented.is_empty() {
                format!(
                    "{subject} is locked: use the lock token if the lock is yours, or try again when the lock is released"
                )
            } else {
                format!("{subject} is locked and the lock token does not match: try again when the lock is released")
            };
            return Err(reject(RejectionKind::Locked, detail));
        }
        require(
            tokens.required.is_none_or(|proof| self.entry.iter().chain(&self.names).any(|lock| unlocks(lock, proof))),
            RejectionKind::Locked,
            LOCK_ENDED,
        )
    }
}

/// Checks that no lock blocks a change to an entry's content or properties.
pub(crate) fn check_lock(
    store: &dyn ReadStore,
    user: UserId,
    resolved: &ResolvedEntry,
    tokens: LockTokens<'_>,
) -> Result<(), RuleError> {
    ConflictingLocks::of(store, resolved)?.check(store, user, tokens)
}

/// The locks in one tree.
#[derive(Debug, Default)]
pub(crate) struct TreeLocks {
    /// The entries that have a lock in force.
    pub(crate) locked: Vec<FileId>,
    /// The locks whose holders have lost write permission.
    pub(crate) void: Vec<(FileId, Lock)>,
}

/// `None` if the tree has too many locks to examine.
pub(crate) fn tree_locks(store: &dyn ReadStore, tree: UserId) -> Result<Option<TreeLocks>, Fault> {
    let ids = tables::locked_in_tree(store, tree, MAX_EXAMINED_LOCKS + 1)?;
    if ids.len() > MAX_EXAMINED_LOCKS {
        return Ok(None);
    }
    let (mut found, mut examined) = (TreeLocks::default(), 0);
    let holders = &mut BulkAccess::default();
    for id in ids {
        let Some(entry) = tables::entry(store, id)? else { continue };
        for lock in tables::locks(store, id)? {
            examined += 1;
            if examined > MAX_EXAMINED_LOCKS || holders.allowance.is_spent(store)? {
                return Ok(None);
            }
            if !may_still_write(store, holders, &lock, &entry)? {
                found.void.push((id, lock));
            } else if found.locked.last() != Some(&id) {
                found.locked.push(id);
            }
        }
    }
    Ok(Some(found))
}

/// The locks in force below a directory, with paths relative to it.
pub(crate) fn locks_below(store: &dyn ReadStore, directory: &Entry) -> Result<Vec<(FileId, String, Lock)>, RuleError> {
    let mut locked = tables::locked_in_tree(store, directory.owner, MAX_LOCKS_IN_TREE + 1)?;
    // Void locks do not count: nobody can release or break them.
    if locked.len() > MAX_LOCKS_IN_TREE
        && has_strict_locks(store)?
        && let Some(found) = tree_locks(store, directory.owner)?
    {
        locked = found.locked;
    }
    let too_many = "this tree has too many locked files to check: try again later, or use the option to break locks";
    require(locked.len() <= MAX_LOCKS_IN_TREE, RejectionKind::Locked, too_many)?;
    let (mut found, mut folders, holders) = (Vec::new(), BTreeMap::new(), &mut BulkAccess::default());
    for id in locked {
        let Some(entry) = tables::entry(store, id)? else { continue };
        let folder = match folders.entry(entry.parent) {
            Occupied(known) => known.into_mut(),
            Vacant(slot) => {
                require(!holders.allowance.is_spent(store)?, RejectionKind::Locked, too_many)?;
                slot.insert(prefix_below(store, &holders.allowance, entry.parent, directory.file_id)?)
            }
        };
        let Some(prefix) = folder else { continue };
        let path = format!("{prefix}{}", entry.name);
        found.extend(active_locks_with(store, holders, &entry)?.into_iter().map(|lock| (id, path.clone(), lock)));
        require(found.len() <= MAX_LOCKS_IN_TREE, RejectionKind::Locked, too_many)?;
    }
    Ok(found)
}

/// The prefix of the paths in `parent`, relative to `directory`. `None` if `parent` is outside that directory.
fn prefix_below(
    store: &dyn ReadStore,
    allowance: &WorkAllowance,
    mut parent: FileId,
    directory: FileId,
) -> Result<Option<String>, Fault> {
    let mut names = vec![String::new()];
    while parent != directory {
        allowance.charge(store, ROW);
        let above = if names.len() <= MAX_COMPONENTS { tables::entry(store, parent)? } else { None };
        let Some(above) = above else { return Ok(None) };
        names.push(above.name);
        parent = above.parent;
    }
    names.reverse();
    Ok(Some(names.join("/")))
}

/// Whether a token belongs to a lock.
fn token_matches(proof: &LockProof, lock: &Lock) -> bool {
    proof.fence == lock.fence && proof.mac_hash == lock.mac_hash
}

/// The user's lock that matches a token, if its entry still exists.
pub(crate) fn held_lock(store: &dyn ReadStore, user: UserId, proof: &LockProof) -> Result<(FileId, Lock), RuleError> {
    held_lock_with(store, &mut BulkAccess::default(), user, proof)
}

fn held_lock_with(
    store: &dyn ReadStore,
    holders: &mut BulkAccess,
    user: UserId,
    proof: &LockProof,
) -> Result<(FileId, Lock), RuleError> {
    let ended = || {
        reject(
            RejectionKind::Locked,
            "the lock has expired or was released, or the token is not yours: lock the file again",
        )
    };
    let file = tables::locked_file(store, user, proof.fence)?.ok_or_else(ended)?;
    let lock = tables::lock(store, file, proof.fence)?.ok_or_else(ended)?;
    let entry = tables::entry(store, file)?.filter(|_| token_matches(proof, &lock)).ok_or_else(ended)?;
    holders.locate(store, &entry)?.ok_or_else(ended)?;
    if !may_still_write(store, holders, &lock, &entry)? && has_strict_locks(store)? {
        return Err(ended());
    }
    if store.scope().is_some() && !resolve_id(store, user, file)?.may_write() {
        return Err(ended());
    }
    Ok((file, lock))
}

/// From schema 2, a lock ends with its holder's permission, and no file is created with the token of an ended lock.
pub(crate) fn has_strict_locks(store: &dyn ReadStore) -> Result<bool, Fault> {
    Ok(tables::schema(store)? >= Some(Schema::SECOND))
}

/// Returns the tokens whose locks the user still holds, on any entry. The request is refused if the work limit is
/// reached, but the first token is always checked.
pub(crate) fn held_tokens(
    store: &dyn ReadStore,
    user: UserId,
    tokens: &[LockProof],
) -> Result<Vec<LockProof>, RuleError> {
    let (mut held, holders) = (Vec::new(), &mut BulkAccess::default());
    for (checked, proof) in tokens.iter().enumerate() {
        let detail = "the request has too many lock tokens to check: send only those that it needs";
        require(checked == 0 || !holders.allowance.is_spent(store)?, RejectionKind::InvalidRequest, detail)?;
        if split_rejection(held_lock_with(&ScopedStore::unscoped(store), holders, user, proof))?.is_ok() {
            held.push(*proof);
        }
    }
    Ok(held)
}

/// Refuses a change that presents the token of an ended lock: the client may be about to recreate a file that somebody
/// has deleted since. The lock need not cover the change, because clients send one token with all their requests. Call
/// this before the change itself ends a lock.
pub(crate) fn check_held(store: &dyn ReadStore, user: UserId, tokens: LockTokens<'_>) -> Result<(), RuleError> {
    // `ConflictingLocks::check` checks the token that the change relies on.
    let presented: Vec<_> = tokens.presented.iter().filter(|proof| Some(*proof) != tokens.required).copied().collect();
    require(
        held_tokens(store, user, &presented)? == presented || !has_strict_locks(store)?,
        RejectionKind::Locked,
        LOCK_ENDED,
    )
}

pub(crate) fn check_precondition(entry: &Entry, precondition: Option<&Precondition>) -> Result<(), RuleError> {
    let etag = |file: &File| Etag { file_id: entry.file_id, version: file.current.version };
    let is_met = precondition.is_none_or(|condition| {
        condition.exists || entry.file().is_some_and(|file| condition.one_of.contains(&etag(file)))
    });
    require(
        is_met,
        RejectionKind::VersionConflict,
        "the file is not at the expected version: read it again, and repeat the change on the current version",
    )
}

pub(crate) fn check_lock_ttl(ttl_ms: u64) -> Result<(), RuleError> {
    require(
        (1000..=3_600_000).contains(&ttl_ms),
        RejectionKind::InvalidRequest,
        "the lock duration (ttl_ms) must be 1,000 to 3,600,000 ms: renew the lock to hold it for longer",
    )
}

pub(crate) fn check_token_count(presented: &[LockProof]) -> Result<(), RuleError> {
    require(
        presented.len() <= MAX_LOCK_TOKENS,
        RejectionKind::InvalidRequest,
        "the request has more than 64 lock tokens: send only those that it needs",
    )
}

/// Validates the duration and the owner description of a requested lock.
pub(crate) fn check_new_lock(lock: &NewLock) -> Result<(), RuleError> {
    check_lock_ttl(lock.ttl_ms)?;
    require(
        lock.note.len() <= MAX_NOTE_BYTES,
        RejectionKind::InvalidRequest,
        "the owner description of a lock is limited to 1,024 bytes: shorten it",
    )
}

pub(crate) fn check_may_lock(resolved: &ResolvedEntry) -> Result<(), RuleError> {
    require(
        resolved.may_write(),
        RejectionKind::Forbidden,
        "you have read-only access to this file: ask the owner for write access",
    )
}
