use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::posix::ContentEdit;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, UserId, rules, tables};

record! {
    /// Edits a draft (a private, uncommitted copy of a file's content) and postpones its expiry. An empty edit only
    /// postpones the expiry.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct PatchDraft as "patch of a draft" {
        pub user: UserId = 1,
        pub draft: u64 = 2,
        pub edit: ContentEdit = 3,
    }
}

impl CommandHandler for PatchDraft {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut draft = rules::own_draft(change.store, self.user, self.draft)?;
        tables::delete_draft(change.store, self.user, self.draft, &draft)?;
        let current = tables::entry(change.store, draft.file_id)?.and_then(|entry| Some(entry.file()?.current.version));
        if current != draft.base {
            draft.shared = 0;
        }
        let held = draft.size.saturating_sub(draft.shared);
        if self.edit != (ContentEdit { max_size: self.edit.max_size, ..ContentEdit::default() }) {
            let built = change.edit_content(Some(draft.content_id), &self.edit, draft.file_id, draft.owner)?;
            change.check_patch_bytes(draft.owner, built.size)?;
            change.drop_content_ref(draft.content_id)?;
            (draft.content_id, draft.size) = (built.content_id, built.size);
            (draft.shared, draft.shared_end) = rules::still_shared(&self.edit, draft.shared, draft.shared_end);
        }
        let grows = draft.size.saturating_sub(draft.shared) > held;
        change.save_draft(self.user, self.draft, draft, grows)
    }
}
