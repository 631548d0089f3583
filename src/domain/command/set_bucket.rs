use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::BucketChange;
use crate::rule_error::RuleError;
use crate::terms::FileRef;
use crate::{Outcome, UserId, rules, tables};

record! {
    /// Changes one setting of a bucket. An access key needs the right `manage`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetBucket as "bucket setting" {
        pub user: UserId = 1,
        pub bucket: FileRef = 2,
        pub change: BucketChange = 3,
    }
}

impl CommandHandler for SetBucket {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut resolved = rules::own_bucket(change.store, self.user, &self.bucket)?;
        // Some S3 clients set the private ACL on a bucket that is already private. That changes nothing, so it does not
        // need the `manage` right.
        let has_acl = tables::bucket(change.store, resolved.entry.file_id)?.is_some_and(|row| row.acl.is_some());
        if has_acl || !matches!(self.change, BucketChange::Acl { to: None }) {
            rules::check_manage(change.store)?;
        }
        change.make_explicit(&mut resolved.entry)?;
        change.set_bucket(&resolved.entry, &self.change)?;
        Ok(Outcome::Done)
    }
}
