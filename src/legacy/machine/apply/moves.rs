use super::Change;
use crate::machine::command::{FileRef, LockProof, PathRef};
use crate::machine::path::{MAX_COMPONENTS, MAX_PATH_BYTES};
use crate::machine::rows::{EntryKind, LongestPath, NO_PARENT};
use crate::machine::rules;
use crate::machine::stop::{LegacyRuleError, require};
use crate::machine::{Outcome, RejectionKind, UserId, tables};

impl Change<'_> {
    pub(super) fn relocate(
        &mut self,
        user: UserId,
        from: &FileRef,
        to: &PathRef,
        lock: Option<&LockProof>,
    ) -> Result<Outcome, LegacyRuleError> {
        let reached = rules::reach(self.store, user, from)?;
        let mut entry = reached.entry.clone();
        require(entry.parent != NO_PARENT, RejectionKind::InvalidRequest, "the root directory cannot be moved")?;
        require(
            reached.may_take_out(),
            RejectionKind::Forbidden,
            "moving this needs a write grant on the directory that it is in: ask its owner",
        )?;
        let spot = rules::spot(self.store, user, to)?;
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
        let below = match &entry.kind {
            EntryKind::Directory(extent) => *extent,
            EntryKind::File(content) => {
                rules::check_lock(self.store, user, &entry, content, lock)?;
                LongestPath::default()
            }
        };
        let components = spot.path.components().len() + below.components as usize;
        let bytes = spot.path.to_string().len() + below.bytes as usize;
        require(
            components <= MAX_COMPONENTS && bytes <= MAX_PATH_BYTES,
            RejectionKind::InvalidPath,
            "paths below this directory would become too long or too deep: choose a shorter path",
        )?;

        tables::unlink(self.store, &entry)?;
        (entry.parent, entry.name) = self.make_parents(&spot, below)?;
        tables::link(self.store, &entry)?;
        Ok(Outcome::Done)
    }
}
