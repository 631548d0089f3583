use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::ServerState;
use crate::rule_error::{RuleError, reject};
use crate::{Epoch, Incarnation, Outcome, RejectionKind, ServerId, tables};

/// A server that has been up for this long is not flapping.
const STEADY_MS: u64 = 10 * 60 * 1000;

record! {
    /// Marks a server down and removes it from the ring. The cost is independent of the number of its copies. They stop
    /// counting towards redundancy, so where one was the primary, the extent's next replica takes over at once.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ServerDown as "death of a file server" {
        pub server_id: ServerId = 1,
        pub epoch: Epoch = 2,
        /// Identifies the registration under which the leader found the server unresponsive. The command is rejected if
        /// the server has registered again since.
        pub incarnation: Option<Incarnation> = 3,
    }
}

impl CommandHandler for ServerDown {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut server = change.serving(self.server_id, self.epoch)?;
        if self.incarnation.is_some() && self.incarnation != server.incarnation {
            return Err(reject(
                RejectionKind::StaleState,
                format!("file server {} has registered again in the meantime", self.server_id),
            ));
        }
        let was_eligible = server.is_eligible();
        let steady = change.now.0.saturating_sub(server.changed_at.0) >= STEADY_MS;
        server.state = ServerState::Down;
        if !server.is_awaited(change.now) {
            server.flaps = if steady { 1 } else { server.flaps.saturating_add(1) };
            server.awaited_until = None;
        }
        server.down_since = Some(change.wall);
        server.changed_at = change.now;
        change.put_server(was_eligible, &server)?;
        change.leave_ring(self.server_id)?;
        tables::note_loss(change.store)?;
        Ok(Outcome::Done)
    }
}
