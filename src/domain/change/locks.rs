//! Acquires, enforces and ends locks. A lock is *void* if its holder has lost write permission.

use super::StateChange;
use crate::rows::{Entry, EntryKind, Lock};
use crate::rule_error::{RuleError, reject, require, split_rejection};
use crate::rules::{self, BulkAccess, ConflictingLocks, LockTokens, ResolvedEntry};
use crate::terms::{LockProof, NewLock};
use crate::{Depth, Fault, Fence, FileId, RejectionKind, UserId, tables};

/// Shared locks on one entry. They are stored in one row, which every change of the entry reads.
const MAX_SHARED_LOCKS: usize = 16;
/// Void locks that one command deletes: all that one user can hold. Each has up to five rows.
const MAX_REVOKED_LOCKS: usize = rules::MAX_LOCKS;

impl StateChange<'_> {
    /// The request's lock tokens, with the lock that the change requires, if any.
    pub(crate) fn tokens<'a>(&'a self, required: Option<&'a LockProof>) -> LockTokens<'a> {
        LockTokens { required, presented: &self.lock_tokens }
    }

    /// Merges this request's tokens with those presented at the start of its upload. If the request has tokens, earlier
    /// tokens of ended locks are dropped, so that a client can lock again.
    pub(crate) fn merge_lock_tokens(&self, user: UserId, before: &[LockProof]) -> Result<Vec<LockProof>, RuleError> {
        let mut earlier: Vec<_> = before.iter().filter(|proof| !self.lock_tokens.contains(proof)).copied().collect();
        if !self.lock_tokens.is_empty() {
            earlier = rules::held_tokens(self.store, user, &earlier)?;
        }
        Ok([&self.lock_tokens[..], &earlier].concat())
    }

    /// See [`rules::check_held`].
    pub(crate) fn check_held(&self, user: UserId) -> Result<(), RuleError> {
        rules::check_held(self.store, user, self.tokens(None))
    }

    /// Locks an entry that the user may write. `ancestors` lists its directories, nearest first.
    pub(crate) fn take_lock(
        &mut self,
        user: UserId,
        entry: &mut Entry,
        ancestors: impl Iterator<Item = FileId>,
        new: &NewLock,
    ) -> Result<Lock, RuleError> {
        self.end_void_lock(entry)?;
        let file_id = entry.file_id;
        let present = tables::locks(self.store, file_id)?;
        let conflicts = |lock: &Lock| !(lock.shared && new.shared);
        if let Some(lock) = present.iter().find(|lock| conflicts(lock)) {
            let detail = if lock.owner == user {
                "you have already locked this file or directory: renew the lock, or unlock it first"
            } else {
                "another user has locked this file or directory: try again when the lock is released"
            };
            return Err(reject(RejectionKind::Locked, detail));
        }
        require(
            present.len() < MAX_SHARED_LOCKS,
            RejectionKind::Locked,
            "this file or directory already has the maximum of 16 shared locks: try again when one is released",
        )?;
        require(
            ConflictingLocks::default().with_deep_locks(self.store, ancestors)?.admits(new),
            RejectionKind::Locked,
            "a parent directory is locked recursively: use that lock, or wait until it is released",
        )?;
        let depth = entry.is_directory().then_some(new.depth);
        if depth == Some(Depth::Infinity)
            && let Some((_, path, _)) =
                rules::locks_below(self.store, entry)?.iter().find(|(_, _, lock)| conflicts(lock))
        {
            let detail = format!(
                "{path} in this directory is locked: lock the directory without its contents, or try again later"
            );
            return Err(reject(RejectionKind::Locked, detail));
        }
        if split_rejection(self.check_lock_limits(user, depth.is_some()))?.is_err() {
            // Void locks must not count: their holder cannot release them.
            self.revoke_locks_of(user)?;
            self.check_lock_limits(user, depth.is_some())?;
        }
        let fence = tables::take_fence(self.store)?;
        if let EntryKind::File(file) = &mut entry.kind {
            file.last_fence = fence;
            tables::put_entry(self.store, entry)?;
        }
        self.make_explicit(entry)?;
        let lock = Lock {
            owner: user,
            mac_hash: new.mac_hash,
            fence,
            ttl_ms: new.ttl_ms,
            expires_at: self.now.plus_ms(new.ttl_ms),
            wall_expires_at: self.wall_in(new.ttl_ms),
            tree: entry.owner,
            seed: new.seed,
            depth,
            note: new.note.clone(),
            shared: new.shared,
            others: Vec::new(),
        };
        tables::put_lock(self.store, file_id, &lock)?;
        Ok(lock)
    }

    fn check_lock_limits(&self, user: UserId, directory: bool) -> Result<(), RuleError> {
        let held = tables::locks_of(self.store, user, Fence(0), rules::MAX_LOCKS)?;
        require(
            held.len() < rules::MAX_LOCKS,
            RejectionKind::TooManyRequests,
            "you already hold the maximum of 1,000 locks: release some, or wait until some expire",
        )?;
        if !directory {
            return Ok(());
        }
        let mut directories = 0;
        for (_, id) in held {
            directories += usize::from(tables::locked_depth(self.store, id)?.is_some());
        }
        require(
            directories < rules::MAX_LOCKED_DIRECTORIES,
            RejectionKind::TooManyRequests,
            "you have already locked the maximum of 100 directories: unlock some, or wait until some locks expire",
        )
    }

    /// Rejects a move or removal that conflicts with a lock on or below the entry, unless the tree's owner breaks the
    /// locks. On success the locks end. When locks are broken, the subtree is not searched, so locks below a directory
    /// stay with their files.
    pub(crate) fn check_and_end_locks(
        &mut self,
        user: UserId,
        resolved: &ResolvedEntry,
        required: Option<&LockProof>,
        break_locks: bool,
    ) -> Result<(), RuleError> {
        let entry = &resolved.entry;
        require(
            !break_locks || resolved.is_owner(),
            RejectionKind::Forbidden,
            "only the owner can break locks: ask the owner, or wait until they are released",
        )?;
        if break_locks && required.is_none() {
            return Ok(self.end_lock(entry)?);
        }
        let conflicts = ConflictingLocks::of(self.store, resolved)?
            .with_parent_locks(self.store, resolved.ancestors.iter().copied())?;
        conflicts.check(self.store, user, self.tokens(required))?;
        if entry.is_directory() {
            for (id, path, lock) in rules::locks_below(self.store, entry)? {
                if lock.owner != user {
                    let detail = format!(
                        "another user has locked {path} in this directory: try again when the lock is released or, if \
                         you own the directory, break the lock"
                    );
                    return Err(reject(RejectionKind::Locked, detail));
                }
                tables::delete_lock(self.store, id, &lock)?;
            }
        }
        Ok(self.end_lock(entry)?)
    }

    /// Ends an entry's void locks, so that they are not revived when the permission returns.
    pub(crate) fn end_void_lock(&mut self, entry: &Entry) -> Result<(), Fault> {
        let valid = rules::active_locks(self.store, entry)?;
        if valid.first().is_some_and(|lock| !lock.shared) {
            return Ok(());
        }
        self.end_locks_except(entry, &valid)
    }

    /// Deletes the void locks in a tree: those whose holders have lost write permission.
    ///
    /// A loss of permission deletes nothing, because it must succeed however many locks there are. Instead, every
    /// change that can give a permission calls this or [`Self::revoke_locks_of`] first. Otherwise it would revive a
    /// lock although the files may have changed in between.
    pub(crate) fn revoke_locks_in(&mut self, tree: UserId) -> Result<(), RuleError> {
        if !rules::has_strict_locks(self.store)? {
            return Ok(());
        }
        let found = rules::tree_locks(self.store, tree)?.filter(|found| found.void.len() <= MAX_REVOKED_LOCKS);
        let detail = "this tree has too many locks to check: try again when some have expired";
        for (id, lock) in found.ok_or_else(|| reject(RejectionKind::TooManyRequests, detail))?.void {
            tables::delete_lock(self.store, id, &lock)?;
        }
        Ok(())
    }

    /// Deletes the void locks of one user, in all trees.
    pub(crate) fn revoke_locks_of(&mut self, user: UserId) -> Result<(), RuleError> {
        let held = tables::locks_of(self.store, user, Fence(0), MAX_REVOKED_LOCKS)?;
        if held.is_empty() || !rules::has_strict_locks(self.store)? {
            return Ok(());
        }
        let holders = &mut BulkAccess::default();
        for (fence, id) in held {
            let detail = "the user holds too many locks to check: try again when some are released or have expired";
            require(!holders.allowance.is_spent(self.store)?, RejectionKind::TooManyRequests, detail)?;
            if let Some(entry) = tables::entry(self.store, id)?
                && let Some(lock) = tables::lock(self.store, id, fence)?
                && !rules::may_still_write(self.store, holders, &lock, &entry)?
            {
                tables::delete_lock(self.store, id, &lock)?;
            }
        }
        Ok(())
    }

    /// Ends all locks on an entry.
    pub(crate) fn end_lock(&mut self, entry: &Entry) -> Result<(), Fault> {
        self.end_locks_except(entry, &[])
    }

    fn end_locks_except(&mut self, entry: &Entry, retained: &[Lock]) -> Result<(), Fault> {
        if !rules::may_be_locked(self.store, entry)? {
            return Ok(());
        }
        for lock in tables::locks(self.store, entry.file_id)? {
            if !retained.contains(&lock) {
                tables::delete_lock(self.store, entry.file_id, &lock)?;
            }
        }
        Ok(())
    }
}
