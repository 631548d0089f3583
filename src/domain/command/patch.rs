use super::{Act, Schema};
use crate::change::Change;
use crate::posix::{Edit, InodeKind, Posix, PosixChange};
use crate::record::declare::record;
use crate::rows::{Draft, EntryKind};
use crate::stop::{Stop, require};
use crate::terms::{FileRef, LockProof, Precondition};
use crate::{FileId, Outcome, RejectionKind, UserId, Version, id_floor, rules, tables};

record! {
    /// Makes the next version of a file by changing some of its bytes.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Patch as "patch" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        pub edit: Edit = 3,
        /// The edit applies to this draft of the file instead of its current content, and the draft ends.
        pub draft: Option<u64> = 4,
        /// `mtime` defaults to the time of the commit.
        pub set: PosixChange = 5,
        /// See `Lineage::writer`.
        pub writer: u64 = 6,
        /// The file must still have this `Lineage::origin`: others may have patched it, but not replaced it.
        pub origin: Option<Version> = 7,
        /// This lease must not have ended.
        pub lease: Option<u64> = 8,
        pub precondition: Option<Precondition> = 9,
        pub lock: Option<LockProof> = 10,
        /// Versions that the edit builds on, at most two. A rollback must not have lost them.
        pub seen: Vec<Version> = 60 since Schema::THIRD,
    }
}

impl Act for Patch {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let (precondition, tokens) = (self.precondition.as_ref(), change.tokens(self.lock.as_ref()));
        let mut reached = rules::allow_update(change.store, self.user, &self.file, precondition, tokens)?;
        let (id, posix) = (reached.entry.file_id, reached.entry.posix());
        let detail = "a symbolic link or a special file cannot be patched: replace it";
        require(posix.kind == InodeKind::File, RejectionKind::InvalidRequest, detail)?;
        let file = reached.entry.file().ok_or_else(rules::not_found)?;
        let (current, survivor) = (&file.current, id_floor::survivor(change.store, id, file)?);
        let detail = "the file was replaced after it was opened: open it again";
        require(self.origin.is_none_or(|origin| origin == current.origin()), RejectionKind::VersionConflict, detail)?;
        require(self.seen.len() <= 2, RejectionKind::InvalidRequest, "a patch can name at most two base versions")?;
        for seen in &self.seen {
            let has_survived = id_floor::has_survived(change.store, id, file, *seen)?;
            let detail = "the file may have been rolled back after it was opened: open it again";
            require(has_survived, RejectionKind::VersionConflict, detail)?;
        }
        self.lease.map(|lease| rules::own_lease(change.store, self.user, lease)).transpose()?;
        let (base, shared, shared_end) = match self.usable_draft(change, id, current.version)? {
            Some(draft) => (draft.content_id, draft.shared, draft.shared_end),
            None => (current.content_id, current.size, current.size),
        };
        let built = change.edit_content(Some(base), &self.edit, id, reached.entry.owner)?;
        change.check_patch_bytes(reached.entry.owner, built.size)?;
        self.draft.map(|draft| change.end_draft(self.user, draft)).transpose()?;
        let (shared, _) = rules::still_shared(&self.edit, shared, shared_end);
        change.patch_version((self.user, self.writer), &mut reached, built, shared)?;
        if let EntryKind::File(file) = &mut reached.entry.kind {
            file.survivor = survivor;
        }
        if reached.entry.posix.is_some() || self.set != PosixChange::default() {
            reached.entry.set_version_mtime(self.set.mtime);
            change.set_posix(&mut reached.entry, Posix { mtime: change.wall.into(), ..posix }, &self.set)?;
        } else {
            tables::put_entry(change.store, &reached.entry)?;
        }
        Ok(Outcome::Inode { inode: Box::new(reached.entry.inode(change.store, reached.access)?), parents: Vec::new() })
    }
}

impl Patch {
    fn usable_draft(&self, change: &Change<'_>, file: FileId, current: Version) -> Result<Option<Draft>, Stop> {
        let Some(id) = self.draft else { return Ok(None) };
        let draft = rules::own_draft(change.store, self.user, id)?;
        require(draft.file_id == file, RejectionKind::InvalidRequest, "the draft belongs to another file")?;
        let detail = "the file has changed since the draft was opened: send the data to a new draft";
        require(draft.base.is_none_or(|base| base == current), RejectionKind::VersionConflict, detail)?;
        let detail = "copies of the draft's data may have been lost: send the data to a new draft";
        require(draft.losses == tables::losses(change.store)?, RejectionKind::VersionConflict, detail)?;
        Ok(Some(draft))
    }
}
