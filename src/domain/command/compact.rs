use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::posix::{ByteRange, ContentEdit, MAX_COMPACTED_SLICES};
use crate::record::declare::record;
use crate::rows::EntryKind;
use crate::rule_error::{RuleError, reject};
use crate::terms::NewExtent;
use crate::{ContentId, FileId, Outcome, RejectionKind, Sha256, backup_retention, rules, tables};

record! {
    /// Replaces a range of a file's current content by one blob with the same bytes. The version and the ETag stay, and
    /// patches outside the range do not interfere.
    ///
    /// If the command succeeds and is then retried, the retry is rejected although the new blob is in use. A rejection
    /// is therefore no evidence that the blob can be deleted.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Compact as "compaction" {
        pub file_id: FileId = 1,
        pub offset: u64 = 2,
        /// The `slices_digest` of the range as it was read.
        pub replaces: Sha256 = 3,
        pub data: NewExtent = 4,
    }
}

impl CommandHandler for Compact {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let stale = || reject(RejectionKind::StaleState, "the file has changed since it was read for compaction");
        let mut entry = tables::entry(change.store, self.file_id)?.filter(|entry| !entry.deleted).ok_or_else(stale)?;
        let EntryKind::File(file) = &mut entry.kind else { return Err(stale()) };
        let (old, write) = (file.current.content_id, ByteRange { offset: self.offset, length: self.data.size });
        let root = tables::as_tree(old, tables::require_content(change.store, old)?);
        let slices = tables::slices_in(change.store, &root, &write.range(), MAX_COMPACTED_SLICES + 1)?;
        let fits = write.range().end <= root.size && slices.len() <= MAX_COMPACTED_SLICES;
        if !fits || rules::slices_digest(&slices) != self.replaces {
            return Err(stale());
        }
        let edit = ContentEdit { writes: vec![write], data: Some(self.data.clone()), ..ContentEdit::default() };
        let built = change.edit_content(Some(old), &edit, self.file_id, entry.owner)?;
        let blob = ContentId::of(self.data.blob_id);
        let stored = tables::extent(change.store, blob.start())?;
        // Compaction must not reduce redundancy. The replaced data may have further copies on a machine that is down,
        // so the new blob must be fully replicated, even if fewer copies would do for an ordinary write.
        let model = change.redundancy()?;
        if stored.is_none_or(|new| new.owed.is_some() || model.is_some_and(|model| !model.is_sufficient(&new))) {
            return Err(reject(RejectionKind::StaleState, "the compacted data is not fully replicated"));
        }
        change.count_patch_bytes(blob, tables::require_content(change.store, blob)?, entry.owner)?;
        backup_retention::mark(change.store, self.file_id, &slices, change.now)?;
        change.drop_content_ref(old)?;
        (file.current.content_id, file.current.sha256) = (built.content_id, built.sha256.or(file.current.sha256));
        tables::put_entry(change.store, &entry)?;
        Ok(Outcome::Done)
    }
}
