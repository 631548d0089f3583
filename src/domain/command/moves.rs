//! A move replaces one row of `Names` and updates the entry's row, regardless of the size of its subtree. A file of a
//! versioned bucket is copied and deleted instead, so that its history stays under its name.

use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::NO_PARENT;
use crate::rules::{Found, Reached, Receiver};
use crate::stop::{Stop, require};
use crate::terms::{FileRef, LockProof, PathRef, Precondition, Replace};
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
        pub replace: Option<Replace> = 7,
        /// With `replace`, recursively deletes a directory at the destination.
        pub replace_directory: bool = 8,
        /// With `replace`: a file that is moved over a file becomes its next version, so the destination keeps its id, shares,
        /// links, history and lock. The source's older versions go to the trash.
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

/// A move onto itself or into another tree takes the ordinary path, which refuses it.
fn can_become_version(source: &Reached, destination: &Reached) -> bool {
    let (from, to) = (&source.entry, &destination.entry);
    !from.is_directory() && !to.is_directory() && from.file_id != to.file_id && from.owner == to.owner
}

/// Whether the source, or a destination below these directories, is in a versioned bucket.
fn involves_history(store: &dyn ReadStore, source: &Reached, above: &[FileId]) -> Result<bool, Fault> {
    Ok(rules::history(store, source.directories().chain(above.iter().copied()))?.is_some())
}

impl Act for Move {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let reached = rules::reach(change.store, self.user, &self.from)?;
        let mut entry = reached.entry.clone();
        require(entry.parent != NO_PARENT, RejectionKind::InvalidRequest, "the root directory cannot be moved")?;
        rules::denied_operations::check_removal(change.store, self.user, &reached, false)?;
        require(
            reached.may_take_out(),
            RejectionKind::Forbidden,
            "moving this requires write access to its parent directory: ask the owner",
        )?;
        rules::check_handed_over(change.store, &reached)?;
        rules::denied_operations::check_move(change.store, self.user, &reached, &self.to)?;
        rules::check_precondition(&entry, self.precondition.as_ref())?;
        rules::check_held(change.store, self.user, change.tokens(self.lock.as_ref()))?;
        if let Some(replace) = &self.replace {
            match rules::look(change.store, self.user, &self.to)? {
                Found::Nothing(_) => rules::check_absent(replace)?,
                Found::Entry(there) if there.entry.is_directory() && !self.replace_directory => {
                    return Err(rules::directory_there());
                }
                Found::Entry(there)
                    if can_become_version(&reached, &there)
                        && involves_history(change.store, &reached, &there.above)? =>
                {
                    let tokens = change.tokens(replace.lock.as_ref());
                    rules::check_update(change.store, self.user, &there, replace.precondition.as_ref(), tokens)?;
                    let there = Found::Entry(there);
                    return change.move_by_copy(self.user, reached, there, self.lock.as_ref(), self.break_locks);
                }
                Found::Entry(there) if self.as_version && can_become_version(&reached, &there) => {
                    let tokens = change.tokens(replace.lock.as_ref());
                    rules::check_update(change.store, self.user, &there, replace.precondition.as_ref(), tokens)?;
                    return change.move_into_version(self.user, reached, there, self.lock.as_ref(), self.break_locks);
                }
                Found::Entry(there) => change.make_way(self.user, there, &reached, replace)?,
            }
        }
        let spot = rules::spot(change.store, self.user, &self.to, &change.shown)?;
        require(
            spot.owner == entry.owner,
            RejectionKind::InvalidRequest,
            "the source and the destination have different owners: copy the file instead of moving it",
        )?;
        // Replacing the only entry in an implicit source prunes the source, which is then no longer above the destination.
        let is_inside = spot.above.contains(&entry.file_id)
            || (spot.path.components().starts_with(reached.path.components())
                && tables::schema(change.store)? >= Some(Schema::SECOND));
        require(
            !is_inside,
            RejectionKind::InvalidRequest,
            "a directory cannot be moved into itself: choose another path",
        )?;
        if entry.is_directory() {
            rules::check_directory_move(change.store, &reached, &spot)?;
        } else if involves_history(change.store, &reached, &spot.above)? {
            return change.move_by_copy(self.user, reached, Found::Nothing(spot), self.lock.as_ref(), self.break_locks);
        }
        change.pass_locks(self.user, &reached, self.lock.as_ref(), self.break_locks)?;
        let below = rules::check_depth(&spot.path, &entry)?;
        if entry.is_directory() {
            change.revoke_locks_in(entry.owner)?;
        }
        entry.implicit = false;
        change.relink(&mut entry, &spot, below)?;
        change.bucket_moved(&entry, &reached.entry.name)?;
        change.prune(&reached.above)?;
        let access = rules::access_below(change.store, &Receiver::new(self.user), spot.access, &entry)?;
        change.stat(&entry, spot.path, access)
    }
}
