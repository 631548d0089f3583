//! The interface between Raft and the state machine: commands and results as bytes, applied to a [`Store`].
//!
//! The trait keeps openraft and RocksDB on one side and the meaning of commands on the other.

mod replicated;
#[cfg(test)]
pub(crate) mod tests;

use std::borrow::Cow;

pub(crate) use self::replicated::DomainMachine;

use ringmaster_domain::{AdmittedProposal, ClusterId, ClusterTime, Fault, ReadStore, Schema, Store, Table, WallTime};

/// The key in `Table::Meta` that records the last full check, in which all nodes hash their whole state for comparison.
/// [`ReplicatedMachine::apply`] writes it for an entry that requests one.
pub(crate) const CHECK_KEY: &[u8] = b"raft.check";

/// A replicated state machine. Every node that applies the same entries gets the same rows and responses.
pub(crate) trait ReplicatedMachine: Send + Sync + 'static {
    /// Validates a proposal, and returns the properties that the leader needs to batch it.
    ///
    /// # Errors
    /// When the proposal is malformed or needs a newer schema.
    fn admit(&self, proposal: &[u8], schema: Schema) -> Result<AdmittedProposal, Fault>;

    /// A count that grows whenever this process applies a user's proposal. It is not part of the state.
    fn user_proposals(&self) -> u64 {
        0
    }

    /// Encodes admitted proposals as a log entry with the leader's timestamps.
    ///
    /// # Errors
    /// When a proposal is malformed.
    fn stamp(
        &self,
        at: ClusterTime,
        wall: WallTime,
        proposals: &mut dyn Iterator<Item = &[u8]>,
        schema: Schema,
    ) -> Result<Vec<u8>, Fault>;

    /// # Errors
    /// When a log entry is of a schema that this program does not know. It must not be stored then.
    fn check_frame(&self, entry: &[u8]) -> Result<(), Fault>;

    /// The newest schema that this program knows.
    fn newest_schema(&self) -> Schema;

    /// The schema of the stored rows.
    fn schema(&self, store: &dyn ReadStore) -> Result<Schema, Fault>;

    /// Returns the proposal that upgrades the cluster to a schema.
    fn upgrade_proposal(&self, to: Schema) -> Vec<u8>;

    /// Applies the proposals of one log entry in order, and returns their encoded responses. A fault stops this node.
    fn apply(&self, store: &mut dyn Store, index: u64, entry: &[u8]) -> Result<Vec<Vec<u8>>, Fault>;

    /// The part of a row's value that must be equal on all nodes, whichever release they run.
    fn comparable<'a>(&self, _: Table, value: &'a [u8]) -> Cow<'a, [u8]> {
        Cow::Borrowed(value)
    }

    /// # Errors
    /// When the rows have a schema that this release does not support. Applying entries could then corrupt them.
    fn check_schema(&self, store: &dyn ReadStore) -> Result<(), Fault>;

    /// The name of an invariant that the rows break, if any. It reads all of them.
    fn violation(&self, _: &dyn ReadStore) -> Result<Option<&'static str>, Fault> {
        Ok(None)
    }

    /// The cluster time of the last entry applied.
    fn cluster_time(&self, store: &dyn ReadStore) -> Result<ClusterTime, Fault>;

    /// Returns the proposal that initializes a new cluster, or `None` if it is already applied.
    fn bootstrap(&self, store: &dyn ReadStore, cluster: ClusterId, name: &str) -> Result<Option<Vec<u8>>, Fault>;
}
