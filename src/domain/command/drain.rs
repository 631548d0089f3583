use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::ServerState;
use crate::rule_error::RuleError;
use crate::{Outcome, ServerId};

record! {
    /// Starts draining a server. It leaves the ring at once, but its copies count until they have been moved. Repeating
    /// it has no effect.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Drain as "drain" {
        pub server_id: ServerId = 1,
    }
}

impl CommandHandler for Drain {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut server = change.known_server(self.server_id)?;
        let was_eligible = server.is_eligible();
        server.leaving = true;
        if server.state == ServerState::Up {
            server.state = ServerState::Draining;
            server.changed_at = change.now;
        }
        change.put_server(was_eligible, &server)?;
        change.leave_ring(self.server_id)?;
        Ok(Outcome::Done)
    }
}
