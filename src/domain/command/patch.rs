use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::posix::{ContentEdit, InodeKind, PosixAttributes, PosixChange};
use crate::record::declare::record;
use crate::rows::{Draft, EntryKind};
use crate::rule_error::{RuleError, require};
use crate::terms::{FileRef, LockProof, Precondition};
use crate::{FileId, Outcome, RejectionKind, UserId, Version, id_floor, rules, tables};

record! {
    /// Makes the next version of a file by changing some of its bytes.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Patch as "patch" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        pub edit: ContentEdit = 3,
        /// If set, the edit applies to this draft (a private copy of the file's content) instead of the current
        /// content, and the draft is closed.
        pub draft: Option<u64> = 4,
        /// `mtime` defaults to the time of the commit.
        pub set: PosixChange = 5,
        /// See `PatchLineage::writer`.
        pub writer: u64 = 6,
        /// The file must still have this `PatchLineage::origin`: others may have patched it, but not replaced it.
        pub origin: Option<Version> = 7,
        /// If set, the patch is rejected if this lease, under which the mount holds its advisory locks, has ended.
        pub lease: Option<u64> = 8,
        pub precondition: Option<Precondition> = 9,
        pub lock: Option<LockProof> = 10,
        /// At most two versions that the edit is based on. The patch is rejected if a rollback of the index may have
        /// lost one of them.
        pub seen: Vec<Version> = 60 since Schema::THIRD,
    }
}

impl CommandHandler for Patch {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (precondition, tokens) = (self.precondition.as_ref(), change.tokens(self.lock.as_ref()));
        let mut resolved = rules::allow_update(change.store, self.user, &self.file, precondition, tokens)?;
        let (id, posix) = (resolved.entry.file_id, resolved.entry.posix());
        let detail = "a symbolic link or a special file cannot be patched: replace it";
        require(posix.kind == InodeKind::File, RejectionKind::InvalidRequest, detail)?;
        let file = resolved.entry.file().ok_or_else(rules::not_found)?;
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
        let built = change.edit_content(Some(base), &self.edit, id, resolved.entry.owner)?;
        change.check_patch_bytes(resolved.entry.owner, built.size)?;
        self.draft.map(|draft| change.end_draft(self.user, draft)).transpose()?;
        let (shared, _) = rules::still_shared(&self.edit, shared, shared_end);
        change.patch_version((self.user, self.writer), &mut resolved, built, shared)?;
        if let EntryKind::File(file) = &mut resolved.entry.kind {
            file.survivor = survivor;
        }
        if resolved.entry.posix.is_some() || self.set != PosixChange::default() {
            resolved.entry.set_version_mtime(self.set.mtime);
            change.set_posix(&mut resolved.entry, PosixAttributes { mtime: change.wall.into(), ..posix }, &self.set)?;
        } else {
            tables::put_entry(change.store, &resolved.entry)?;
        }
        Ok(Outcome::Inode {
            inode: Box::new(resolved.entry.inode(change.store, resolved.access)?),
            parents: Vec::new(),
        })
    }
}

impl Patch {
    fn usable_draft(
        &self,
        change: &StateChange<'_>,
        file: FileId,
        current: Version,
    ) -> Result<Option<Draft>, RuleError> {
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
