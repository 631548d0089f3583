//! The Raft messages of the peer protocol, and their conversion to and from openraft's types.
//!
//! Nodes of different releases exchange these messages, so **the names of fields and variants must not change**:
//! MessagePack carries them. `tests/messages.rs` checks the bytes. openraft is built without serde, so none of its
//! types can reach the wire.

use std::collections::{BTreeMap, BTreeSet};

use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use serde::{Deserialize, Serialize};

use super::super::types::{
    LeaderId, LogId, Membership, NodeAddresses, RaftEntry, SnapshotMeta, StoredMembership, TypeConfig as C, Vote,
    WireBytes,
};

#[derive(Serialize, Deserialize)]
struct WireLeaderId {
    term: u64,
    node_id: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct WireVote {
    leader_id: WireLeaderId,
    committed: bool,
}

impl From<Vote> for WireVote {
    fn from(Vote { leader_id: LeaderId { term, node_id }, committed }: Vote) -> Self {
        Self { leader_id: WireLeaderId { term, node_id }, committed }
    }
}

impl From<WireVote> for Vote {
    fn from(WireVote { leader_id: WireLeaderId { term, node_id }, committed }: WireVote) -> Self {
        Self { leader_id: LeaderId { term, node_id }, committed }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct WireLogId {
    leader_id: WireLeaderId,
    index: u64,
}

impl From<LogId> for WireLogId {
    fn from(LogId { leader_id: LeaderId { term, node_id }, index }: LogId) -> Self {
        Self { leader_id: WireLeaderId { term, node_id }, index }
    }
}

impl From<WireLogId> for LogId {
    fn from(WireLogId { leader_id: WireLeaderId { term, node_id }, index }: WireLogId) -> Self {
        Self::new(LeaderId { term, node_id }, index)
    }
}

/// Decoding fails unless every voter has an address.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "WireMembershipFields", into = "WireMembershipFields")]
struct WireMembership(Membership);

#[derive(Serialize, Deserialize)]
struct WireMembershipFields {
    /// One set of voters, or several while the membership is joint.
    configs: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    nodes: BTreeMap<u64, NodeAddresses>,
}

impl From<WireMembership> for WireMembershipFields {
    fn from(WireMembership(membership): WireMembership) -> Self {
        let nodes = membership.nodes().map(|(id, node)| (*id, node.clone())).collect();
        Self { configs: membership.get_joint_config().clone(), nodes }
    }
}

impl TryFrom<WireMembershipFields> for WireMembership {
    type Error = String;

    fn try_from(WireMembershipFields { configs, nodes }: WireMembershipFields) -> Result<Self, String> {
        Membership::new(configs, nodes).map(Self).map_err(|error| format!("the membership is invalid: {error}"))
    }
}

#[derive(Serialize, Deserialize)]
struct WireEntry {
    log_id: WireLogId,
    payload: WireEntryPayload,
}

#[derive(Serialize, Deserialize)]
enum WireEntryPayload {
    Blank,
    Normal(WireBytes),
    Membership(WireMembership),
}

impl From<RaftEntry> for WireEntry {
    fn from(RaftEntry { log_id, payload }: RaftEntry) -> Self {
        let payload = match payload {
            EntryPayload::Blank => WireEntryPayload::Blank,
            EntryPayload::Normal(proposals) => WireEntryPayload::Normal(proposals),
            EntryPayload::Membership(membership) => WireEntryPayload::Membership(WireMembership(membership)),
        };
        Self { log_id: log_id.into(), payload }
    }
}

impl From<WireEntry> for RaftEntry {
    fn from(WireEntry { log_id, payload }: WireEntry) -> Self {
        let payload = match payload {
            WireEntryPayload::Blank => EntryPayload::Blank,
            WireEntryPayload::Normal(proposals) => EntryPayload::Normal(proposals),
            WireEntryPayload::Membership(WireMembership(membership)) => EntryPayload::Membership(membership),
        };
        Self { log_id: log_id.into(), payload }
    }
}

/// The body of `PeerCallKind::Append` and `PeerCallKind::Heartbeat`.
#[derive(Serialize, Deserialize)]
pub(crate) struct WireAppendRequest {
    vote: WireVote,
    prev_log_id: Option<WireLogId>,
    entries: Vec<WireEntry>,
    leader_commit: Option<WireLogId>,
}

impl From<AppendEntriesRequest<C>> for WireAppendRequest {
    fn from(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit }: AppendEntriesRequest<C>) -> Self {
        Self {
            vote: vote.into(),
            prev_log_id: prev_log_id.map(Into::into),
            entries: entries.into_iter().map(Into::into).collect(),
            leader_commit: leader_commit.map(Into::into),
        }
    }
}

impl From<WireAppendRequest> for AppendEntriesRequest<C> {
    fn from(WireAppendRequest { vote, prev_log_id, entries, leader_commit }: WireAppendRequest) -> Self {
        Self {
            vote: vote.into(),
            prev_log_id: prev_log_id.map(Into::into),
            entries: entries.into_iter().map(Into::into).collect(),
            leader_commit: leader_commit.map(Into::into),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum WireAppendResponse {
    /// The follower has synced all entries of the request. It never accepts only some of them.
    Success,
    /// The follower does not have `prev_log_id`. The leader finds the last common entry by binary search.
    Conflict,
    HigherVote(WireVote),
}

impl From<AppendResult<C>> for WireAppendResponse {
    fn from(result: AppendResult<C>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl WireAppendResponse {
    /// The result of a request that carried the entries after `prev` up to `last`.
    ///
    /// # Errors
    /// If the response is impossible for that request.
    pub(crate) fn into_result(self, prev: Option<LogId>, last: Option<LogId>) -> Result<AppendResult<C>, &'static str> {
        Ok(match self {
            Self::Success => Ok(last),
            Self::Conflict => {
                let log_id = prev.ok_or("the follower reported a conflict before the first log entry")?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
        })
    }
}

/// The body of `PeerCallKind::Vote` and `PeerCallKind::PreVote`.
#[derive(Serialize, Deserialize)]
pub(crate) struct WireVoteRequest {
    vote: WireVote,
    last_log_id: Option<WireLogId>,
    /// Whether a leader has asked the candidate to take over (Raft dissertation 4.2.3).
    #[serde(default)]
    leadership_transfer: bool,
}

impl From<VoteRequest<C>> for WireVoteRequest {
    fn from(VoteRequest { vote, last_log_id, leadership_transfer_from }: VoteRequest<C>) -> Self {
        Self {
            vote: vote.into(),
            last_log_id: last_log_id.map(Into::into),
            leadership_transfer: leadership_transfer_from.is_some(),
        }
    }
}

impl WireVoteRequest {
    /// The request for a voter whose current vote is `own_vote`.
    ///
    /// openraft overrides the leader's lease only for a transfer from the leader that the voter follows. The message
    /// does not name a leader, so every transfer is attributed to that one. A delayed transfer can therefore depose a
    /// later leader during its lease, which is **safe only because no read relies on a lease** (`handle/read.rs`).
    pub(crate) fn into_request(self, own_vote: Vote) -> VoteRequest<C> {
        VoteRequest {
            vote: self.vote.into(),
            last_log_id: self.last_log_id.map(Into::into),
            leadership_transfer_from: self.leadership_transfer.then_some(own_vote),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct WireVoteResponse {
    vote: WireVote,
    vote_granted: bool,
    last_log_id: Option<WireLogId>,
}

impl From<VoteResponse<C>> for WireVoteResponse {
    fn from(VoteResponse { vote, vote_granted, last_log_id }: VoteResponse<C>) -> Self {
        Self { vote: vote.into(), vote_granted, last_log_id: last_log_id.map(Into::into) }
    }
}

impl From<WireVoteResponse> for VoteResponse<C> {
    fn from(WireVoteResponse { vote, vote_granted, last_log_id }: WireVoteResponse) -> Self {
        Self { vote: vote.into(), vote_granted, last_log_id: last_log_id.map(Into::into) }
    }
}

/// The body of `PeerCallKind::Transfer`, which the leader sends to every voter.
#[derive(Serialize, Deserialize)]
pub(crate) struct WireTransferRequest {
    from_leader: WireVote,
    to_node_id: u64,
    last_log_id: Option<WireLogId>,
}

impl From<TransferLeaderRequest<C>> for WireTransferRequest {
    fn from(request: TransferLeaderRequest<C>) -> Self {
        Self {
            from_leader: (*request.from_leader()).into(),
            to_node_id: *request.to_node_id(),
            last_log_id: request.last_log_id().copied().map(Into::into),
        }
    }
}

impl From<WireTransferRequest> for TransferLeaderRequest<C> {
    fn from(WireTransferRequest { from_leader, to_node_id, last_log_id }: WireTransferRequest) -> Self {
        Self::new(from_leader.into(), to_node_id, last_log_id.map(Into::into))
    }
}

pub(crate) type WireTransferResponse = Result<(), WireTransferError>;

/// Why the chosen successor does not start an election.
#[derive(Serialize, Deserialize)]
pub(crate) enum WireTransferError {
    VoteChanged { expected: WireVote, actual: WireVote },
    LogNotFlushed { expected: Option<WireLogId>, actual: Option<WireLogId> },
}

impl From<TransferLeaderError<C>> for WireTransferError {
    fn from(error: TransferLeaderError<C>) -> Self {
        match error {
            TransferLeaderError::VoteChanged { expected, actual } => {
                Self::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => {
                Self::LogNotFlushed { expected: expected.map(Into::into), actual: actual.map(Into::into) }
            }
        }
    }
}

impl From<WireTransferError> for TransferLeaderError<C> {
    fn from(error: WireTransferError) -> Self {
        match error {
            WireTransferError::VoteChanged { expected, actual } => {
                Self::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            WireTransferError::LogNotFlushed { expected, actual } => {
                Self::LogNotFlushed { expected: expected.map(Into::into), actual: actual.map(Into::into) }
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct WireSnapshotMeta {
    last_log_id: Option<WireLogId>,
    last_membership: WireStoredMembership,
    /// Always empty, and ignored by the receiver.
    #[serde(default)]
    snapshot_id: String,
}

#[derive(Serialize, Deserialize)]
struct WireStoredMembership {
    log_id: Option<WireLogId>,
    membership: WireMembership,
}

impl From<SnapshotMeta> for WireSnapshotMeta {
    fn from(SnapshotMeta { last_log_id, last_membership }: SnapshotMeta) -> Self {
        let last_membership = WireStoredMembership {
            log_id: last_membership.log_id().map(Into::into),
            membership: WireMembership(last_membership.membership().clone()),
        };
        Self { last_log_id: last_log_id.map(Into::into), last_membership, snapshot_id: String::new() }
    }
}

impl From<WireSnapshotMeta> for SnapshotMeta {
    fn from(meta: WireSnapshotMeta) -> Self {
        let WireStoredMembership { log_id, membership } = meta.last_membership;
        let last_membership = StoredMembership::new(log_id.map(Into::into), membership.0);
        Self { last_log_id: meta.last_log_id.map(Into::into), last_membership }
    }
}

/// The body of `SnapshotFinish` from a leader: the follower installs the files that it has received under `name`.
#[derive(Serialize, Deserialize)]
pub(crate) struct WireSnapshotRequest {
    pub name: String,
    pub vote: WireVote,
    pub meta: WireSnapshotMeta,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct WireSnapshotResponse {
    /// The follower's vote. It equals the leader's unless the follower has rejected that leader.
    pub vote: WireVote,
}

/// The body of `SnapshotFinish` for a node that rebuilds a damaged state. The field `rebuild` distinguishes it
/// from a [`WireSnapshotRequest`].
#[derive(Serialize, Deserialize)]
pub(crate) struct WireRebuildRequest {
    pub name: String,
    pub rebuild: WireSnapshotMeta,
}
