use super::set_machine::check_machine;
use super::{Act, RegisterServer, Schema};
use crate::Outcome;
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::Stop;

record! {
    /// Registers a file server together with its `server.machine`, so that no write counts it for another machine first.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RegisterOnMachine as "registration on a machine" {
        pub server: RegisterServer = 1,
        /// Empty for the host of the server's URL.
        pub machine: String = 2,
    }
}

impl Act for RegisterOnMachine {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        check_machine(&self.machine)?;
        self.server.register(change, &self.machine)
    }
}
