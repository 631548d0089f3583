use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::Property;
use crate::stop::{Stop, require, settle};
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
        settle(rules::check_properties(&self.set, &self.remove)).unwrap_or(Ok(()))
    }
}

impl Act for SetProperties {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let mut reached = rules::reach(change.store, self.user, &self.file)?;
        require(
            reached.may_write(),
            RejectionKind::Forbidden,
            "you have read-only access: ask the owner for write access",
        )?;
        rules::check_properties(&self.set, &self.remove)?;
        rules::check_lock(change.store, self.user, &reached, change.tokens(self.lock.as_ref()))?;
        rules::check_precondition(&reached.entry, self.precondition.as_ref())?;
        change.end_void_lock(&reached.entry)?;
        change.keep(&mut reached.entry)?;
        change.set_properties(&mut reached.entry, &self.set, &self.remove)?;
        Ok(Outcome::Done)
    }
}
