use super::set_machine::check_machine;
use super::{CommandHandler, RegisterServer, Schema};
use crate::Outcome;
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;

record! {
    /// Registers a file server together with its `server.machine`, so that no write counts it for another machine
    /// first.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RegisterOnMachine as "registration on a machine" {
        pub server: RegisterServer = 1,
        /// Empty for the host of the server's URL.
        pub machine: String = 2,
    }
}

impl CommandHandler for RegisterOnMachine {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        check_machine(&self.machine)?;
        self.server.register(change, &self.machine)
    }
}
