//! Lets the simulator inspect a node's state and inject faults into it.

use std::sync::Arc;

use bytes::Bytes;

use super::backend::{IoMode, StateViewKind};
use super::{StateDb, is_local};
use ringmaster_domain::{Fault, MemoryStore, ReadStore, Store, Table};
use ringmaster_types::simulation::observe;

/// An event: a node has applied log entries, or has opened or replaced its state.
pub struct StateChanged {
    /// The entries of one write. Empty if the state was opened or replaced.
    pub entries: Vec<AppliedEntry>,
    pub state: ObservedState,
}

/// A log entry that a node has applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedEntry {
    pub term: u64,
    pub index: u64,
    /// `None` for a blank entry and for a membership.
    pub proposals: Option<Bytes>,
}

/// Reports a change of the current state database to the simulator.
pub(crate) fn report_change(db: &Arc<StateDb>, entries: impl FnOnce() -> Vec<AppliedEntry>) {
    observe(|| StateChanged { entries: entries(), state: ObservedState::new(Arc::clone(db)) });
}

/// A node's state database. In the simulator, reading it involves neither the disk nor randomness.
#[derive(Clone)]
pub struct ObservedState(Arc<StateDb>);

impl ObservedState {
    pub(crate) const fn new(db: Arc<StateDb>) -> Self {
        Self(db)
    }

    fn view(&self) -> Box<dyn ReadStore + '_> {
        self.0.rows.view(StateViewKind::Observer)
    }

    /// Makes the node's reads of the keys from `first` to `last` fail with a checksum error, also after a restart and
    /// in later snapshots. To be called within the node's process.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn damage_block(&self, table: Table, first: &[u8], last: &[u8]) -> Result<(), Fault> {
        self.0.rows.damage_block(table, first, last)
    }

    /// Whether the state has a block with a simulated checksum error, whether or not the node has noticed it.
    pub fn has_damaged_block(&self) -> bool {
        self.0.rows.has_damaged_block()
    }

    pub fn applied_index(&self) -> Option<u64> {
        StateDb::applied_index(&*self.view()).ok().flatten()
    }

    /// Whether the node refuses to serve this state.
    pub fn is_damaged(&self) -> bool {
        self.0.is_damaged()
    }

    /// The sets of voters in the applied membership: two while it is joint.
    pub fn voters(&self) -> Vec<std::collections::BTreeSet<u64>> {
        self.0.applied_state().map(|(_, stored)| stored.membership().get_joint_config().clone()).unwrap_or_default()
    }

    /// Runs a query on one consistent view.
    pub fn read<T>(&self, query: impl FnOnce(&dyn ReadStore) -> T) -> T {
        query(&*self.view())
    }

    /// A copy of the replicated rows.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn rows(&self) -> Result<MemoryStore, Fault> {
        let (view, mut copy) = (self.view(), MemoryStore::new());
        for table in Table::KNOWN {
            for (key, value) in view.scan(table, &[], None, usize::MAX)? {
                if !is_local(table, &key) {
                    copy.put(table, &key, &value)?;
                }
            }
        }
        Ok(copy)
    }

    /// Deletes the rows of `table` that `pick` selects by their key, without telling the node. Returns their number. To
    /// be called within the node's process.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn lose_rows(&self, table: Table, mut pick: impl FnMut(&[u8]) -> bool) -> Result<usize, Fault> {
        let keys = self.view().scan(table, &[], None, usize::MAX)?.into_iter().map(|(key, _)| key);
        let lost: Vec<_> =
            keys.filter(|key| !is_local(table, key) && pick(key)).map(|key| (table, key, None)).collect();
        let count = lost.len();
        self.0.rows.write(&mut lost.iter().cloned(), IoMode::Blocking)?;
        self.0.cache.update(lost);
        Ok(count)
    }
}
