use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, reject};
use crate::rules;
use crate::terms::FileRef;
use crate::{Outcome, RejectionKind, UserId, tables};

record! {
    /// Removes a share received by the user, or by a group that the user manages.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LeaveShare as "leaving of a share" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        /// The group's name.
        pub group: Option<String> = 3,
    }
}

impl CommandHandler for LeaveShare {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (receiver, entry) = match &self.group {
            Some(name) => {
                let (group, _) = rules::managed_group(change.store, self.user, name)?;
                (group.grantee(), rules::find_unchecked(change.store, self.user, &self.file)?)
            }
            None => (self.user, rules::resolve(change.store, self.user, &self.file)?.entry),
        };
        if tables::grant(change.store, receiver, entry.file_id)?.is_none() {
            // An admin may have no access to the entry, and must not learn that it exists.
            if self.group.is_some() {
                return Err(rules::not_found());
            }
            let detail = "this file or directory was not shared with you directly: leave the share of its parent directory, or \
                 the group that it was shared with";
            return Err(reject(RejectionKind::NotFound, detail));
        }
        tables::delete_grant(change.store, receiver, entry.file_id)?;
        change.end_void_lock(&entry)?;
        Ok(Outcome::Done)
    }
}
