//! Forwards proposals from any node to the leader, and retries them where that is safe.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use super::super::status::{PeerRequestError, ProposeError};
use super::super::transport::{PeerCallError, PeerCallKind, PeerTarget, decode};
use super::super::types::WireBytes;
use super::leaders::LeaderStatus;
use super::node::ConsensusNode;
use super::submission::ProposeOutcome;

/// The largest encoded proposal, which bounds the cost of one log entry. Even a proposal that lists ten thousand
/// replicas of a file's data is smaller.
pub(crate) const MAX_PROPOSAL_BYTES: usize = 1 << 20;

/// The delay before retrying with a leader that refused a proposal, unless the leader status changes earlier.
const RETRY_DELAY: Duration = Duration::from_millis(25);

/// An outcome on the wire.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ProposeReply {
    Answer(WireBytes),
    NotLeader(String),
    Unknown(String),
    Refused(String),
    Full(String),
}

impl From<ProposeOutcome> for ProposeReply {
    fn from(outcome: ProposeOutcome) -> Self {
        match outcome {
            ProposeOutcome::Applied(bytes) => Self::Answer(WireBytes(bytes)),
            ProposeOutcome::NotLeader(text) => Self::NotLeader(text),
            ProposeOutcome::Unknown(text) => Self::Unknown(text),
            ProposeOutcome::Refused(text) => Self::Refused(text),
            ProposeOutcome::Full(text) => Self::Full(text),
        }
    }
}

impl From<ProposeReply> for ProposeOutcome {
    fn from(reply: ProposeReply) -> Self {
        match reply {
            ProposeReply::Answer(blob) => Self::Applied(blob.0),
            ProposeReply::NotLeader(text) => Self::NotLeader(text),
            ProposeReply::Unknown(text) => Self::Unknown(text),
            ProposeReply::Refused(text) => Self::Refused(text),
            ProposeReply::Full(text) => Self::Full(text),
        }
    }
}

impl ConsensusNode {
    /// Proposes through the leader. `repeatable` means that the proposal is idempotent.
    pub(crate) async fn propose(&self, proposal: Bytes, repeatable: bool) -> Result<Bytes, ProposeError> {
        let size = proposal.len();
        if size > MAX_PROPOSAL_BYTES {
            return Err(ProposeError::Refused(format!(
                "it has {size} bytes, and the limit is {MAX_PROPOSAL_BYTES}: split the request"
            )));
        }
        let deadline = Instant::now() + self.settings.tuning.propose_deadline;
        let mut uncertain: Option<String> = None;
        loop {
            if let Some(message) = self.stopped_message() {
                return Err(uncertain.map_or(ProposeError::Stopped(message), ProposeError::OutcomeUnknown));
            }
            let attempt = self.propose_once(proposal.clone(), deadline);
            let outcome = match timeout_at(deadline, attempt).await {
                Ok(outcome) => outcome,
                Err(_) => ProposeOutcome::Unknown("the request timed out".into()),
            };
            let reason = match outcome {
                ProposeOutcome::Applied(response) => return Ok(response),
                // If an earlier attempt may be in the log, the outcome is unknown despite this refusal.
                ProposeOutcome::Refused(text) => {
                    return Err(uncertain.map_or(ProposeError::Refused(text), ProposeError::OutcomeUnknown));
                }
                ProposeOutcome::Full(text) => {
                    return Err(uncertain.map_or(ProposeError::Full(text), ProposeError::OutcomeUnknown));
                }
                ProposeOutcome::NotLeader(reason) => reason,
                ProposeOutcome::Unknown(reason) => {
                    if !repeatable {
                        return Err(ProposeError::OutcomeUnknown(reason));
                    }
                    uncertain = Some(reason.clone());
                    reason
                }
            };
            if !self.wait_for_retry(deadline).await {
                return Err(uncertain.map_or(ProposeError::NoLeader(reason), ProposeError::OutcomeUnknown));
            }
        }
    }

    /// Waits until a retry may succeed. Returns false at the deadline, or if the leader is lost and callers should try
    /// another node.
    pub(super) async fn wait_for_retry(&self, deadline: Instant) -> bool {
        let leader = self.leaders.status().get();
        let leadership = self.submissions.leadership();
        let wait = async {
            tokio::select! {
                biased;
                // The caller's loop reports why the node stops.
                () = self.stopper.wait() => {}
                () = self.leaders.status().changed_from(&leader) => {}
                () = self.submissions.published().changed_from(&leadership) => {}
                // A known leader that refuses is just gaining or losing leadership.
                () = sleep(RETRY_DELAY), if matches!(*leader, LeaderStatus::Local | LeaderStatus::Remote(_)) => {}
            }
        };
        !matches!(*leader, LeaderStatus::Lost(_)) && timeout_at(deadline, wait).await.is_ok()
    }

