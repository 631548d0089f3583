use super::set_machine::check_machine;
use super::{CommandHandler, RegisterServer, Schema};
use crate::Outcome;
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;

record! {
    /// Registers a file server together with its `server.machine` setting. With two separate commands, a write in
    /// between could attribute its copy on this server to the wrong machine.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RegisterOnMachine as "registration on a machine" {
        pub server: RegisterServer = 1,
        /// The machine's name. If it is empty, the host in the server's URL is used as the name.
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
