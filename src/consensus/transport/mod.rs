//! Calls between directory nodes.
//!
//! The rest of consensus makes calls through [`PeerTransport`], and receives them through [`PeerCallHandler`]. A
//! channel multiplexes many calls: `client` and `channel` are its calling side, `server` and `responses` its serving
//! side.
//!
//! Calls are divided into lanes, each with its own channel. On a single connection, a large append would delay
//! heartbeats, and a snapshot would delay both.

mod addresses;
mod channel;
pub(crate) mod client;
mod frames;
mod heartbeat_schedule;
pub(crate) mod messages;
mod network;
mod pacing;
mod pipeline;
mod responses;
mod round_trips;
pub(crate) mod server;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::addresses::{AddressFallbackTransport, KnownAddresses};
pub(crate) use self::network::{RaftClientFactory, RollbackChecker, SnapshotGuard, SnapshotTransfers};
pub(crate) use self::pacing::ReplicationPacer;
pub(crate) use self::round_trips::RoundTripTimes;
pub use self::server::{MemberRequestHandler, MemberResponseBody};
use ringmaster_domain::{ClusterId, NodeId};
use ringmaster_types::Generation;

/// The version of the peer protocol, which every caller sends. Raise it if an older node would misread a call or
/// response; a new field or call needs no new version. Adjacent versions are compatible, so a cluster can be upgraded
/// node by node.
pub(crate) const PROTOCOL_VERSION: u64 = if cfg!(feature = "next-schema") { 2 } else { 1 };

/// # Errors
/// When the caller's version differs from this node's by more than one.
fn check_protocol(theirs: u64) -> Result<(), String> {
    if theirs.abs_diff(PROTOCOL_VERSION) <= 1 {
        return Ok(());
    }
    Err(format!(
        "the caller uses peer protocol version {theirs}, but this node uses version {PROTOCOL_VERSION}: upgrade the older \
         node, one release at a time"
    ))
}

/// The largest body of a call or response: `ConsensusTuning::max_batch_bytes`, plus one entry of the largest size, plus
/// overhead.
pub(crate) const MAX_BODY_BYTES: usize = 16 << 20;

/// The kind of a call between nodes. The numbers are sent on the wire and must never be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerCallKind {
    Append = 1,
    Heartbeat = 2,
    Vote = 3,
    PreVote = 4,
    Transfer = 5,
    ReadIndex = 6,
    SnapshotBegin = 7,
    SnapshotChunk = 8,
    SnapshotFinish = 9,
    Propose = 10,
    Service = 11,
    Status = 12,
    Change = 13,
    Removed = 14,
    /// Sends the caller's stored vote and log index, and asks for the highest ones that it has acknowledged to the
    /// receiver. If those are higher, the caller's disk was rolled back.
    RollbackCheck = 15,
    /// Asks the receiver to store a promise to support a schema.
    Promise = 16,
    Hello = 17,
    Form = 18,
}

/// The channel that a call takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TransportLane {
    Append,
    Control,
    Snapshot,
    /// Proposals, sent from the threads of the layer above.
    Forward,
    /// Other requests of the layer above, which must not queue behind commits.
    Service,
    Management,
}

impl PeerCallKind {
    pub(crate) const ALL: [Self; 18] = [
        Self::Append,
        Self::Heartbeat,
        Self::Vote,
        Self::PreVote,
        Self::Transfer,
        Self::ReadIndex,
        Self::SnapshotBegin,
        Self::SnapshotChunk,
        Self::SnapshotFinish,
        Self::Propose,
        Self::Service,
        Self::Status,
        Self::Change,
        Self::Removed,
        Self::RollbackCheck,
        Self::Promise,
        Self::Hello,
        Self::Form,
    ];

    pub(crate) const fn lane(self) -> TransportLane {
        match self {
            Self::Append => TransportLane::Append,
            Self::Heartbeat | Self::Vote | Self::PreVote | Self::Transfer | Self::ReadIndex => TransportLane::Control,
            Self::SnapshotBegin | Self::SnapshotChunk | Self::SnapshotFinish => TransportLane::Snapshot,
            Self::Propose => TransportLane::Forward,
            Self::Service => TransportLane::Service,
            Self::Status
            | Self::Change
            | Self::Removed
            | Self::RollbackCheck
            | Self::Promise
            | Self::Hello
            | Self::Form => TransportLane::Management,
        }
    }

    /// Whether the call is allowed between nodes that do not share a cluster yet.
    pub(crate) const fn before_forming(self) -> bool {
        matches!(self, Self::Hello | Self::Form)
    }
}

/// How many files of a snapshot are sent at once; the value is an estimate. With one file at a time, a node that is 10
/// ms away would receive at most 100 chunks of 1 MiB per second.
pub(crate) const CONCURRENT_SNAPSHOT_FILES: usize = 4;

/// The id and address of the node to call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PeerTarget {
    pub id: NodeId,
    /// `https://host:port`
    pub address: String,
}

/// The failure of a call to another node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerCallError {
    /// No connection: the call did not arrive.
    #[error("it cannot be reached: {0}")]
    Unreachable(String),
    /// The call may have arrived.
    #[error("it did not respond: {0}")]
    Broken(String),
    /// The peer responded with an error.
    #[error("{0}")]
    Refused(String),
}

/// The cluster that a node is part of, as its transport knows it: it is named in every call. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct SharedClusterId(Arc<RwLock<(Option<ClusterId>, Generation)>>);

impl SharedClusterId {
    /// `None` until the node belongs to a cluster.
    pub fn get(&self) -> Option<ClusterId> {
        self.0.read().0
    }

    /// The cluster's generation, which each disaster recovery raises. In a running node it changes only when the node
    /// first joins its cluster.
    pub fn generation(&self) -> Generation {
        self.0.read().1
    }

    pub(crate) fn set(&self, cluster: Option<ClusterId>, generation: Generation) {
        *self.0.write() = (cluster, generation);
    }
}

/// Makes calls to other nodes.
pub(crate) trait PeerTransport: Send + Sync + 'static {
    fn call(
        &self,
        target: &PeerTarget,
        call: PeerCallKind,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerCallError>>;
}

/// A call from an authenticated directory node that is addressed to this node.
#[derive(Debug)]
pub(crate) struct IncomingCall {
    pub from: NodeId,
    pub cluster: Option<ClusterId>,
    pub generation: Generation,
    pub call: PeerCallKind,
    pub body: Bytes,
}

/// Handles the calls that the transport receives.
pub(crate) trait PeerCallHandler: Send + Sync + 'static {
    /// An `Err` reaches the caller as [`PeerCallError::Refused`].
    fn serve(&self, incoming: IncomingCall) -> BoxFuture<'static, Result<Bytes, String>>;
}

/// Encodes a body as MessagePack with field names, so that fields can be added.
pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    rmp_serde::to_vec_named(value).expect("a value in memory can be written").into()
}

/// # Errors
/// When the body is malformed.
pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    rmp_serde::from_slice(body).map_err(|error| format!("the body cannot be read: {error}"))
}

#[cfg(test)]
mod tests;
