//! One row of `Names` goes, one comes, and the entry's own changes, whatever is below it.

use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::NO_PARENT;
use crate::rules::{Found, Receiver};
use crate::stop::{Stop, require};
use crate::terms::{FileRef, LockProof, PathRef, Precondition, Replace};
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Another place or name for an entry, which is locked no more then; what was shared stays shared, under its new path.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Move as "move" {
        pub user: UserId = 1,
        pub from: FileRef = 2,
        pub to: PathRef = 3,
        pub lock: Option<LockProof> = 4,
        /// The owner of the tree may move what others have locked.
        pub break_locks: bool = 5,
        /// What it must be at.
        pub precondition: Option<Precondition> = 6,
        /// A file that is there is deleted.
        pub replace: Option<Replace> = 7,
        /// So is a directory, with all that is below it.
        pub replace_directory: bool = 8,
    }
}

impl Move {
    /// One to where nothing is, of what nobody has locked.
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
        }
    }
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
        require(
            reached.may_take_out(),
            RejectionKind::Forbidden,
            "moving this needs a write grant on the directory that it is in: ask its owner",
        )?;
        rules::check_handed_over(change.store, &reached)?;
        rules::check_precondition(&entry, self.precondition.as_ref())?;
        if let Some(replace) = &self.replace {
            match rules::look(change.store, self.user, &self.to)? {
                Found::Nothing(_) => rules::check_absent(replace)?,
                Found::Entry(there) if there.entry.is_directory() && !self.replace_directory => {
                    return Err(rules::directory_there());
                }
                Found::Entry(there) => change.make_way(self.user, there, &reached, replace)?,
            }
        }
        let spot = rules::spot(change.store, self.user, &self.to, &change.shown)?;
        require(
            spot.owner == entry.owner,
            RejectionKind::InvalidRequest,
            "a move stays inside one owner's tree: name the same owner for both paths, or write a copy",
        )?;
        require(
            !spot.above.contains(&entry.file_id),
            RejectionKind::InvalidRequest,
            "a directory cannot be moved below itself: choose another path",
        )?;
        change.pass_locks(self.user, &reached, self.lock.as_ref(), self.break_locks)?;
        let below = rules::check_depth(&spot.path, &entry)?;
        tables::unlink(change.store, &entry)?;
        (entry.parent, entry.name) = change.make_parents(&spot, below)?;
        entry.implicit = false;
        tables::link(change.store, &entry)?;
        change.prune(&reached.above)?;
        let access = rules::access_below(change.store, &Receiver::new(self.user), spot.access, &entry)?;
        change.stat(&entry, spot.path, access)
    }
}
