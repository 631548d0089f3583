use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::{Identity, NO_PASSWORD, User};
use crate::stop::{Stop, astray, require};
use crate::{Outcome, RejectionKind, rules, tables};

record! {
    /// Creates an account at the first login through an identity provider. It has no password until its user sets one.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EnrollIdentity as "signup by an issuer" {
        pub identity: Identity = 1,
        /// The username from the identity provider.
        pub username: String = 2,
        /// Whether every user of the identity provider may have an account, regardless of the signup policy.
        pub vouched: bool = 3,
    }
}

impl Act for EnrollIdentity {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    /// Does nothing if the account exists, since two nodes may handle the first login concurrently.
    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        rules::check_identity(&self.identity)?;
        if tables::identified(change.store, &self.identity)?.is_some() {
            return Ok(Outcome::Done);
        }
        rules::admit_identified(change.store, &change.policy, self.vouched)?;
        let free = tables::user_id(change.store, &self.username)?.is_none();
        let taken = "an account with your username already exists. If it is yours, log in with its password and link your \
             identity on the account page; otherwise ask an admin for an account with another name";
        require(free, RejectionKind::AlreadyExists, taken)?;
        let outcome = change.open_account(&self.username, NO_PASSWORD)?;
        let Outcome::User { user_id, .. } = outcome else {
            return Err(astray("creating an account returned no result"));
        };
        let user = rules::account(change.store, user_id)?;
        tables::put_user(change.store, &User { identity: Some(self.identity.clone()), ..user })?;
        Ok(outcome)
    }
}
