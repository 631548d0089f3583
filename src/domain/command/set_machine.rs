use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::placement::{MACHINE_NAME_RULE, is_machine_name};
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::{Outcome, RejectionKind, ServerId};

record! {
    /// Records the `server.machine` of a file server that registered while the cluster was at schema 1.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetMachine as "machine of a file server" {
        pub server_id: ServerId = 1,
        /// The machine's name. If it is empty, the host in the server's URL is used as the name.
        pub machine: String = 2,
    }
}

impl CommandHandler for SetMachine {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        check_machine(&self.machine)?;
        let mut server = change.known_server(self.server_id)?;
        server.named_machine.clone_from(&self.machine);
        change.put_server(server.is_eligible(), &server)?;
        Ok(Outcome::Done)
    }
}

pub(super) fn check_machine(name: &str) -> Result<(), RuleError> {
    require(is_machine_name(name), RejectionKind::InvalidRequest, MACHINE_NAME_RULE)
}
