use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::terms::FileRef;
use crate::{Outcome, UserId, rules};

record! {
    /// Starts or renews the change feed of the tree that an entry is in. Read access is enough.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Subscribe as "subscription" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
    }
}

impl CommandHandler for Subscribe {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let watched = rules::listable(change.store, self.user, &self.file)?;
        change.subscribe(rules::tree_owner(change.store, &watched)?)?;
        Ok(Outcome::Done)
    }
}
