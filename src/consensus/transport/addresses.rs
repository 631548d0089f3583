//! Reaches a member whose address in the membership differs from that in this node's configuration.
//!
//! Either address may be outdated, so the one that worked last is tried first, and then the other. A wrong address is
//! harmless, because the peer must present the expected node's certificate.
//!
//! Nodes that have all moved can thus find one another by their configurations, elect a leader, and register their new
//! addresses (`handle/address.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::{PeerCallError, PeerCallKind, PeerTarget, PeerTransport};
use ringmaster_domain::NodeId;

/// The members' addresses in the latest membership. openraft creates each client once with a fixed address, so the
/// clients look here for each call.
#[derive(Debug, Default)]
pub(crate) struct KnownAddresses(Mutex<BTreeMap<NodeId, String>>);

impl KnownAddresses {
    pub(crate) fn set(&self, known: BTreeMap<NodeId, String>) {
        *self.0.lock() = known;
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<String> {
        self.0.lock().get(&node).cloned()
    }
}

/// A transport that tries both the registered and the configured address of a node.
pub(crate) struct AddressFallbackTransport {
    peers: Arc<dyn PeerTransport>,
    configured: BTreeMap<NodeId, String>,
    /// The nodes whose configured address is tried first.
    prefers_configured: Arc<Mutex<BTreeSet<NodeId>>>,
}

impl AddressFallbackTransport {
    pub(crate) fn new(peers: Arc<dyn PeerTransport>, configured: BTreeMap<NodeId, String>) -> Self {
        Self { peers, configured, prefers_configured: Arc::default() }
    }
}

impl PeerTransport for AddressFallbackTransport {
    fn call(
        &self,
        target: &PeerTarget,
        call: PeerCallKind,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerCallError>> {
        let Some(configured) = self.configured.get(&target.id).filter(|configured| **configured != target.address)
        else {
            return self.peers.call(target, call, body, timeout);
        };
        let (id, configured) = (target.id, PeerTarget { id: target.id, address: configured.clone() });
        let prefers_configured = self.prefers_configured.lock().contains(&id);
        let (first, second) =
            if prefers_configured { (configured, target.clone()) } else { (target.clone(), configured) };
        let attempt = self.peers.call(&first, call, body.clone(), timeout);
        let (peers, preferences) = (Arc::clone(&self.peers), Arc::clone(&self.prefers_configured));
        Box::pin(async move {
            let error = match attempt.await {
                Err(error @ (PeerCallError::Unreachable(_) | PeerCallError::Broken(_))) => error,
                result => return result,
            };
            {
                let mut preferences = preferences.lock();
                if prefers_configured {
                    preferences.remove(&id)
                } else {
                    preferences.insert(id)
                };
            }
            match error {
                PeerCallError::Unreachable(_) => peers.call(&second, call, body, timeout).await,
                // The call may have arrived, so it must not be sent again.
                error => Err(error),
            }
        })
    }
}
