use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{ServerState, SweepKind};
use crate::rule_error::RuleError;
use crate::{Outcome, ServerId};

record! {
    /// Cancels the drain of a server.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Undrain as "undrain" {
        pub server_id: ServerId = 1,
    }
}

impl CommandHandler for Undrain {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut server = change.known_server(self.server_id)?;
        let was_eligible = server.is_eligible();
        server.leaving = false;
        let drains = server.state == ServerState::Draining;
        if drains {
            server.state = ServerState::Up;
            server.changed_at = change.now;
        }
        change.put_server(was_eligible, &server)?;
        if drains {
            change.enter_ring(self.server_id)?;
            if server.named() > 0 {
                // Extents that were copied elsewhere during the drain may now have a surplus copy.
                change.begin_sweep(SweepKind::Copies)?;
            }
        }
        Ok(Outcome::Done)
    }
}
