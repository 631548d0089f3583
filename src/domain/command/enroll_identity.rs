use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{NO_PASSWORD, OidcIdentity, User};
use crate::rule_error::{RuleError, inconsistent, require};
use crate::{Outcome, RejectionKind, rules, tables};

record! {
    /// Creates an account at the first login through an identity provider. It has no password until its user sets one.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EnrollIdentity as "signup by an issuer" {
        pub identity: OidcIdentity = 1,
        /// The username from the identity provider.
        pub username: String = 2,
        /// Whether every user of the identity provider may have an account, regardless of the signup policy.
        pub vouched: bool = 3,
    }
}

impl CommandHandler for EnrollIdentity {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    /// Does nothing if the account exists, since two nodes may handle the first login concurrently.
    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_identity(&self.identity)?;
        if tables::user_id_by_identity(change.store, &self.identity)?.is_some() {
            return Ok(Outcome::Done);
        }
        rules::admit_identified(change.store, &change.policy, self.vouched)?;
        let free = tables::user_id(change.store, &self.username)?.is_none();
        let taken = "an account with your username already exists. If it is yours, log in with its password and link your \
             identity on the account page; otherwise ask an admin for an account with another name";
        require(free, RejectionKind::AlreadyExists, taken)?;
        let outcome = change.create_account(&self.username, NO_PASSWORD)?;
        let Outcome::User { user_id, .. } = outcome else {
            return Err(inconsistent("creating an account returned no result"));
        };
        let user = rules::logged_in_account(change.store, user_id)?;
        tables::put_user(change.store, &User { identity: Some(self.identity.clone()), ..user })?;
        Ok(outcome)
    }
}
