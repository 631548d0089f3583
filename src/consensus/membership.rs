//! The types of membership changes, for the layers above and for the wire.

use serde::{Deserialize, Serialize};

use super::options::ClusterMember;
use ringmaster_domain::NodeId;

/// A requested change. Repeating it is safe, and resumes the previous attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipChange {
    /// Adds a waiting node with an empty disk: first as a learner, and as a voter once it has caught up.
    Add { node: u64, url: String, peer: String },
    /// Removes a node permanently. With `force`, the remaining voters need not have a reachable quorum.
    Remove { node: u64, force: bool },
    /// Changes a member's addresses to those in its configuration. A node that has moved requests this automatically.
    SetAddress { node: u64, url: String, peer: String },
    /// Transfers leadership to a voter, by default the most caught-up one.
    Transfer { to: Option<u64> },
    /// Upgrades the schema after all members have promised to support it. The leader requests this automatically.
    Rise { schema: u64 },
    /// Like `Add`, but a node that would be the second voter stays a learner until a third one arrives. Two voters fail
    /// when either does, so they are less available than one.
    Join { node: u64, url: String, peer: String },
}

impl MembershipChange {
    pub fn add(member: &ClusterMember) -> Self {
        Self::Add { node: member.id.0, url: member.url.clone(), peer: member.peer.clone() }
    }

    pub const fn remove(node: NodeId, force: bool) -> Self {
        Self::Remove { node: node.0, force }
    }
}

impl std::fmt::Display for MembershipChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Add { node, .. } | Self::Join { node, .. } => write!(f, "adding node {node}"),
            Self::Remove { node, .. } => write!(f, "removing node {node}"),
            Self::SetAddress { node, .. } => write!(f, "changing the address of node {node}"),
            Self::Transfer { .. } => write!(f, "transferring leadership"),
            Self::Rise { schema } => write!(f, "upgrading to schema {schema}"),
        }
    }
}

/// The progress of a membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipProgress {
    /// The affected node; for a transfer, the new leader.
    pub node: u64,
    pub stage: MembershipStage,
    /// The number of log entries that a learner lacks. `None` until it has responded.
    pub lag: Option<u64>,
    /// The sent and total bytes of a snapshot that the learner is receiving.
    pub snapshot: Option<(u64, u64)>,
}

/// The stages of a change, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipStage {
    /// The leader checks the new node and sends it the cluster id.
    Greeting,
    /// The node is a learner and is receiving the log or a snapshot.
    CatchingUp,
    /// The node's promotion to voter is being committed.
    Promoting,
    /// Done: the node is a voter.
    Voter,
    Removing,
    /// Done: the node is permanently removed.
    Removed,
    /// The leader verifies the node at its new address.
    Moving,
    /// Done: the membership has the new address.
    Moved,
    HandingOver,
    /// Done: the node is the leader.
    Leads,
    /// All members are asked to promise that they understand the next schema.
    Rising,
    /// Done: the cluster uses the new schema.
    Risen,
    /// Done: the node replicates the log, and votes once there is a third node.
    Learner,
}

impl MembershipProgress {
    pub const fn at(node: u64, stage: MembershipStage) -> Self {
        Self { node, stage, lag: None, snapshot: None }
    }

    pub const fn is_done(&self) -> bool {
        matches!(
            self.stage,
            MembershipStage::Voter
                | MembershipStage::Removed
                | MembershipStage::Moved
                | MembershipStage::Leads
                | MembershipStage::Risen
                | MembershipStage::Learner
        )
    }
}

/// The failure of a membership change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// Ask again later.
    #[error("the cluster currently has no leader: {0}")]
    NoLeader(String),
    /// The change is not possible in the current state. The message says what to do.
    #[error("{0}")]
    Refused(String),
    /// Another change runs.
    #[error("{0}")]
    Busy(String),
    #[error("this node is stopping: {0}")]
    Stopped(String),
    /// The change may still take effect. Repeating the request is safe, and reveals the outcome.
    #[error("the change may or may not have been made: {0}")]
    Unknown(String),
}

/// The failure of one attempt at a membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ChangeAttemptError {
    /// The change can be retried at the next leader.
    NotLeader(String),
    Refused(String),
    Busy(String),
    /// The change is in the log of a former leader, or is waiting for a quorum.
    Unknown(String),
}

impl std::fmt::Display for ChangeAttemptError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotLeader(text) | Self::Refused(text) | Self::Busy(text) | Self::Unknown(text) => f.write_str(text),
        }
    }
}

/// The result of one attempt at the leader. Also sent on the wire.
pub(crate) type ChangeAttemptResult = Result<MembershipProgress, ChangeAttemptError>;
