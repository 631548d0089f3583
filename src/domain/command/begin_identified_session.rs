use super::{CommandHandler, Schema};
use crate::change::{SessionLogin, StateChange};
use crate::record::declare::record;
use crate::rows::OidcIdentity;
use crate::rule_error::RuleError;
use crate::{Outcome, Sha256, rules};

record! {
    /// Opens a session for an external identity that a node has verified.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BeginIdentifiedSession as "login by an issuer" {
        pub identity: OidcIdentity = 1,
        /// SHA-256 of the token.
        pub token_hash: Sha256 = 2,
        /// The client's address, at most 64 bytes.
        pub from: String = 3,
        /// The client's user agent, at most 128 bytes.
        pub agent: String = 4,
    }
}

impl CommandHandler for BeginIdentifiedSession {
    const SINCE: Schema = Schema::FIRST;
    // Each login has a fresh token, so a repeated token identifies a retry.
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    // Users must be able to log in to free space.
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_origin(&self.from, &self.agent)?;
        let user = rules::account_by_identity(change.store, &self.identity)?.user_id;
        let login = SessionLogin { user, token_hash: self.token_hash, from: &self.from, agent: &self.agent };
        match change.existing_session(login)? {
            Some(before) => Ok(before),
            None => change.open_session(login),
        }
    }
}
