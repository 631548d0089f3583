use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::AccessKeyRow;
use crate::rule_error::RuleError;
use crate::{AccessKey, Outcome, tables};

record! {
    /// Records the use of an access key. Nodes propose it once a day, so that users can identify unused keys.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct TouchKey as "use of an access key" {
        pub access_key: AccessKey = 1,
    }
}

impl CommandHandler for TouchKey {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        if let Some(row) = tables::access_key(change.store, self.access_key)? {
            let row = AccessKeyRow { wall_seen_at: Some(change.wall), ..row };
            tables::put_access_key(change.store, self.access_key, &row)?;
        }
        Ok(Outcome::Done)
    }
}
