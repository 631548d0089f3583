//! The progress of the rollback checks that `rollback.rs` performs.

use std::collections::BTreeSet;

use parking_lot::{Mutex, MutexGuard};

use super::super::acknowledged::Acknowledged;
use ringmaster_domain::NodeId;

/// The members with which this node has completed its rollback check.
#[derive(Debug)]
pub(crate) struct Introductions {
    /// This node's stored position when it started.
    held: Acknowledged,
    done: Mutex<BTreeSet<NodeId>>,
}

impl Introductions {
    pub(crate) const fn at(held: Acknowledged) -> Self {
        Self { held, done: Mutex::new(BTreeSet::new()) }
    }

    pub(super) const fn held(&self) -> Acknowledged {
        self.held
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
