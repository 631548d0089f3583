//! A move replaces one row of `Names` and updates the entry's row, regardless of the size of its subtree. A file of a
//! versioned bucket is copied and deleted instead, so that its history stays under its name.

use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::NO_PARENT;
use crate::rule_error::{RuleError, require};
use crate::rules::{PathLookup, ResolvedEntry, ShareRecipient};
use crate::terms::{FileRef, LockProof, PathRef, Precondition, ReplaceConditions};
use crate::{Fault, FileId, Outcome, ReadStore, RejectionKind, UserId, rules, tables};

record! {
    /// Moves or renames an entry. Its locks end, and its shares follow it to the new path.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Move as "move" {
        pub user: UserId = 1,
        pub from: FileRef = 2,
        pub to: PathRef = 3,
        pub lock: Option<LockProof> = 4,
        /// Overrides other users' locks. Only the tree's owner may do so.
        pub break_locks: bool = 5,
        /// Applies to the source.
        pub precondition: Option<Precondition> = 6,
        /// Deletes a file at the destination.
        pub replace: Option<ReplaceConditions> = 7,
        /// With `replace`, recursively deletes a directory at the destination.
        pub replace_directory: bool = 8,
        /// With `replace`: a file that is moved over a file becomes its next version, so the destination keeps its id,
        /// shares, links, history and lock. The source's older versions go to the trash.
        pub as_version: bool = 9 since Schema::SECOND,
    }
}

impl Move {
    /// A move of an unlocked entry to a free path.
    pub const fn new(user: UserId, from: FileRef, to: PathRef) -> Self {
        Self {
            user,
            from,
            to,
            lock: None,
            break_locks: false,
            precondition: None,
            replace: None,
            replace_directory: false,
            as_version: false,
        }
    }
}

/// Whether the source can become the next version of the destination. This is false for a move onto itself or into
/// another user's tree, which the code for ordinary moves then refuses.
fn can_become_version(source: &ResolvedEntry, destination: &ResolvedEntry) -> bool {
    let (from, to) = (&source.entry, &destination.entry);
    !from.is_directory() && !to.is_directory() && from.file_id != to.file_id && from.owner == to.owner
}

/// Whether the source, or a destination below these directories, is in a versioned bucket.
fn involves_history(store: &dyn ReadStore, source: &ResolvedEntry, above: &[FileId]) -> Result<bool, Fault> {
    Ok(rules::history(store, source.directories().chain(above.iter().copied()))?.is_some())
}

impl CommandHandler for Move {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let resolved = rules::resolve(change.store, self.user, &self.from)?;
        let mut entry = resolved.entry.clone();
        require(entry.parent != NO_PARENT, RejectionKind::InvalidRequest, "the root directory cannot be moved")?;
        rules::denied_operations::check_removal(change.store, self.user, &resolved, false)?;
        require(
            resolved.may_remove(),
            RejectionKind::Forbidden,
            "moving this requires write access to its parent directory: ask the owner",
        )?;
        rules::check_not_in_handover(change.store, &resolved)?;
        rules::denied_operations::check_move(change.store, self.user, &resolved, &self.to)?;
        rules::check_precondition(&entry, self.precondition.as_ref())?;
        rules::check_held(change.store, self.user, change.tokens(self.lock.as_ref()))?;
        if let Some(replace) = &self.replace {
            match rules::lookup_path(change.store, self.user, &self.to)? {
                PathLookup::Vacant(_) => rules::check_absent(replace)?,
                PathLookup::Entry(existing) if existing.entry.is_directory() && !self.replace_directory => {
                    return Err(rules::directory_exists());
                }
                PathLookup::Entry(existing)
                    if can_become_version(&resolved, &existing)
                        && involves_history(change.store, &resolved, &existing.ancestors)? =>
                {
                    let tokens = change.tokens(replace.lock.as_ref());
                    rules::check_update(change.store, self.user, &existing, replace.precondition.as_ref(), tokens)?;
                    let existing = PathLookup::Entry(existing);
                    return change.move_by_copy(self.user, resolved, existing, self.lock.as_ref(), self.break_locks);
                }
                PathLookup::Entry(existing) if self.as_version && can_become_version(&resolved, &existing) => {
                    let tokens = change.tokens(replace.lock.as_ref());
                    rules::check_update(change.store, self.user, &existing, replace.precondition.as_ref(), tokens)?;
                    return change.move_into_version(
                        self.user,
                        resolved,
                        existing,
                        self.lock.as_ref(),
                        self.break_locks,
                    );
                }
                PathLookup::Entry(existing) => change.delete_destination(self.user, existing, &resolved, replace)?,
            }
        }
        let vacant = rules::vacant_path(change.store, self.user, &self.to, &change.lock_tokens)?;
        require(
            vacant.owner == entry.owner,
            RejectionKind::InvalidRequest,
            "the source and the destination have different owners: copy the file instead of moving it",
        )?;
        // The paths are compared too. If the replaced destination was the only entry of an implicit source directory,
        // deleting it has also removed the source, which is then missing from `ancestors`.
        let is_inside = vacant.ancestors.contains(&entry.file_id)
            || (vacant.path.components().starts_with(resolved.path.components())
                && tables::schema(change.store)? >= Some(Schema::SECOND));
        require(
            !is_inside,
            RejectionKind::InvalidRequest,
            "a directory cannot be moved into itself: choose another path",
        )?;
        if entry.is_directory() {
            rules::check_directory_move(change.store, &resolved, &vacant)?;
        } else if involves_history(change.store, &resolved, &vacant.ancestors)? {
            return change.move_by_copy(
                self.user,
                resolved,
                PathLookup::Vacant(vacant),
                self.lock.as_ref(),
                self.break_locks,
            );
        }
        change.check_and_end_locks(self.user, &resolved, self.lock.as_ref(), self.break_locks)?;
        let below = rules::check_depth(&vacant.path, &entry)?;
        if entry.is_directory() {
            change.revoke_locks_in(entry.owner)?;
        }
        entry.implicit = false;
        change.relink(&mut entry, &vacant, below)?;
        change.bucket_moved(&entry, &resolved.entry.name)?;
        change.prune(&resolved.ancestors)?;
        let access = rules::access_below(change.store, &ShareRecipient::new(self.user), vacant.access, &entry)?;
        change.stat(&entry, vacant.path, access)
    }
}
