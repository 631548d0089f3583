use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, reject};
use crate::{Outcome, RejectionKind, Sha256, UserId, rules, tables};

record! {
    /// Ends an invitation that nobody has used.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RevokeInvite as "revoking of an invitation" {
        /// An admin.
        pub user: UserId = 1,
        pub hash: Sha256 = 2,
    }
}

impl CommandHandler for RevokeInvite {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.user)?;
        let gone = || reject(RejectionKind::NotFound, "the invitation does not exist: it was used, or has expired");
        let invite = tables::invite(change.store, &self.hash)?.ok_or_else(gone)?;
        tables::delete_invite(change.store, &self.hash, &invite)?;
        Ok(Outcome::Done)
    }
}
