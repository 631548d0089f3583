use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{EntryKind, PatchedFile};
use crate::rule_error::RuleError;
use crate::tables::{self, keys};
use crate::{ContentId, FileId, Outcome, Sha256, Table};

record! {
    /// Finishes the background compaction and hashing of a patched file: stores its digest, and removes it from the
    /// `Patched` queue unless it has been patched again.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SettlePatches as "end of compaction" {
        pub file_id: FileId = 1,
        /// The file's row in `Patched` when the work began.
        pub seen: PatchedFile = 2,
        /// The content that was hashed, and its digest.
        pub content_id: Option<ContentId> = 3,
        pub sha256: Option<Sha256> = 4,
    }
}

impl CommandHandler for SettlePatches {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        if let Some(mut entry) = tables::entry(change.store, self.file_id)?
            && let EntryKind::File(file) = &mut entry.kind
            && (Some(file.current.content_id), file.current.sha256) == (self.content_id, None)
            && tables::content(change.store, file.current.content_id)?.is_some_and(|it| it.is_patched())
        {
            file.current.sha256 = self.sha256;
            tables::put_entry(change.store, &entry)?;
        }
        if tables::patched(change.store, self.file_id)? == Some(self.seen) {
            change.store.delete(Table::Patched, &keys::entry(self.file_id))?;
        }
        Ok(Outcome::Done)
    }
}
