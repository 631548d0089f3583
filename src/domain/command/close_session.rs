use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::Stop;
use crate::{Outcome, Sha256, tables};

record! {
    /// Ends a session. Succeeds even if the session does not exist.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct CloseSession as "logout" {
        pub token_hash: Sha256 = 1,
    }
}

impl Act for CloseSession {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        if let Some(token) = tables::token(change.store, &self.token_hash)? {
            tables::delete_token(change.store, &self.token_hash, &token)?;
        }
        Ok(Outcome::Done)
    }
}
