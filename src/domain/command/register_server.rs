use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{Server, ServerState};
use crate::rule_error::{RuleError, require};
use crate::tables::{self, IdCounter, MAX_SERVERS};
use crate::{Incarnation, Outcome, RejectionKind, ServerId, ServerUuid};

const MAX_URL_BYTES: usize = 2048;
const MAX_ZONE_BYTES: usize = 255;

record! {
    /// Registers a file server. An unknown data directory becomes a new server, and a known server that is up only
    /// updates its details. A server that was down returns with all its copies. If its data directory was replaced or
    /// is unverified, it starts a new epoch, in which none of its copies counts yet.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RegisterServer as "registration" {
        pub uuid: ServerUuid = 1,
        /// 1 to 2,048 bytes.
        pub url: String = 2,
        /// At most 255 bytes.
        pub zone: String = 3,
        /// Bytes.
        pub capacity: u64 = 4,
        /// The incarnation that the data directory stored at its last registration. An incarnation identifies one
        /// registration, so an outdated one reveals a restored or cloned disk.
        pub last: Option<Incarnation> = 5,
        /// The incarnation that it stores for this registration.
        pub next: Option<Incarnation> = 6,
        /// The data directory is that of the last registration, but its copies are not verified yet: see `Confirm`.
        pub doubts: bool = 7 since Schema::FIRST,
    }
}

impl CommandHandler for RegisterServer {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        self.register(change, "")
    }
}

impl RegisterServer {
    /// `machine` is the server's `server.machine`, or empty.
    pub(super) fn register(&self, change: &mut StateChange<'_>, machine: &str) -> Result<Outcome, RuleError> {
        let invalid = RejectionKind::InvalidRequest;
        let plain = |text: &str, max: usize| text.len() <= max && !text.chars().any(char::is_control);
        let url = &self.url;
        require(!url.is_empty() && plain(url, MAX_URL_BYTES), invalid, "a file server's URL must be 1 to 2,048 bytes")?;
        require(plain(&self.zone, MAX_ZONE_BYTES), invalid, "a file server's zone must be at most 255 bytes")?;

        let servers = tables::servers(change.store)?;
        let count = servers.len();
        let existing = servers.into_iter().find(|server| server.uuid == self.uuid);
        if let Some(server) = &existing
            && self.next.is_some()
            && self.next == server.previous
        {
            // A delayed registration that a later one has superseded changes nothing.
            return Ok(Outcome::Server { server_id: server.server_id, epoch: server.epoch });
        }
        let was_eligible = existing.as_ref().is_some_and(Server::is_eligible);
        let mut server = match existing {
            Some(server) if server.state == ServerState::Down || self.is_new_epoch(&server) => {
                tables::note_loss(change.store)?;
                self.readmit(change, server)
            }
            Some(server) => server,
            None => {
                require(count < MAX_SERVERS, invalid, "the cluster already has the maximum of 1,000 file servers")?;
                new_server(change, self.uuid)?
            }
        };
        server.url.clone_from(url);
        server.zone.clone_from(&self.zone);
        machine.clone_into(&mut server.named_machine);
        server.capacity = self.capacity;
        server.awaited_until = None;
        if self.next.is_some() && self.next != server.incarnation {
            server.previous = server.incarnation;
            server.incarnation = self.next;
        }
        change.put_server(was_eligible, &server)?;
        if server.state == ServerState::Up {
            change.enter_ring(server.server_id)?;
        }
        super::set_policy::grow_policy(change)?;
        Ok(Outcome::Server { server_id: server.server_id, epoch: server.epoch })
    }

    /// Whether the data directory continues from the last registration. A retry has the same `next`; a restored or
    /// cloned disk has an outdated `last`.
    fn continues_incarnation(&self, server: &Server) -> bool {
        server.incarnation.is_none() || self.last == server.incarnation || self.next == server.incarnation
    }

    /// Readmits a server that was down or whose disk has changed. If it presents the latest incarnation, its disk holds
    /// the copies that the index references, and they count again at once or after `Confirm`. Otherwise it starts a new
    /// epoch, in which none of them counts.
    fn readmit(&self, change: &StateChange<'_>, server: Server) -> Server {
        let leaving = server.leaving && !server.is_empty();
        let mut returning = Server {
            state: if leaving { ServerState::Draining } else { ServerState::Up },
            full: false,
            down_since: None,
            changed_at: change.now,
            leaving,
            ..server
        };
        if self.last.is_none() || self.is_new_epoch(&returning) {
            returning.begin_epoch(self.last.is_some() && self.continues_incarnation(&returning), change.now);
        }
        returning
    }

    /// Whether the registration starts a new epoch. A retry keeps the epoch of the first attempt.
    fn is_new_epoch(&self, server: &Server) -> bool {
        !self.continues_incarnation(server) || (self.doubts && self.next != server.incarnation)
    }
}

fn new_server(change: &mut StateChange<'_>, uuid: ServerUuid) -> Result<Server, RuleError> {
    Ok(Server::new(ServerId(IdCounter::Server.take(change.store)?), uuid, change.now))
}
