use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::SessionRow;
use crate::rule_error::{RuleError, require};
use crate::{Outcome, RejectionKind, Sha256, UserId, rules, tables};

record! {
    /// The legacy form of a login, without client details. Nodes propose `BeginSession` instead.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct OpenSession as "login" {
        pub user: UserId = 1,
        /// SHA-256 of the token.
        pub token_hash: Sha256 = 2,
    }
}

impl CommandHandler for OpenSession {
    const SINCE: Schema = Schema::FIRST;
    // Each login has a fresh token, so a repeated token identifies a retry.
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    // Users must be able to log in to free space.
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::logged_in_account(change.store, self.user)?;
        if let Some(token) = tables::token(change.store, &self.token_hash)? {
            // The login is being retried after its response was lost.
            require(token.user == self.user, RejectionKind::StaleState, "this token is already in use: log in again")?;
            return Ok(Outcome::Session { expires_at: token.wall_expires_at });
        }
        let ttl_ms = change.policy.session_ttl_ms;
        let token = SessionRow {
            user: self.user,
            expires_at: change.now.plus_ms(ttl_ms),
            wall_expires_at: change.wall_in(ttl_ms),
            wall_created_at: change.wall,
            seen_at: change.now,
            wall_seen_at: change.wall,
            from: String::new(),
            agent: String::new(),
        };
        tables::put_token(change.store, &self.token_hash, &token)?;
        Ok(Outcome::Session { expires_at: token.wall_expires_at })
    }
}
