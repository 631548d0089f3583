use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::{Stop, reject};
use crate::{AccessKey, Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Revokes an access key, effective from this log entry.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RevokeKey as "revoking of an access key" {
        pub user: UserId = 1,
        pub access_key: AccessKey = 2,
    }
}

impl Act for RevokeKey {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        rules::account(change.store, self.user)?;
        let own = tables::program_key(change.store, self.access_key)?.filter(|row| row.user == self.user);
        let gone = || {
            let detail = "you have no such access key: it may have been revoked or have expired";
            reject(RejectionKind::NotFound, detail)
        };
        tables::delete_program_key(change.store, self.access_key, &own.ok_or_else(gone)?)?;
        Ok(Outcome::Done)
    }
}
