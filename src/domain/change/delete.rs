//! Deletes. What goes into the trash hangs there as a whole, whatever is below it: one renamed row. What goes for good goes
//! at once where that is little, and else hangs among what is doomed, and is worked off by `Reap`.

use super::{Change, MAX_VERSIONS_AT_ONCE};
use crate::rows::NO_PARENT;
use crate::rules::Reached;
use crate::stop::{Stop, require};
use crate::terms::{LockProof, Precondition, Replace};
use crate::{RejectionKind, UserId, rules, tables};

/// An entry that was shared with more users than this is not removed in one go.
const MAX_GRANTS_AT_ONCE: usize = 100;

/// How an entry is to go.
pub(crate) struct Deletion<'a> {
    /// A directory with everything in it.
    pub recursive: bool,
    /// Past the trash.
    pub permanently: bool,
    pub precondition: Option<&'a Precondition>,
    pub lock: Option<&'a LockProof>,
    pub break_locks: bool,
}

impl Change<'_> {
    pub(crate) fn delete(&mut self, user: UserId, reached: Reached, how: &Deletion<'_>) -> Result<(), Stop> {
        let entry = &reached.entry;
        require(entry.parent != NO_PARENT, RejectionKind::InvalidRequest, "the root directory cannot be deleted")?;
        require(
            reached.may_take_out(),
            RejectionKind::Forbidden,
            "deleting this requires write access to its parent directory: ask the owner",
        )?;
        let grants = tables::grantees(self.store, entry.file_id, MAX_GRANTS_AT_ONCE + 1)?.len();
        require(
            reached.is_own || grants == 0,
            RejectionKind::Forbidden,
            "only the owner can delete a shared file or directory: ask the owner",
        )?;
        let filled = entry.is_directory() && tables::has_children(self.store, entry.file_id)?;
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
        rules::check_handed_over(self.store, &reached)?;
        self.pass_locks(user, &reached, how.lock, how.break_locks)?;
        rules::check_precondition(entry, how.precondition)?;

        let kept = entry.file().map_or(0, |file| file.kept);
        let much = filled || grants > MAX_GRANTS_AT_ONCE || kept > MAX_VERSIONS_AT_ONCE as u64;
        // There is nothing in an empty directory to be had back.
        let trash_ms = self.retained(&reached)?.trash_ms;
        let binned = !how.permanently && trash_ms > 0 && (filled || !entry.is_directory());
        if binned {
            self.bin(reached.entry, reached.path, user, trash_ms)?;
        } else if much {
            self.doom(reached.entry)?;
        } else {
            self.remove_entry(&reached.entry, MAX_GRANTS_AT_ONCE)?;
        }
        Ok(self.prune(&reached.above)?)
    }

    /// Deletes what is at a path where `source` comes, with all that is below it.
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
        self.delete(
            user,
            there,
            &Deletion { recursive: true, permanently: false, precondition, lock, break_locks: false },
        )
    }
}
