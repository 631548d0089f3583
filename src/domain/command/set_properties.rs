use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::Property;
use crate::rule_error::{RuleError, require, split_rejection};
use crate::terms::{FileRef, LockProof, Precondition};
use crate::{Outcome, Rejection, RejectionKind, UserId, rules};

record! {
    /// Atomically sets and removes properties of a file or directory. Removing an absent property is not an error.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetProperties as "properties of an entry" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        pub set: Vec<Property> = 3,
        pub remove: Vec<String> = 4,
        pub precondition: Option<Precondition> = 5,
        pub lock: Option<LockProof> = 6,
    }
}

impl SetProperties {
    /// Runs the checks that need no state, so that a node can reject the command before proposing it.
    ///
    /// # Errors
    /// The rejection of an invalid command.
    pub fn check(&self) -> Result<(), Rejection> {
        // Nothing is read, so there is no fault.
        split_rejection(rules::check_properties(&self.set, &self.remove)).unwrap_or(Ok(()))
    }
}

impl CommandHandler for SetProperties {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut resolved = rules::resolve(change.store, self.user, &self.file)?;
        require(
            resolved.may_write(),
            RejectionKind::Forbidden,
            "you have read-only access: ask the owner for write access",
        )?;
        rules::check_properties(&self.set, &self.remove)?;
        rules::check_lock(change.store, self.user, &resolved, change.tokens(self.lock.as_ref()))?;
        rules::check_precondition(&resolved.entry, self.precondition.as_ref())?;
        change.end_void_lock(&resolved.entry)?;
        change.make_explicit(&mut resolved.entry)?;
        change.set_properties(&mut resolved.entry, &self.set, &self.remove)?;
        Ok(Outcome::Done)
    }
}
