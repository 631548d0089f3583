//! The damage that a fault leaves for the operator to repair.

use std::sync::Arc;

use tokio::sync::{OwnedMutexGuard, OwnedRwLockWriteGuard};

use crate::cluster::SimNode;
use ringmaster_types::ServerId;

/// The sole right to destroy a directory node's data or to change the membership. It keeps a quorum intact.
pub(crate) type DirectoryPermit = OwnedMutexGuard<()>;

/// While it exists, no ordinary fault is active.
pub(crate) type FaultPauseGuard = OwnedRwLockWriteGuard<()>;

pub(crate) enum Incident {
    /// The disk of this file server is gone, and its machine is retired.
    ServerLost(ServerId),
    /// The disk of this node is gone or was rolled back.
    NodeLost(Arc<SimNode>, DirectoryPermit),
    /// Every node but the survivor is off and retired. With an index backup, the survivor's data is unusable too.
    QuorumLost { survivor: Arc<SimNode>, lost: Vec<Arc<SimNode>>, backup: Option<Vec<u8>>, permit: DirectoryPermit },
    /// All nodes have started from older disks.
    DirectoryRolledBack(FaultPauseGuard),
    /// Rows have vanished from this node.
    Diverged(Arc<SimNode>, DirectoryPermit, FaultPauseGuard),
}
