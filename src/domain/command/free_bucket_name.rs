use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, UserId, rules};

record! {
    /// Lets an admin release a cluster-wide bucket name, so that other users can publish it. The name may be in use by
    /// a bucket, or only reserved.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct FreeBucketName as "freed bucket name" {
        pub user: UserId = 1,
        pub name: String = 2,
    }
}

impl CommandHandler for FreeBucketName {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.user)?;
        change.free_bucket_name(&self.name)?;
        Ok(Outcome::Done)
    }
}
