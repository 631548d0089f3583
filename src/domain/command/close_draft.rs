use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, UserId, rules};

record! {
    /// Discards a draft, which is a user's private, uncommitted copy of a file's content.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct CloseDraft as "end of a draft" {
        pub user: UserId = 1,
        pub draft: u64 = 2,
    }
}

impl CommandHandler for CloseDraft {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::own_draft(change.store, self.user, self.draft)?;
        change.end_draft(self.user, self.draft)?;
        Ok(Outcome::Done)
    }
}
