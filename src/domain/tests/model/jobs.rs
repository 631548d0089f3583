//! Actions of the leader and of operators.

use ringmaster_domain::response::Outcome;
use ringmaster_domain::{Command, CommandResult, Epoch, ServerId, ServerUuid, command, query};

use crate::model::actions::{Action, SERVERS};
use crate::model::fixture::{Fixture, policy};

impl Fixture {
    /// Runs an action of the leader or an operator. Most of these do not affect the model.
    pub(crate) fn job(&mut self, act: &Action) {
        match act {
            Action::Wait { ms } => self.model.now += ms,
            Action::Expire { limit } => {
                while let Ok(Outcome::Progress { more: true, .. }) =
                    self.run(Command::Expire(command::Expire { limit: *limit }))
                {}
                self.model.expire();
                let now = self.model.now;
                self.operations.retain(|_, (_, _, ends, _)| *ends > now);
            }
            Action::Reap { limit } => {
                _ = self.run(Command::Reap(command::Reap { limit: *limit, ..Default::default() }))
            }
            Action::Pin { sent } => self.pin(*sent),
            Action::Server { name } => _ = self.server(*name),
            Action::Down { name } => {
                if let Some((server_id, epoch)) = self.find(*name) {
                    _ = self.run(Command::ServerDown(command::ServerDown { server_id, epoch, incarnation: None }));
                }
            }
            Action::Full { name, full } => {
                if let Some((server_id, epoch)) = self.find(*name) {
                    _ = self.run(Command::ServerFull(command::ServerFull { server_id, epoch, full: *full }));
                }
            }
            Action::Copies { copies } => {
                if self.run(Command::SetPolicy(command::SetPolicy(policy(*copies)))).is_ok() {
                    self.copies = *copies;
                }
            }
            act => unreachable!("{act:?} is no job"),
        }
    }

    fn find(&self, name: usize) -> Option<(ServerId, Epoch)> {
        assert!(name < SERVERS);
        let servers = query::servers(&self.store).expect("no fault in memory");
        let server = servers.into_iter().find(|server| server.uuid == ServerUuid(name as u128));
        server.map(|server| (server.server_id, server.epoch))
    }

    pub(crate) fn server(&mut self, name: usize) -> CommandResult {
        self.run(Command::RegisterServer(command::RegisterServer {
            uuid: ServerUuid(name as u128),
            url: format!("http://server{name}"),
            zone: String::new(),
            capacity: 0,
            last: None,
            next: None,
            doubts: false,
        }))
    }
}
