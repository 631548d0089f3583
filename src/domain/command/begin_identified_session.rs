use super::{Act, Schema};
use crate::change::{Change, Login};
use crate::record::declare::record;
use crate::rows::Identity;
use crate::stop::Stop;
use crate::{Outcome, Sha256, rules};

record! {
    /// A login by the word of an issuer, which a node has verified.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BeginIdentifiedSession as "login by an issuer" {
        pub identity: Identity = 1,
        /// SHA-256 of the token.
        pub token_hash: Sha256 = 2,
        /// The address that it comes from, at most 64 bytes.
        pub from: String = 3,
        /// What the client calls itself, at most 128 bytes.
        pub agent: String = 4,
    }
}

impl Act for BeginIdentifiedSession {
    const SINCE: Schema = Schema::FIRST;
    // The token names the login: it is fresh for each, and the same one again is the same login.
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    // Who cannot log in cannot delete anything.
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        rules::check_origin(&self.from, &self.agent)?;
        let user = rules::identified(change.store, &self.identity)?.user_id;
        let login = Login { user, token_hash: self.token_hash, from: &self.from, agent: &self.agent };
        match change.opened_before(login)? {
            Some(before) => Ok(before),
            None => change.open_session(login),
        }
    }
}
