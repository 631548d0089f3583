use super::{Act, Schema};
use crate::change::Change;
use crate::placement::{MACHINE_NAME_RULE, is_machine_name};
use crate::record::declare::record;
use crate::stop::{Stop, require};
use crate::{Outcome, RejectionKind, ServerId};

record! {
    /// Records the `server.machine` of a file server that registered while the cluster was at schema 1.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetMachine as "machine of a file server" {
        pub server_id: ServerId = 1,
        /// Empty for the host of the server's URL.
        pub machine: String = 2,
    }
}

impl Act for SetMachine {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        check_machine(&self.machine)?;
        let mut server = change.known_server(self.server_id)?;
        server.named_machine.clone_from(&self.machine);
        change.put_server(server.is_eligible(), &server)?;
        Ok(Outcome::Done)
    }
}

pub(super) fn check_machine(name: &str) -> Result<(), Stop> {
    require(is_machine_name(name), RejectionKind::InvalidRequest, MACHINE_NAME_RULE)
}
