use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, reject};
use crate::rules;
use crate::terms::FileRef;
use crate::{Outcome, RejectionKind, UserId, tables};

record! {
    /// Revokes a grant.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Unshare as "unshare" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        /// The name of the user or group that has the grant.
        pub with: String = 3,
    }
}

impl CommandHandler for Unshare {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (resolved, grantee) = rules::resolve_share(change.store, self.user, &self.file, &self.with)?;
        let file_id = resolved.entry.file_id;
        if tables::any_grant(change.store, grantee.id, file_id)?.is_none() {
            let detail =
                "this file or directory is not shared directly with that user: specify the one that was shared";
            return Err(reject(RejectionKind::NotFound, detail));
        }
        tables::delete_grant(change.store, grantee.id, file_id)?;
        Ok(Outcome::Done)
    }
}
