//! The damage that a fault leaves for the operator to repair.

use std::sync::Arc;

use tokio::sync::{OwnedMutexGuard, OwnedRwLockWriteGuard};

use crate::cluster::Node;
use ringmaster_types::ServerId;

/// The sole right to destroy a directory node's data or to change the membership. It keeps a quorum intact.
pub(crate) type DirectoryPermit = OwnedMutexGuard<()>;

/// While it exists, no ordinary fault is active.
pub(crate) type Calm = OwnedRwLockWriteGuard<()>;

pub(crate) enum Incident {
    /// The disk of this file server is gone, and its machine is retired.
    ServerLost(ServerId),
    /// The disk of this node is gone or was rolled back.
    NodeLost(Arc<Node>, DirectoryPermit),
    /// Every node but the survivor is off and retired. With an index backup, the survivor's data is unusable too.
    QuorumLost { survivor: Arc<Node>, lost: Vec<Arc<Node>>, backup: Option<Vec<u8>>, permit: DirectoryPermit },
    /// All nodes have started from older disks.
    DirectoryRolledBack(Calm),
    /// Rows have vanished from this node.
    Diverged(Arc<Node>, DirectoryPermit, Calm),
}
