//! The resources that the parts of a node share.

use std::sync::Arc;

use super::tasks::TaskSpawner;
use super::transport::{PeerTransport, SharedClusterId};
use ringmaster_platform::clock::SharedClock;

/// A node's clock, runtimes and connections to other nodes. Cheap to clone.
#[derive(Clone)]
pub(crate) struct NodeEnvironment {
    pub clock: SharedClock,
    pub tasks: TaskSpawner,
    pub peers: Arc<dyn PeerTransport>,
    /// The cluster that `peers` names in every call. The node sets it.
    pub cluster: SharedClusterId,
}
