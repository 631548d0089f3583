//! Deletes entries. Moving a subtree to the trash renames one row. A permanent deletion is immediate if it is small;
//! otherwise the entry moves under `REAP_PARENT`, and `Reap` removes it in batches. A versioned bucket gets delete
//! markers instead: see `markers`.

use super::{Change, MAX_VERSIONS_AT_ONCE};
use crate::rows::{Entry, NO_PARENT};
use crate::rules::Reached;
use crate::stop::{Stop, require};
use crate::terms::{LockProof, Precondition, Replace};
use crate::{Fault, RejectionKind, Schema, UserId, rules, tables};

/// An entry with more grants than this is removed in several steps.
const MAX_GRANTS_AT_ONCE: usize = 100;

pub(crate) struct Deletion<'a> {
    /// Also deletes a directory's contents.
    pub recursive: bool,
    /// Bypasses the trash.
    pub permanently: bool,
    pub precondition: Option<&'a Precondition>,
    pub lock: Option<&'a LockProof>,
    pub break_locks: bool,
}

impl Change<'_> {
    /// Returns false if this was one step of a delete in a versioned bucket, which must be repeated.
    pub(crate) fn delete(&mut self, user: UserId, reached: Reached, how: &Deletion<'_>) -> Result<bool, Stop> {
        let entry = &reached.entry;
        require(entry.parent != NO_PARENT, RejectionKind::InvalidRequest, "the root directory cannot be deleted")?;
        rules::denied_operations::check_removal(self.store, user, &reached, false)?;
        require(
            reached.may_take_out(),
            RejectionKind::Forbidden,
            "deleting this requires write access to its parent directory: ask the owner",
        )?;
        require(
            reached.is_own || tables::grantees(self.store, entry.file_id, 1)?.is_empty(),
            RejectionKind::Forbidden,
            "only the owner can delete a shared file or directory: ask the owner",
        )?;
        let history = rules::history(self.store, reached.directories())?;
        let is_bucket = history.is_some_and(|history| history.bucket == entry.file_id);
        // Deleted names keep only the bucket itself from being empty. Other directories become deleted names in turn.
        let with_history = is_bucket || (how.permanently && how.recursive);
        let filled = entry.is_directory()
            && (tables::has_children(self.store, entry.file_id)?
                || with_history && tables::has_deleted_children(self.store, entry.file_id)?);
        require(
            how.recursive || !filled,
            RejectionKind::NotEmpty,
            "the directory is not empty: delete its contents first, or delete it recursively",
        )?;
        require(
            reached.is_own || !filled,
            RejectionKind::Forbidden,
            "only the owner can delete a directory recursively: ask the owner, or delete the entries one by one",
        )?;
        if filled {
            rules::denied_operations::check_removal(self.store, user, &reached, true)?;
        }
        rules::check_handed_over(self.store, &reached)?;
        let locks = if history.is_some() { rules::standing_locks(self.store, entry)? } else { Vec::new() };
        self.pass_locks(user, &reached, how.lock, how.break_locks)?;
        rules::check_precondition(entry, how.precondition)?;

        // An empty directory has nothing to restore.
        let has_data = filled || !entry.is_directory();
        if let Some(history) = &history {
            self.check_not_in_handover(&reached.above)?;
            if !(is_bucket || how.permanently && has_data) {
                let id = entry.file_id;
                let complete = self.mark_deleted(user, reached.entry, history)?;
                // The entry's own locks last until the final step, because every step presents their token.
                for lock in locks.iter().filter(|_| !complete) {
                    tables::put_lock(self.store, id, lock)?;
                }
                self.prune(&reached.above)?;
                return Ok(complete);
            }
            if has_data {
                let detail = "this bucket has object lock: delete the versions one by one";
                require(history.object_lock.is_none(), RejectionKind::Forbidden, detail)?;
            }
            // Also for an empty bucket: deleting it and creating it again would turn versioning off.
            rules::check_may_purge(self.store, reached.is_own)?;
        } else if filled && rules::check_manage(self.store).is_err() && self.contains_history(entry)? {
            rules::check_may_purge(self.store, reached.is_own)?;
        }
        let mut trash_ms = self.retained(&reached)?.trash_ms;
        // A versioned bucket relies on delete markers instead of its own trash, but the bucket itself gets no marker.
        if filled
            && trash_ms < self.policy.trash_ms
            && tables::schema(self.store)? >= Some(Schema::THIRD)
            && (is_bucket || self.contains_history(entry)?)
        {
            trash_ms = self.policy.trash_ms;
        }
        if !how.permanently && trash_ms > 0 && has_data {
            self.bin(reached.entry, reached.path, user, trash_ms)?;
        } else if filled {
            self.doom(reached.entry)?;
        } else {
            self.discard(reached.entry)?;
        }
        self.prune(&reached.above)?;
        Ok(true)
    }

    /// Whether a versioned directory lies below this one, as the buckets of a removed account do in the heir's tree.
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
            return self.doom(entry);
        }
        self.remove_entry(&entry, MAX_GRANTS_AT_ONCE).map(drop)
    }

    /// Recursively deletes the entry that `source` is about to replace.
    pub(crate) fn make_way(
        &mut self,
        user: UserId,
        there: Reached,
        source: &Reached,
        replace: &Replace,
    ) -> Result<(), Stop> {
        let id = there.entry.file_id;
        let apart = id != source.entry.file_id && !source.above.contains(&id);
        let detail = "the source is the destination or is inside it: choose another path";
        require(apart, RejectionKind::InvalidRequest, detail)?;
        self.replaced = true;
        let Replace { precondition, lock } = replace;
        let (precondition, lock) = (precondition.as_ref(), lock.as_ref());
        let how = Deletion { recursive: true, permanently: false, precondition, lock, break_locks: false };
        let detail = "the destination is too large to replace in a versioned bucket: delete it first";
        require(self.delete(user, there, &how)?, RejectionKind::NotEmpty, detail)
    }
}