    async fn propose_once(&self, proposal: Bytes, deadline: Instant) -> ProposeOutcome {
        let target = match self.leaders.leader() {
            LeaderStatus::Local => return self.propose_locally(proposal).await,
            LeaderStatus::Remote(target) => target,
            LeaderStatus::Unknown(reason) | LeaderStatus::Lost(reason) => return ProposeOutcome::NotLeader(reason),
        };
        let left = deadline.saturating_duration_since(Instant::now());
        let call = self.environment.peers.call(&target, PeerCallKind::Propose, proposal, left);
        let response = match self.unless_stopped(self.leaders.while_leader(&target, call)).await {
            Ok(response) => response,
            Err(stopped) => return ProposeOutcome::Unknown(stopped),
        };
        let Some(response) = response else {
            return ProposeOutcome::Unknown(format!("node {} lost leadership before it responded", target.id));
        };
        match response {
            Ok(body) => decode::<ProposeReply>(&body).map_or_else(ProposeOutcome::Unknown, ProposeOutcome::from),
            Err(PeerCallError::Unreachable(text)) => ProposeOutcome::NotLeader(format!("node {}: {text}", target.id)),
            // The peer did not process the call: it is starting, or belongs to another cluster.
            Err(PeerCallError::Refused(text)) => ProposeOutcome::NotLeader(text),
            Err(PeerCallError::Broken(text)) => {
                ProposeOutcome::Unknown(format!("node {} did not respond: {text}", target.id))
            }
        }
    }

    /// Proposes on this node, which must lead.
    pub(super) async fn propose_locally(&self, proposal: Bytes) -> ProposeOutcome {
        if proposal.len() > MAX_PROPOSAL_BYTES {
            return ProposeOutcome::Refused("the proposal is too large".into());
        }
        match self.leaders.leader() {
            LeaderStatus::Local => {}
            LeaderStatus::Remote(target) => {
                return ProposeOutcome::NotLeader(format!("node {} is the leader", target.id));
            }
            LeaderStatus::Unknown(reason) | LeaderStatus::Lost(reason) => return ProposeOutcome::NotLeader(reason),
        }
        if self.stopper.is_closing() {
            return ProposeOutcome::NotLeader("the leader is shutting down".into());
        }
        let admit = || self.machine.admit(&proposal, self.storage.state.applied().schema);
        let mut admitted = admit();
        if admitted.is_err() {
            // The proposer may have applied a schema upgrade that this node has not applied yet.
            if let Err(error) = self.catch_up().await {
                return ProposeOutcome::NotLeader(error.to_string());
            }
            admitted = admit();
        }
        let admitted = match admitted {
            Ok(admitted) => admitted,
            Err(fault) => return ProposeOutcome::Refused(fault.0),
        };
        if self.is_full() && !admitted.frees_room {
            return ProposeOutcome::Full(self.full_nodes());
        }
        let mut is_taken = self.submissions.submit(proposal, admitted).await;
        let taken = match self.leaders.unless_lost(&mut is_taken).await {
            Some(taken) => taken.ok(),
            None => {
                // After the channel is closed, the proposal can no longer be added to an entry.
                is_taken.close();
                is_taken.try_recv().ok()
            }
        };
        let Some(response) = taken else {
            return ProposeOutcome::NotLeader("this node is no longer the leader, or is not ready to lead yet".into());
        };
        match self.leaders.unless_lost(response).await {
            Some(Ok(outcome)) => outcome,
            Some(Err(_)) => ProposeOutcome::Unknown("the leader stopped".into()),
            // The entry is in the log. This node cannot commit it, but another leader may.
            None => ProposeOutcome::Unknown("the leader can no longer reach a quorum".into()),
        }
    }

    /// Calls the `PeerService` of `target`, which may be this node.
    pub(crate) async fn call_service(&self, target: &PeerTarget, request: Bytes) -> Result<Bytes, PeerRequestError> {
        let node = target.id;
        if node == self.id() {
            return self.service.serve(node, request).await.map_err(|cause| PeerRequestError::Refused { node, cause });
        }
        let call =
            self.environment.peers.call(target, PeerCallKind::Service, request, self.settings.tuning.propose_deadline);
        let response = if self.leaders.leader() == LeaderStatus::Remote(target.clone()) {
            let gone = || PeerCallError::Broken("it lost leadership before it responded".to_owned());
            self.leaders.while_leader(target, call).await.unwrap_or_else(|| Err(gone()))
        } else {
            call.await
        };
        let body = response.map_err(|error| match error {
            PeerCallError::Refused(cause) => PeerRequestError::Refused { node, cause },
            PeerCallError::Unreachable(cause) | PeerCallError::Broken(cause) => {
                PeerRequestError::Unreachable { node, cause }
            }
        })?;
        match decode::<Result<WireBytes, String>>(&body) {
            Ok(Ok(blob)) => Ok(blob.0),
            Ok(Err(cause)) | Err(cause) => Err(PeerRequestError::Refused { node, cause }),
        }
    }
}
