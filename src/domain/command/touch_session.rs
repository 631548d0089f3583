use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::SessionRow;
use crate::rule_error::RuleError;
use crate::{Outcome, Sha256, tables};

record! {
    /// Records the use of a session. Nodes propose it once an hour, so that idle sessions are evicted first.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct TouchSession as "use of a session" {
        pub token_hash: Sha256 = 1,
    }
}

impl CommandHandler for TouchSession {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        if let Some(token) = tables::token(change.store, &self.token_hash)? {
            let token = SessionRow { seen_at: change.now, wall_seen_at: change.wall, ..token };
            tables::put_token(change.store, &self.token_hash, &token)?;
        }
        Ok(Outcome::Done)
    }
}
