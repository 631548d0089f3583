use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::Stop;
use crate::{Outcome, UserId, rules};

record! {
    /// An admin makes a published or reserved name available to others.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct FreeBucketName as "freed bucket name" {
        pub user: UserId = 1,
        pub name: String = 2,
    }
}

impl Act for FreeBucketName {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        rules::admin(change.store, self.user)?;
        change.free_bucket_name(&self.name)?;
        Ok(Outcome::Done)
    }
}
