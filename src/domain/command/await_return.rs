use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::ServerState;
use crate::rule_error::{RuleError, require};
use crate::{ClusterTime, Outcome, RejectionKind, ServerId};

/// One day. A longer absence is not a restart.
pub const MAX_RESTART_MS: u64 = 24 * 60 * 60 * 1000;

record! {
    /// Announces a file server's restart, during which its copies are not recreated elsewhere. Repeating it is
    /// harmless. A duration of zero cancels the announcement, and ends the grace period of a server that is down.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AwaitReturn as "announced restart" {
        pub server_id: ServerId = 1,
        /// The time from now within which the server returns; at most a day.
        pub within_ms: u64 = 2,
    }
}

impl CommandHandler for AwaitReturn {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let detail = "a restart can be announced for at most one day: drain a file server that will be down for longer";
        require(self.within_ms <= MAX_RESTART_MS, RejectionKind::InvalidRequest, detail)?;
        let mut server = change.known_server(self.server_id)?;
        let was_eligible = server.is_eligible();
        server.awaited_until = match self.within_ms {
            // A deadline in the past ends the grace period.
            0 => (server.state == ServerState::Down).then_some(ClusterTime(0)),
            within_ms => Some(change.now.plus_ms(within_ms)),
        };
        change.put_server(was_eligible, &server)?;
        Ok(Outcome::Done)
    }
}
