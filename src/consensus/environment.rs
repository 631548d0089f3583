//! The resources that the parts of a node share.

use std::sync::Arc;

use super::tasks::Tasks;
use super::transport::{KnownCluster, Peers};
use ringmaster_platform::clock::SharedClock;

/// A node's clock, runtimes and connections to other nodes. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Environment {
    pub clock: SharedClock,
    pub tasks: Tasks,
    pub peers: Arc<dyn Peers>,
    /// The cluster that `peers` names in every call. The node sets it.
    pub cluster: KnownCluster,
}
