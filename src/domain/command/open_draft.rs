use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::posix::ContentEdit;
use crate::record::declare::record;
use crate::rows::Draft;
use crate::rule_error::{RuleError, reject, require};
use crate::tables::IdCounter;
use crate::terms::{FileRef, Precondition};
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Opens a draft of a file that the user may write. A draft is a private copy of the file's content, which can be
    /// patched in several steps and then committed at once.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct OpenDraft as "new draft" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        /// The draft starts empty, so it can be committed even if the file is patched meanwhile.
        pub empty: bool = 3,
        pub precondition: Option<Precondition> = 4,
    }
}

impl CommandHandler for OpenDraft {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let resolved = rules::resolve(change.store, self.user, &self.file)?;
        let detail = "you have read-only access to this file: ask its owner for write permission";
        require(resolved.may_write(), RejectionKind::Forbidden, detail)?;
        let entry = &resolved.entry;
        let file =
            entry.file().ok_or_else(|| reject(RejectionKind::InvalidRequest, "this is a directory, not a file"))?;
        rules::check_precondition(entry, self.precondition.as_ref())?;
        let (base, content_id, size) = if self.empty {
            (None, change.edit_content(None, &ContentEdit::default(), entry.file_id, entry.owner)?.content_id, 0)
        } else {
            change.add_content_ref(file.current.content_id)?;
            (Some(file.current.version), file.current.content_id, file.current.size)
        };
        let draft = Draft {
            key: rules::acting_key(change.store),
            file_id: entry.file_id,
            owner: entry.owner,
            base,
            content_id,
            size,
            shared: size,
            shared_end: size,
            losses: tables::losses(change.store)?,
            expires_at: change.now,
        };
        let id = IdCounter::File.take(change.store)?;
        change.save_draft(self.user, id, draft, false)
    }
}
