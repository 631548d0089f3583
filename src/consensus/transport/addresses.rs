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

use super::{Call, CallError, Peers, Target};
use ringmaster_domain::NodeId;

/// The members' addresses in the latest membership. openraft creates each client once with a fixed address, so the
/// clients look here for each call.
#[derive(Debug, Default)]
pub(crate) struct KnownAddresses(Mutex<BTreeMap<NodeId, String>>);

impl KnownAddresses {
    pub(crate) fn set(&self, known: BTreeMap<NodeId, String>) {
        *self.0.lock() = known;
    }

    pub(crate) fn of(&self, node: NodeId) -> Option<String> {
        self.0.lock().get(&node).cloned()
    }
}

/// A transport that tries both the registered and the configured address of a node.
pub(crate) struct AddressBook {
    peers: Arc<dyn Peers>,
    listed: BTreeMap<NodeId, String>,
    /// The nodes whose configured address is tried first.
    by_list: Arc<Mutex<BTreeSet<NodeId>>>,
}

impl AddressBook {
    pub(crate) fn new(peers: Arc<dyn Peers>, listed: BTreeMap<NodeId, String>) -> Self {
        Self { peers, listed, by_list: Arc::default() }
    }
}

impl Peers for AddressBook {
    fn call(
        &self,
        target: &Target,
        call: Call,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let Some(listed) = self.listed.get(&target.id).filter(|listed| **listed != target.address) else {
            return self.peers.call(target, call, body, timeout);
        };
        let (id, listed) = (target.id, Target { id: target.id, address: listed.clone() });
        let by_list = self.by_list.lock().contains(&id);
        let (first, second) = if by_list { (listed, target.clone()) } else { (target.clone(), listed) };
        let begun = self.peers.call(&first, call, body.clone(), timeout);
        let (peers, preferences) = (Arc::clone(&self.peers), Arc::clone(&self.by_list));
        Box::pin(async move {
            let error = match begun.await {
                Err(error @ (CallError::Unreachable(_) | CallError::Broken(_))) => error,
                answered => return answered,
            };
            {
                let mut preferences = preferences.lock();
                if by_list {
                    preferences.remove(&id)
                } else {
                    preferences.insert(id)
                };
            }
            match error {
                CallError::Unreachable(_) => peers.call(&second, call, body, timeout).await,
                // The call may have arrived, so it must not be sent again.
                error => Err(error),
            }
        })
    }
}
