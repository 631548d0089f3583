use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::rules::PathLookup;
use crate::terms::{FileRef, LockProof, NewContent, Precondition};
use crate::{Outcome, UserId, rules};

record! {
    /// Writes a new version of an existing file.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Update as "update" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        pub content: NewContent = 3,
        pub precondition: Option<Precondition> = 4,
        pub lock: Option<LockProof> = 5,
    }
}

impl CommandHandler for Update {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (precondition, tokens) = (self.precondition.as_ref(), change.tokens(self.lock.as_ref()));
        let resolved = rules::allow_update(change.store, self.user, &self.file, precondition, tokens)?;
        change.store_at(PathLookup::Entry(resolved), &self.content, None, self.user)
    }
}
