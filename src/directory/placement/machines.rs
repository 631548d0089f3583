//! The machines of the file servers: how a node records them, and how it explains that there are too few.

use super::allocator::is_leader;
use crate::error::ApiError;
use crate::node::DirectoryNode;
use ringmaster_domain::query::{self, RingSnapshot};
use ringmaster_domain::rows::Server;
use ringmaster_domain::{Command, Schema, command, plan};

impl DirectoryNode {
    /// Adds a file server's `server.machine` to its registration, if the cluster's schema can store it.
    pub(crate) fn with_machine(&self, registration: Command, machine: &str) -> Command {
        match registration {
            Command::RegisterServer(server) if !machine.is_empty() && self.handle().schema() >= Schema::SECOND => {
                command::RegisterOnMachine { server, machine: machine.to_owned() }.into()
            }
            other => other,
        }
    }

    /// On the leader, records the `server.machine` of a heartbeat if the registration could not store it.
    pub(crate) async fn record_machine(&self, server: &Server, machine: &str) {
        if server.named_machine == machine || !is_leader(self.handle()) || self.handle().schema() < Schema::SECOND {
            return;
        }
        let server_id = server.server_id;
        match self.command(command::SetMachine { server_id, machine: machine.to_owned() }.into()).await {
            Ok(()) => tracing::info!(%server_id, machine, "recorded the machine of a file server"),
            Err(error) => {
                tracing::debug!(%server_id, ?error, "the next heartbeat records the machine of a file server")
            }
        }
    }

    /// If too few machines accept files to satisfy `min_copies`, returns a message that explains this and suggests
    /// remedies.
    pub(crate) fn writes_refused(&self, ring: &RingSnapshot) -> Option<String> {
        let (accepting, required) = (ring.machines(Server::is_eligible), ring.required_machines);
        if required <= 1 || accepting >= required {
            return None;
        }
        let unable = plan::ineligibility_reasons(ring.servers.iter(), &self.servers.write_errors());
        let reasons = if unable.is_empty() { String::new() } else { format!(" ({})", unable.join(", ")) };
        Some(format!(
            "writes are refused: min_copies is {required}, and {}{reasons}. Bring a file server back, free space, add one on \
             another machine, or accept the risk with `ringmaster policy set min_copies=1`",
            accepting_machines(accepting)
        ))
    }

    /// Adds [`Self::writes_refused`] to the error of a write, if it applies.
    pub(crate) async fn explain_min_copies(&self, mut error: ApiError) -> ApiError {
        // The local state is recent enough for an explanation.
        let ring = self.handle().read_local(|store| query::ring(store)).await;
        if let Some(reason) = ring.ok().and_then(|ring| self.writes_refused(&ring)) {
            error.detail = format!("{}; {reason}", error.detail);
        }
        error
    }
}

/// A warning if the copies of a file can share a machine and no repair can separate them.
pub(crate) fn copies_share_a_machine(ring: &RingSnapshot) -> Option<String> {
    let (accepting, copies) = (ring.machines(Server::is_eligible), ring.copies);
    let has_shared = ring.machines(|_| true) < ring.servers.len();
    (has_shared && copies > 1 && accepting < usize::try_from(copies).unwrap_or(usize::MAX)).then(|| {
        format!(
            "copies of a file may be on the same machine: copies is {copies}, and {}. Add a file server on another machine, \
             or set server.machine if the machines are listed wrongly",
            accepting_machines(accepting)
        )
    })
}

fn accepting_machines(count: usize) -> String {
    match count {
        0 => "no machine accepts files".to_owned(),
        1 => "only one machine accepts files".to_owned(),
        _ => format!("only {count} machines accept files"),
    }
}
