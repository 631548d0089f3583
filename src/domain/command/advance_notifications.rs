use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{FileId, Outcome, UserId, tables};

record! {
    /// Records that a notification target (a webhook) has received all of a bucket's events with numbers below `next`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AdvanceNotifications as "progress of notifications" {
        pub owner: UserId = 1,
        pub bucket: FileId = 2,
        pub target: String = 3,
        pub next: u64 = 4,
        /// The bucket is gone and the target has received its last event, so the target's rules are removed.
        pub last: bool = 5,
    }
}

impl CommandHandler for AdvanceNotifications {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut row = tables::notifications(change.store, self.owner, self.bucket)?;
        let end = tables::feed(change.store, self.owner)?.map_or(0, |feed| feed.next);
        for delivery in row.deliveries.iter_mut().filter(|delivery| delivery.target == self.target) {
            delivery.next = delivery.next.max(self.next.min(end));
        }
        if self.last && tables::entry(change.store, self.bucket)?.is_none_or(|entry| entry.owner != self.owner) {
            row.rules.retain(|rule| rule.target != self.target);
            row.deliveries.retain(|delivery| delivery.target != self.target);
        }
        tables::put_notifications(change.store, self.owner, self.bucket, &row)?;
        Ok(Outcome::Done)
    }
}
