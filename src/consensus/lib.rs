//! Raft replication of the state machine: the log and the state in RocksDB, snapshots, the transport between directory
//! nodes, and cluster formation.
//!
//! This is the only crate that knows openraft. It knows nothing about users or file servers. Start with
//! [`ConsensusHandle`], the interface to the layers above; `NOTES.md` beside this file explains the design.

#![cfg_attr(test, allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "tests use real threads"))]

mod acknowledged;
mod apply;
mod damage;
mod deferral;
mod environment;
mod files;
mod formation;
mod fragments;
mod handle;
mod hooks;
mod log;
mod machine;
mod membership;
mod offline;
mod options;
mod published;
mod records;
pub mod recovery;
mod role_changes;
mod runtime;
#[doc(hidden)]
pub mod simulation;
mod snapshot;
mod state;
mod status;
mod stopper;
mod storage;
mod tasks;
#[cfg(test)]
mod tests;
mod threads;
mod transport;
mod types;

pub use handle::{ConsensusHandle, ObservedIndex, QueryKind};
pub use log::LogRetention;
pub use membership::{MembershipChange, MembershipError, MembershipProgress, MembershipStage};
pub use offline::{StateInspection, inspect};
#[doc(hidden)]
pub use options::ConsensusSetup;
pub use options::{ClusterMember, ConsensusOptions, ConsensusTuning};
pub use status::{
    CORRUPT_STATE, ConsensusMetrics, ConsensusStatus, FreeSpaceLevel, MemberCheck, MemberStatus, PeerRequestError,
    PeerService, ProposeError, RaftRole, ReadError, ReplicaCheck, StepDownReason,
};
pub use transport::{MemberRequestHandler, MemberResponseBody, SharedClusterId};
