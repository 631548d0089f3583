//! The progress of the rollback checks that `rollback.rs` performs. A starting node asks each member for the highest
//! position (Raft vote and log index) that it had acknowledged, to detect that its own disk has lost data.

use std::collections::BTreeSet;

use parking_lot::{Mutex, MutexGuard};

use super::super::acknowledged::AckPosition;
use ringmaster_domain::NodeId;

/// The members with which this node has completed its rollback check.
#[derive(Debug)]
pub(crate) struct RollbackChecks {
    /// This node's stored position when it started.
    start_position: AckPosition,
    done: Mutex<BTreeSet<NodeId>>,
}

impl RollbackChecks {
    pub(crate) const fn new(start_position: AckPosition) -> Self {
        Self { start_position, done: Mutex::new(BTreeSet::new()) }
    }

    pub(super) const fn start_position(&self) -> AckPosition {
        self.start_position
    }

    pub(super) fn is_done(&self, member: NodeId) -> bool {
        self.lock().contains(&member)
    }

    pub(super) fn add(&self, member: NodeId) {
        self.lock().insert(member);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.done.lock()
    }
}
