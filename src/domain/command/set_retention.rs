use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::Retention;
use crate::rule_error::RuleError;
use crate::terms::FileRef;
use crate::{Outcome, UserId, rules, tables};

record! {
    /// Sets the retention of old versions and trash below a directory. All three values are replaced; `None` inherits
    /// the value.
    ///
    /// The new values apply to later updates and deletions. Data that is already retained keeps its expiry time.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetRetention as "retention of a directory" {
        pub user: UserId = 1,
        pub directory: FileRef = 2,
        pub versions_keep: Option<u32> = 3,
        pub versions_ms: Option<u64> = 4,
        pub trash_ms: Option<u64> = 5,
    }
}

impl CommandHandler for SetRetention {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut resolved = rules::retention_target(change.store, self.user, &self.directory)?;
        let (id, owner) = (resolved.entry.file_id, resolved.entry.owner);
        let Self { versions_keep, versions_ms, trash_ms, .. } = *self;
        let row = Retention { owner, versions_keep, versions_ms, trash_ms };
        rules::check_retention(&row)?;
        change.make_explicit(&mut resolved.entry)?;
        if row.is_empty() {
            tables::delete_retention(change.store, id)?;
            return Ok(Outcome::Done);
        }
        if tables::retention(change.store, id)?.is_none() {
            rules::check_retention_count(change.store, owner)?;
        }
        tables::put_retention(change.store, id, &row)?;
        Ok(Outcome::Done)
    }
}
