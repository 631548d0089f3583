//! Calls between directory nodes.
//!
//! [`Peers`] is all that the rest of consensus knows of the network, and [`Inbound`] is all that the network knows of
//! it. The transport between the two has a channel for many calls at once (`client`, `channel`;
//! `server`, `answers`).
//!
//! Calls travel in lanes, each with a channel of its own: on one connection a large append would hold up the heartbeat behind it,
//! and a snapshot would hold up both.

mod addresses;
mod channel;
pub(crate) mod client;
mod distances;
mod frames;
pub(crate) mod messages;
mod network;
mod pacing;
mod pipeline;
mod responses;
pub(crate) mod server;
mod turns;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::addresses::{AddressBook, KnownAddresses};
pub(crate) use self::distances::Distances;
pub(crate) use self::network::{Introduction, Network, Sending, SnapshotGuard};
pub(crate) use self::pacing::Pacing;
pub use self::server::{AnswerBody, MemberCalls};
use ringmaster_domain::{ClusterId, NodeId};
use ringmaster_types::Generation;

/// The version of the calls between nodes, which each of them carries. It rises where an older node would misread a call
/// or an answer; what such a node may pass over (a new field, a new call) needs no new version. Two neighbouring versions
/// understand each other, so that a cluster can be upgraded node by node.
pub(crate) const PROTOCOL: u64 = if cfg!(feature = "next-schema") { 2 } else { 1 };

/// # Errors
/// One sentence for the caller, when it and this node are too far apart.
fn check_protocol(theirs: u64) -> Result<(), String> {
    if theirs.abs_diff(PROTOCOL) <= 1 {
        return Ok(());
    }
    Err(format!(
        "the caller uses peer protocol version {theirs}, but this node uses version {PROTOCOL}: upgrade the older \
         node, one release at a time"
    ))
}

/// The largest body of a call and of its answer: an append of `Tuning::max_batch_bytes` plus one entry of the largest
/// size, with room for what is around them.
pub(crate) const MAX_BODY_BYTES: usize = 16 << 20;

/// What a node asks another one. The numbers are on the wire, and are never given anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    Append = 1,
    Heartbeat = 2,
    Vote = 3,
    PreVote = 4,
    Transfer = 5,
    ReadIndex = 6,
    SnapshotBegin = 7,
    SnapshotPiece = 8,
    SnapshotFinish = 9,
    Propose = 10,
    Ask = 11,
    Status = 12,
    Change = 13,
    Removed = 14,
    /// Says what it has, and asks what it has acknowledged.
    Recall = 15,
    /// Promises to understand a schema, and writes that down.
    Promise = 16,
    Hello = 17,
    Form = 18,
}

/// The channel that a call takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Lane {
    Append,
    Vital,
    Snapshot,
    /// Proposals, from the threads of the floor above.
    Forward,
    /// What else that floor asks of other nodes: it does not wait where commits do.
    Ask,
    Work,
}

impl Call {
    pub(crate) const ALL: [Self; 18] = [
        Self::Append,
        Self::Heartbeat,
        Self::Vote,
        Self::PreVote,
        Self::Transfer,
        Self::ReadIndex,
        Self::SnapshotBegin,
        Self::SnapshotPiece,
        Self::SnapshotFinish,
        Self::Propose,
        Self::Ask,
        Self::Status,
        Self::Change,
        Self::Removed,
        Self::Recall,
        Self::Promise,
        Self::Hello,
        Self::Form,
    ];

    pub(crate) const fn lane(self) -> Lane {
        match self {
            Self::Append => Lane::Append,
            Self::Heartbeat | Self::Vote | Self::PreVote | Self::Transfer | Self::ReadIndex => Lane::Vital,
            Self::SnapshotBegin | Self::SnapshotPiece | Self::SnapshotFinish => Lane::Snapshot,
            Self::Propose => Lane::Forward,
            Self::Ask => Lane::Ask,
            Self::Status | Self::Change | Self::Removed | Self::Recall | Self::Promise | Self::Hello | Self::Form => {
                Lane::Work
            }
        }
    }

    /// Whether it goes between nodes that may not know of a common cluster yet.
    pub(crate) const fn before_forming(self) -> bool {
        matches!(self, Self::Hello | Self::Form)
    }
}

/// Eyeballed: with a file at a time, a node that is 10 ms away would get no more than 100 pieces of 1 MiB a second.
pub(crate) const SNAPSHOT_FILES_AT_ONCE: usize = 4;

/// Where a call goes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Target {
    pub id: NodeId,
    /// `https://host:port`
    pub address: String,
}

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// No connection: the call did not arrive.
    #[error("it cannot be reached: {0}")]
    Unreachable(String),
    /// It may have arrived.
    #[error("it did not respond: {0}")]
    Broken(String),
    /// It arrived and was answered with an error.
    #[error("{0}")]
    Refused(String),
}

/// The cluster that a node is part of, as its transport knows it: it is named in every call. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct KnownCluster(Arc<RwLock<(Option<ClusterId>, Generation)>>);

impl KnownCluster {
    /// `None` until the node belongs to a cluster.
    pub fn get(&self) -> Option<ClusterId> {
        self.0.read().0
    }

    /// It changes only when the node first joins its cluster.
    pub fn generation(&self) -> Generation {
        self.0.read().1
    }

    pub(crate) fn set(&self, cluster: Option<ClusterId>, generation: Generation) {
        *self.0.write() = (cluster, generation);
    }
}

/// The way to the other nodes.
pub(crate) trait Peers: Send + Sync + 'static {
    fn call(
        &self,
        target: &Target,
        call: Call,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>>;
}

/// A call that arrived, from a directory node that has proven who it is and means this one.
#[derive(Debug)]
pub(crate) struct Arrived {
    pub from: NodeId,
    pub cluster: Option<ClusterId>,
    pub generation: Generation,
    pub call: Call,
    pub body: Bytes,
}

/// The node behind a transport.
pub(crate) trait Inbound: Send + Sync + 'static {
    /// An `Err` is one sentence for the caller, who gets it as [`CallError::Refused`].
    fn serve(&self, arrived: Arrived) -> BoxFuture<'static, Result<Bytes, String>>;
}

/// A body. MessagePack with names, so that a field can be added.
pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    rmp_serde::to_vec_named(value).expect("a value in memory can be written").into()
}

/// # Errors
/// One sentence for the other side.
pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    rmp_serde::from_slice(body).map_err(|error| format!("the body cannot be read: {error}"))
}

#[cfg(test)]
mod tests;
