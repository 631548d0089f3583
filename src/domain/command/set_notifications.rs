use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::NotificationRule;
use crate::rule_error::RuleError;
use crate::terms::FileRef;
use crate::{Outcome, UserId, rules};

record! {
    /// Replaces the notification rules of a bucket. The proposing node checks their targets and event names.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetNotifications as "notification rules" {
        pub user: UserId = 1,
        pub bucket: FileRef = 2,
        pub rules: Vec<NotificationRule> = 3,
    }
}

impl CommandHandler for SetNotifications {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let bucket = rules::own_bucket(change.store, self.user, &self.bucket)?;
        rules::check_manage(change.store)?;
        change.set_notifications(self.user, bucket.entry.file_id, &self.rules)?;
        Ok(Outcome::Done)
    }
}
