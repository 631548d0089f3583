use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::Stop;
use crate::{Outcome, UserId, rules};

record! {
    /// Removes a group. Its members lose any access that came only from the group. No files are deleted.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RemoveGroup as "removal of a group" {
        /// An admin.
        pub user: UserId = 1,
        pub name: String = 2,
    }
}

impl Act for RemoveGroup {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        rules::admin(change.store, self.user)?;
        let (id, group, _) = rules::group_of(change.store, self.user, &self.name)?;
        change.remove_group(id, &group)?;
        Ok(Outcome::Done)
    }
}
