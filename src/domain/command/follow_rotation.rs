use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::SecretRotation;
use crate::rule_error::{RuleError, require};
use crate::{Outcome, RejectionKind, tables};

record! {
    /// Records the leader's progress in rotating the cluster secret.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct FollowRotation as "step of a change of the cluster secret" {
        /// The expected current state.
        pub before: SecretRotation = 1,
        /// The new state; `None` once the new secret is the only one.
        pub next: Option<SecretRotation> = 2,
    }
}

impl CommandHandler for FollowRotation {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let current = tables::rotation(change.store)?;
        if current != self.next {
            let detail = "the rotation of the cluster secret has already advanced";
            require(current == Some(self.before), RejectionKind::StaleState, detail)?;
            tables::put_rotation(change.store, self.next.as_ref())?;
        }
        Ok(Outcome::Done)
    }
}
