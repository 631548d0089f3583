//! The list of file servers in heartbeat responses.
//!
//! The list is cached, because every server sends a heartbeat to every node each second. It is sent only to servers
//! with another revision; otherwise a thousand servers would cost a node 100 MB/s. The revision is a hash of the list,
//! so it is the same on all nodes and after a restart.

use std::sync::Arc;

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

use super::monitor::address;
use ringmaster_domain::rows::Server;
use ringmaster_protocol::registration::ServerEntry;

#[derive(Debug, Default)]
pub(crate) struct ServerListCache {
    list: Mutex<Arc<ServerList>>,
}

/// All file servers and the list's revision. Empty, with revision 0, before the first update.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServerList {
    pub(crate) revision: u64,
    pub(crate) entries: Vec<ServerEntry>,
}

impl ServerList {
    pub(crate) fn of(servers: &[Server]) -> Self {
        let entries = entries(servers);
        Self { revision: revision(&entries), entries }
    }
}

impl ServerListCache {
    /// Replaces the cached list if `servers` differs from it.
    pub(crate) fn update(&self, servers: &[Server]) {
        let entries = entries(servers);
        let mut list = self.list.lock();
        if list.revision == 0 || list.entries != entries {
            *list = Arc::new(ServerList { revision: revision(&entries), entries });
        }
    }

    pub(crate) fn list(&self) -> Arc<ServerList> {
        Arc::clone(&self.list.lock())
    }
}

fn entries(servers: &[Server]) -> Vec<ServerEntry> {
    let entries = servers.iter().map(address);
    entries.map(|at| ServerEntry { server_id: at.server_id, uuid: at.uuid, url: at.url, epoch: at.epoch }).collect()
}

/// Never 0, which stands for no list.
fn revision(entries: &[ServerEntry]) -> u64 {
    let mut hash = Sha256::new();
    for ServerEntry { server_id, uuid, url, epoch } in entries {
        hash.update(server_id.0.to_be_bytes());
        hash.update(uuid.0.to_be_bytes());
        hash.update(epoch.0.to_be_bytes());
        hash.update((url.len() as u64).to_be_bytes());
        hash.update(url);
    }
    let digest: [u8; 32] = hash.finalize().into();
    digest.iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte)).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{ClusterTime, Epoch, ServerId, ServerUuid};

    #[test]
    fn revision_depends_only_on_addresses() {
        let latest = ServerListCache::default();
        assert_eq!(latest.list().revision, 0);
        let mut servers = vec![Server::new(ServerId(1), ServerUuid(1), ClusterTime(1))];
        latest.update(&servers);
        let first = latest.list();
        servers[0].bytes = 7;
        latest.update(&servers);
        assert!(Arc::ptr_eq(&first, &latest.list()), "what it holds is not in the list");
        servers[0].epoch = Epoch(2);
        latest.update(&servers);
        assert_ne!(first.revision, latest.list().revision);
        assert_eq!(ServerList::of(&servers), *latest.list(), "the same at every node");
    }
}
