//! What a file server knows of its cluster. The membership task alone writes it; requests read it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ringmaster_protocol::registration::{DEFAULT_INVENTORY_MS, ServerEntry};
use ringmaster_types::{ClusterId, Epoch, PublicKey, ServerId};

#[derive(Clone, Debug)]
pub(super) struct View {
    /// Known for good after the first admission.
    pub(super) bound: Option<(ClusterId, ServerId)>,
    /// Nothing until this process was admitted: reads are served before that, writes are not.
    pub(super) epoch: Option<Epoch>,
    /// The file servers, as the directory last told them. Never from a request.
    pub(super) servers: Arc<BTreeMap<ServerId, ServerEntry>>,
    /// The URLs of the directory nodes.
    pub(super) nodes: Arc<Vec<String>>,
    /// How often the directory wants the whole inventory.
    pub(super) inventory: Duration,
    /// Whom the leader believes, as it last said, and where it was asked.
    pub(super) believed: Option<(String, Vec<PublicKey>)>,
    /// The disk has not answered for so long that this server is to be taken for dead.
    pub(super) hangs: bool,
    /// The copies are still being verified after a power cut.
    pub(super) doubts: bool,
    /// A directory node has confirmed this epoch in a heartbeat response, and no registration has failed since.
    pub(super) confirmed: bool,
}

impl View {
    /// Before the first word of a directory node.
    pub(super) fn new(bound: Option<(ClusterId, ServerId)>) -> Self {
        Self {
            bound,
            epoch: None,
            servers: Arc::default(),
            nodes: Arc::default(),
            inventory: Duration::from_millis(DEFAULT_INVENTORY_MS),
            believed: None,
            hangs: false,
            doubts: false,
            confirmed: false,
        }
    }

    /// Why another file server should not be stopped yet on this one's account, for `/readyz`.
    pub(super) const fn not_ready(&self) -> Option<&'static str> {
        if self.hangs {
            Some("the disk does not respond")
        } else if self.doubts {
            Some("the stored copies are being verified after a power failure")
        } else if !self.confirmed {
            Some("this file server is not registered with the directory; see its log")
        } else {
            None
        }
    }

    /// Takes in what a directory node said. One that lags behind may still name an older epoch of a server.
    pub(super) fn learn_servers(&mut self, told: Vec<ServerEntry>) {
        let mut servers = BTreeMap::new();
        for entry in told {
            let newer = self.servers.get(&entry.server_id).filter(|known| known.epoch > entry.epoch);
            servers.insert(entry.server_id, newer.cloned().unwrap_or(entry));
        }
        self.servers = Arc::new(servers);
    }
}
