use super::{CommandHandler, Schema};
use crate::Outcome;
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;

record! {
    /// The legacy form of a signup, which ignores the signup policy. The first account is the cluster's admin. Nodes
    /// propose `Enroll` instead.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Signup as "signup" {
        pub username: String = 1,
        /// An argon2id hash in PHC form, 1 to 512 bytes.
        pub password_hash: String = 2,
    }
}

impl CommandHandler for Signup {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        change.create_account(&self.username, &self.password_hash)
    }
}
