//! This node's own observations of the file servers, and the probes that gather them. `detection` acts on them.

mod probe;
mod watch;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use ringmaster_consensus::{ConsensusHandle, QueryKind};
use ringmaster_domain::query;
use ringmaster_domain::{Epoch, ServerId};

pub(crate) use probe::FileServerProber;
pub use probe::ServerAffiliation;
pub(crate) use watch::{ServerWatch, address};

/// Asks a node whether it reaches a file server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReachCall {
    pub(crate) server_id: ServerId,
    pub(crate) epoch: Epoch,
}

/// Whether the replying node can reach the file server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReachReply {
    Reached,
    NotReached {
        cause: String,
    },
    /// The replying node's state does not list the server as up with the requested epoch (its registration counter).
    CannotTell,
}

/// Checks whether file servers are reachable, for this node and on behalf of other nodes.
pub(crate) struct HealthMonitor {
    pub(crate) servers: Arc<ServerWatch>,
    pub(crate) prober: FileServerProber,
}

impl HealthMonitor {
    pub(crate) fn new(servers: Arc<ServerWatch>, prober: FileServerProber) -> Self {
        Self { servers, prober }
    }

    /// Whether this node can reach the server. A heartbeat within the last two periods suffices; otherwise the server
    /// is probed. Takes little more than a second at most.
    pub(crate) async fn check_reachability(&self, handle: &ConsensusHandle, call: ReachCall) -> ReachReply {
        if self.servers.has_recent_heartbeat(call.server_id, call.epoch) {
            ReachReply::Reached
        } else {
            self.probe(handle, call).await
        }
    }

    /// Probes the server and records the result.
    pub(crate) async fn probe(&self, handle: &ConsensusHandle, call: ReachCall) -> ReachReply {
        let ReachCall { server_id, epoch } = call;
        // Use the address in this node's own state, because one supplied by the caller could not be trusted.
        let known = handle.read_local_as(QueryKind::Job, move |store| query::server(store, server_id)).await;
        let (Ok(Some(server)), Some(cluster_id)) = (known, handle.status().cluster_id) else {
            return ReachReply::CannotTell;
        };
        if !server.serves(epoch) {
            return ReachReply::CannotTell;
        }
        match self.prober.probe(cluster_id, &address(&server)).await {
            Ok(()) => {
                self.servers.record_probe_success(server_id, epoch);
                ReachReply::Reached
            }
            Err(cause) => {
                self.servers.record_probe_failure(server_id, epoch, &cause);
                ReachReply::NotReached { cause }
            }
        }
    }
}
