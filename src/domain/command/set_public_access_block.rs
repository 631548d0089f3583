use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::PublicAccessBlock;
use crate::rule_error::RuleError;
use crate::{Outcome, UserId, rules, tables};

record! {
    /// An admin sets the public access block that applies to every bucket in addition to its own.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetPublicAccessBlock as "public access block of the cluster" {
        pub user: UserId = 1,
        pub block: PublicAccessBlock = 2,
    }
}

impl CommandHandler for SetPublicAccessBlock {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.user)?;
        tables::put_cluster_public_access_block(change.store, &self.block)?;
        Ok(Outcome::Done)
    }
}
