use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::Retention;
use crate::stop::Stop;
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

impl Act for SetRetention {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let mut reached = rules::retaining(change.store, self.user, &self.directory)?;
        let (id, owner) = (reached.entry.file_id, reached.entry.owner);
        let Self { versions_keep, versions_ms, trash_ms, .. } = *self;
        let row = Retention { owner, versions_keep, versions_ms, trash_ms };
        rules::check_retention(&row)?;
        change.keep(&mut reached.entry)?;
        if row.is_empty() {
            tables::delete_retention(change.store, id)?;
            return Ok(Outcome::Done);
        }
        if tables::retention(change.store, id)?.is_none() {
            rules::check_more_retention(change.store, owner)?;
        }
        tables::put_retention(change.store, id, &row)?;
        Ok(Outcome::Done)
    }
}
