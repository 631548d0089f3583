use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::User;
use crate::rule_error::{RuleError, require};
use crate::{Outcome, RejectionKind, UserId, tables};

/// Maximum accounts per command. Each may have a few hundred sessions and keys.
pub const MAX_REVOKED_USERS: usize = 8;
/// Exceeds the maximum number of invitations.
const INVITE_SCAN_LIMIT: usize = 512;

record! {
    /// Revokes these users' sessions, access keys and one-time codes, and all invitations. Passwords stay. Used after a
    /// compromise of the data key, from which these credentials can be derived.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EndCredentials as "end of credentials" {
        /// At most 8.
        pub users: Vec<UserId> = 1,
    }
}

impl CommandHandler for EndCredentials {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let within_limit = self.users.len() <= MAX_REVOKED_USERS;
        require(
            within_limit,
            RejectionKind::InvalidRequest,
            "the credentials of at most 8 users can be revoked at once",
        )?;
        for (hash, invite) in tables::invites(change.store, INVITE_SCAN_LIMIT)? {
            tables::delete_invite(change.store, &hash, &invite)?;
        }
        for id in &self.users {
            let Some(user) = tables::user(change.store, *id)? else { continue };
            change.end_access(*id)?;
            if user.code.is_some() {
                tables::put_user(change.store, &User { code: None, ..user })?;
            }
        }
        Ok(Outcome::Done)
    }
}
