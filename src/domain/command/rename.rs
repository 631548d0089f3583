use super::moves::Move;
use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::posix::{ChildRef, PosixChange, UnixNanos};
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::rules::PathLookup;
use crate::terms::{FileRef, ReplaceConditions};
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// POSIX `rename`: a file replaces a file, and a directory an empty directory. The outcome has the entry at the
    /// destination, whose id differs from that of the source if a versioned bucket is involved.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Rename as "rename" {
        pub user: UserId = 1,
        pub from: ChildRef = 2,
        pub to: ChildRef = 3,
        pub no_replace: bool = 4,
        /// The parents' new modification time; by default the time of the commit.
        pub time: Option<UnixNanos> = 5,
    }
}

impl CommandHandler for Rename {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (old_parent, from) = rules::child_path(change.store, self.user, &self.from)?;
        let (new_parent, to) = rules::child_path(change.store, self.user, &self.to)?;
        let source = rules::resolve(change.store, self.user, &FileRef::Path(from))?;
        let (id, is_directory) = (source.entry.file_id, source.entry.is_directory());
        if !self.no_replace
            && let PathLookup::Entry(existing) = rules::lookup_path(change.store, self.user, &to)?
        {
            if existing.entry.file_id == id {
                return Ok(Outcome::Inode {
                    inode: Box::new(source.entry.inode(change.store, source.access)?),
                    parents: Vec::new(),
                });
            }
            let detail = "a file and a directory cannot replace each other: delete the destination first";
            require(existing.entry.is_directory() == is_directory, RejectionKind::AlreadyExists, detail)?;
            // Replacing a versioned bucket would take the versions of its deleted files along.
            let is_used = tables::has_children(change.store, existing.entry.file_id)?
                || tables::has_deleted_children(change.store, existing.entry.file_id)?;
            require(!is_used, RejectionKind::NotEmpty, "the destination is not empty: delete its contents first")?;
        }
        let mut parents = vec![(change.touch_directory(self.from.parent, self.time)?, old_parent.access)];
        if self.to.parent != self.from.parent {
            parents.push((change.touch_directory(self.to.parent, self.time)?, new_parent.access));
        }
        let replace = (!self.no_replace).then(ReplaceConditions::default);
        Move { replace, replace_directory: is_directory, ..Move::new(self.user, FileRef::Id(id), to.clone()) }
            .act(change)?;
        let mut moved = rules::resolve(change.store, self.user, &FileRef::Path(to))?;
        let base = source.entry.posix();
        change.set_posix(&mut moved.entry, base, &PosixChange { ctime: self.time, ..PosixChange::default() })?;
        let parents =
            parents.iter().map(|(parent, access)| parent.inode(change.store, *access)).collect::<Result<_, _>>()?;
        Ok(Outcome::Inode { inode: Box::new(moved.entry.inode(change.store, moved.access)?), parents })
    }
}
