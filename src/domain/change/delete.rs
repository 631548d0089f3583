//! Deletes entries. Moving a subtree to the trash renames one row. A permanent deletion is immediate if it is small;
//! otherwise the entry moves under `REAP_PARENT`, and `Reap` removes it in batches. A versioned bucket gets delete
//! markers instead: see `markers`.

use super::{MAX_VERSIONS_AT_ONCE, StateChange};
use crate::rows::{Entry, NO_PARENT};
use crate::rule_error::{RuleError, require};
use crate::rules::ResolvedEntry;
use crate::terms::{LockProof, Precondition, ReplaceConditions};
use crate::{Fault, RejectionKind, Schema, UserId, rules, tables};

/// An entry with more grants than this is removed in several steps.
const MAX_GRANTS_AT_ONCE: usize = 100;

pub(crate) struct DeleteOptions<'a> {
    /// Also deletes a directory's contents.
    pub recursive: bool,
    /// Bypasses the trash.
    pub permanently: bool,
    pub precondition: Option<&'a Precondition>,
    pub lock: Option<&'a LockProof>,
    pub break_locks: bool,
}

impl StateChange<'_> {
    /// Returns false if this was one step of a delete in a versioned bucket, which must be repeated.
    pub(crate) fn delete(
        &mut self,
        user: UserId,
        resolved: ResolvedEntry,
        options: &DeleteOptions<'_>,
    ) -> Result<bool, RuleError> {
        let entry = &resolved.entry;
        require(entry.parent != NO_PARENT, RejectionKind::InvalidRequest, "the root directory cannot be deleted")?;
        rules::denied_operations::check_removal(self.store, user, &resolved, false)?;
        require(
            resolved.may_remove(),
            RejectionKind::Forbidden,
            "deleting this requires write access to its parent directory: ask the owner",
        )?;
        require(
            resolved.is_own || tables::grantees(self.store, entry.file_id, 1)?.is_empty(),
            RejectionKind::Forbidden,
            "only the owner can delete a shared file or directory: ask the owner",
        )?;
        let history = rules::history(self.store, resolved.directories())?;
        let is_bucket = history.is_some_and(|history| history.bucket == entry.file_id);
        // In a versioned bucket, deleted entries are kept for their old versions. They count as children only if the
        // bucket itself is deleted, or if the deletion is permanent and recursive. Any other directory that holds only
        // such entries is marked as deleted too.
        let with_history = is_bucket || (options.permanently && options.recursive);
        let has_children = entry.is_directory()
            && (tables::has_children(self.store, entry.file_id)?
                || with_history && tables::has_deleted_children(self.store, entry.file_id)?);
        require(
            options.recursive || !has_children,
            RejectionKind::NotEmpty,
            "the directory is not empty: delete its contents first, or delete it recursively",
        )?;
        require(
            resolved.is_own || !has_children,
            RejectionKind::Forbidden,
            "only the owner can delete a directory recursively: ask the owner, or delete the entries one by one",
        )?;
        if has_children {
            rules::denied_operations::check_removal(self.store, user, &resolved, true)?;
        }
        rules::check_not_in_handover(self.store, &resolved)?;
        let locks = if history.is_some() { rules::active_locks(self.store, entry)? } else { Vec::new() };
        self.check_and_end_locks(user, &resolved, options.lock, options.break_locks)?;
        rules::check_precondition(entry, options.precondition)?;

        // An empty directory has nothing to restore.
        let has_data = has_children || !entry.is_directory();
        if let Some(history) = &history {
            self.check_not_in_handover(&resolved.ancestors)?;
            if !(is_bucket || options.permanently && has_data) {
                let id = entry.file_id;
                let complete = self.mark_deleted(user, resolved.entry, history)?;
                // The entry's own locks last until the final step, because every step presents their token.
                for lock in locks.iter().filter(|_| !complete) {
                    tables::put_lock(self.store, id, lock)?;
                }
                self.prune(&resolved.ancestors)?;
                return Ok(complete);
            }
            if has_data {
                let detail = "this bucket has object lock: delete the versions one by one";
                require(history.object_lock.is_none(), RejectionKind::Forbidden, detail)?;
            }
            // This check applies even to an empty bucket, because deleting it and creating it again would turn
            // versioning off.
            rules::check_may_purge(self.store, resolved.is_own)?;
        } else if has_children && rules::check_manage(self.store).is_err() && self.contains_history(entry)? {
            rules::check_may_purge(self.store, resolved.is_own)?;
        }
        let mut trash_ms = self.retention(&resolved)?.trash_ms;
        // A versioned bucket may have its trash disabled, because delete markers protect its objects. No marker
        // protects the bucket itself, so it gets at least the cluster's trash period.
        if has_children
            && trash_ms < self.policy.trash_ms
            && tables::schema(self.store)? >= Some(Schema::THIRD)
            && (is_bucket || self.contains_history(entry)?)
        {
            trash_ms = self.policy.trash_ms;
        }
        if !options.permanently && trash_ms > 0 && has_data {
            self.move_to_trash(resolved.entry, resolved.path, user, trash_ms)?;
        } else if has_children {
            self.queue_for_reaping(resolved.entry)?;
        } else {
            self.discard(resolved.entry)?;
        }
        self.prune(&resolved.ancestors)?;
        Ok(true)
    }

    /// Whether a versioned directory lies below this one. That happens when the buckets of a removed account are moved
    /// into another user's tree.
    fn contains_history(&self, directory: &Entry) -> Result<bool, Fault> {
        for (id, row) in tables::buckets(self.store)? {
            if row.owner == directory.owner
                && row.versioning.is_some()
                && let Some(bucket) = tables::entry(self.store, id)?
                && rules::ancestors(self.store, &bucket)?.contains(&directory.file_id)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Permanently removes a file or an empty directory: at once if it has few rows, and otherwise through the reaper.
    pub(super) fn discard(&mut self, entry: Entry) -> Result<(), Fault> {
        let grants = tables::grantees(self.store, entry.file_id, MAX_GRANTS_AT_ONCE + 1)?.len();
        if grants > MAX_GRANTS_AT_ONCE || entry.file().is_some_and(|file| file.kept > MAX_VERSIONS_AT_ONCE as u64) {
            return self.queue_for_reaping(entry);
        }
        self.remove_entry(&entry, MAX_GRANTS_AT_ONCE).map(drop)
    }

    /// Recursively deletes the entry that `source` is about to replace.
    pub(crate) fn delete_destination(
        &mut self,
        user: UserId,
        destination: ResolvedEntry,
        source: &ResolvedEntry,
        replace: &ReplaceConditions,
    ) -> Result<(), RuleError> {
        let id = destination.entry.file_id;
        let is_disjoint = id != source.entry.file_id && !source.ancestors.contains(&id);
        let detail = "the source is the destination or is inside it: choose another path";
        require(is_disjoint, RejectionKind::InvalidRequest, detail)?;
        self.replaced = true;
        let ReplaceConditions { precondition, lock } = replace;
        let (precondition, lock) = (precondition.as_ref(), lock.as_ref());
        let options = DeleteOptions { recursive: true, permanently: false, precondition, lock, break_locks: false };
        let detail = "the destination is too large to replace in a versioned bucket: delete it first";
        require(self.delete(user, destination, &options)?, RejectionKind::NotEmpty, detail)
    }
}
