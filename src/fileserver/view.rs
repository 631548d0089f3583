//! A file server's view of its cluster. Only the membership task writes it; requests read it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ringmaster_protocol::registration::{DEFAULT_INVENTORY_MS, ServerEntry};
use ringmaster_types::{ClusterId, Epoch, PublicKey, ServerId};

#[derive(Clone, Debug)]
pub(super) struct MembershipView {
    /// The cluster and server id, known from the first admission on.
    pub(super) bound: Option<(ClusterId, ServerId)>,
    /// `None` until this process is admitted. Before that, only reads are served.
    pub(super) epoch: Option<Epoch>,
    /// The file servers, as the directory last reported them. Never taken from a request.
    pub(super) servers: Arc<BTreeMap<ServerId, ServerEntry>>,
    /// The URLs of the directory nodes.
    pub(super) nodes: Arc<Vec<String>>,
    /// How often the directory wants the whole inventory.
    pub(super) inventory: Duration,
    /// The leader's URL and the CAs that it last reported trusting.
    pub(super) leader_cas: Option<(String, Vec<PublicKey>)>,
    /// The disk has been unresponsive for so long that this server should count as dead.
    pub(super) hangs: bool,
    /// The copies are still being verified after a power cut.
    pub(super) needs_verification: bool,
    /// A directory node has confirmed this epoch in a heartbeat response, and no registration has failed since.
    pub(super) confirmed: bool,
}

impl MembershipView {
    /// The view before any response from a directory node.
    pub(super) fn new(bound: Option<(ClusterId, ServerId)>) -> Self {
        Self {
            bound,
            epoch: None,
            servers: Arc::default(),
            nodes: Arc::default(),
            inventory: Duration::from_millis(DEFAULT_INVENTORY_MS),
            leader_cas: None,
            hangs: false,
            needs_verification: false,
            confirmed: false,
        }
    }

    /// The reason why `/readyz` should fail, if any. A failure tells an operator that it is not yet safe to stop
    /// another file server.
    pub(super) const fn not_ready(&self) -> Option<&'static str> {
        if self.hangs {
            Some("the disk does not respond")
        } else if self.needs_verification {
            Some("the stored copies are being verified after a power failure")
        } else if !self.confirmed {
            Some("this file server is not registered with the directory; see its log")
        } else {
            None
        }
    }

    /// Replaces the server list, but keeps entries with a newer epoch, because the reporting node may lag.
    pub(super) fn learn_servers(&mut self, reported: Vec<ServerEntry>) {
        let mut servers = BTreeMap::new();
        for entry in reported {
            let newer = self.servers.get(&entry.server_id).filter(|known| known.epoch > entry.epoch);
            servers.insert(entry.server_id, newer.cloned().unwrap_or(entry));
        }
        self.servers = Arc::new(servers);
    }
}
