//! The simulator's access to consensus: its hooks, a node's local state, and ways to damage that state.
//!
//! A simulated node starts with [`ConsensusHandle::start_on`]. [`recovery`](crate::recovery) and
//! [`inspect`](crate::inspect) need no variant here: within a simulated process they use its disk.

use super::ConsensusHandle;
pub use super::hooks::{ConsensusBug, ConsensusRarePath};
pub use super::log::LogPromise;
use super::machine::{DomainMachine, ReplicatedMachine};
#[cfg(feature = "simulation")]
pub use super::state::lose_writes;
pub use super::state::{AppliedEntry, ObservedState, StateChanged as Applied};
use ringmaster_domain::terms::Policy;
use ringmaster_domain::{Fault, Store};

/// The node's current state. It must not be kept across an `await`, because it keeps a replaced state on the disk.
pub fn state(handle: &ConsensusHandle) -> ObservedState {
    ObservedState::new(handle.state())
}

/// Applies the proposals of one log entry as a node does.
///
/// # Errors
/// When the entry is malformed, or the store contradicts itself.
pub fn apply(store: &mut dyn Store, index: u64, proposals: &[u8]) -> Result<(), Fault> {
    DomainMachine::new(Policy::default()).apply(store, index, proposals).map(drop)
}
