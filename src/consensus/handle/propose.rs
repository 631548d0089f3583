//! Forwards proposals from any node to the leader, and retries them where that is safe.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use super::super::status::{AskError, ProposeError};
use super::super::transport::{Call, CallError, Target, decode};
use super::super::types::Blob;
use super::leaders::Leader;
use super::node::Node;
use super::submission::ProposeOutcome;

/// The largest encoded proposal. A file of ten thousand replicas would not need as much; it bounds what one entry can
/// cost.
pub(crate) const MAX_PROPOSAL_BYTES: usize = 1 << 20;

/// The delay before retrying with a leader that refused a proposal, unless the leader status changes earlier.
const PAUSE: Duration = Duration::from_millis(25);

/// An outcome on the wire.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ProposeReply {
    Answer(Blob),
    NotLeader(String),
    Unknown(String),
    Refused(String),
    Full(String),
}

impl From<ProposeOutcome> for ProposeReply {
    fn from(outcome: ProposeOutcome) -> Self {
        match outcome {
            ProposeOutcome::Answer(bytes) => Self::Answer(Blob(bytes)),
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
            ProposeReply::Answer(blob) => Self::Answer(blob.0),
            ProposeReply::NotLeader(text) => Self::NotLeader(text),
            ProposeReply::Unknown(text) => Self::Unknown(text),
            ProposeReply::Refused(text) => Self::Refused(text),
            ProposeReply::Full(text) => Self::Full(text),
        }
    }
}

impl Node {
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
                ProposeOutcome::Answer(answer) => return Ok(answer),
                // An earlier attempt may be in the log.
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
            if !self.is_worth_a_retry(deadline).await {
                return Err(uncertain.map_or(ProposeError::NoLeader(reason), ProposeError::OutcomeUnknown));
            }
        }
    }

    /// Waits until a retry may succeed. Returns false at the deadline, or if the leader is lost and callers should try
    /// another node.
    pub(super) async fn is_worth_a_retry(&self, deadline: Instant) -> bool {
        let seen = self.leaders.verdict().get();
        let leadership = self.submissions.leadership();
        let wait = async {
            tokio::select! {
                biased;
                // The caller's loop reports why the node stops.
                () = self.stopper.ends() => {}
                () = self.leaders.verdict().changed_from(&seen) => {}
                () = self.submissions.published().changed_from(&leadership) => {}
                // A known leader that refuses is just gaining or losing leadership.
                () = sleep(PAUSE), if matches!(*seen, Leader::Here | Leader::There(_)) => {}
            }
        };
        !matches!(*seen, Leader::Lost(_)) && timeout_at(deadline, wait).await.is_ok()
    }

    async fn propose_once(&self, proposal: Bytes, deadline: Instant) -> ProposeOutcome {
        let target = match self.leaders.leader() {
            Leader::Here => return self.propose_here(proposal).await,
            Leader::There(target) => target,
            Leader::Unknown(reason) | Leader::Lost(reason) => return ProposeOutcome::NotLeader(reason),
        };
        let left = deadline.saturating_duration_since(Instant::now());
        let call = self.environment.peers.call(&target, Call::Propose, proposal, left);
        let answered = match self.unless_stopped(self.leaders.while_it_leads(&target, call)).await {
            Ok(answered) => answered,
            Err(stopped) => return ProposeOutcome::Unknown(stopped),
        };
        let Some(answered) = answered else {
            return ProposeOutcome::Unknown(format!("node {} lost leadership before it responded", target.id));
        };
        match answered {
            Ok(body) => decode::<ProposeReply>(&body).map_or_else(ProposeOutcome::Unknown, ProposeOutcome::from),
            Err(CallError::Unreachable(text)) => ProposeOutcome::NotLeader(format!("node {}: {text}", target.id)),
            // The peer did not process the call: it is starting, or belongs to another cluster.
            Err(CallError::Refused(text)) => ProposeOutcome::NotLeader(text),
            Err(CallError::Broken(text)) => {
                ProposeOutcome::Unknown(format!("node {} did not respond: {text}", target.id))
            }
        }
    }

    /// Proposes on this node, which must lead.
    pub(super) async fn propose_here(&self, proposal: Bytes) -> ProposeOutcome {
        if proposal.len() > MAX_PROPOSAL_BYTES {
            return ProposeOutcome::Refused("the proposal is too large".into());
        }
        match self.leaders.leader() {
            Leader::Here => {}
            Leader::There(target) => return ProposeOutcome::NotLeader(format!("node {} is the leader", target.id)),
            Leader::Unknown(reason) | Leader::Lost(reason) => return ProposeOutcome::NotLeader(reason),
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
            return ProposeOutcome::Full(self.which_are_full());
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
        let Some(answered) = taken else {
            return ProposeOutcome::NotLeader("this node is no longer the leader, or is not ready to lead yet".into());
        };
        match self.leaders.unless_lost(answered).await {
            Some(Ok(outcome)) => outcome,
            Some(Err(_)) => ProposeOutcome::Unknown("the leader stopped".into()),
            // The entry is in the log. This node cannot commit it, but another leader may.
            None => ProposeOutcome::Unknown("the leader can no longer reach a quorum".into()),
        }
    }

    /// Calls the `PeerService` of `target`, which may be this node.
    pub(crate) async fn ask(&self, target: &Target, request: Bytes) -> Result<Bytes, AskError> {
        let node = target.id;
        if node == self.id() {
            return self.service.serve(node, request).await.map_err(|cause| AskError::Refused { node, cause });
        }
        let call = self.environment.peers.call(target, Call::Ask, request, self.settings.tuning.propose_deadline);
        let answer = if self.leaders.leader() == Leader::There(target.clone()) {
            let gone = || CallError::Broken("it lost leadership before it responded".to_owned());
            self.leaders.while_it_leads(target, call).await.unwrap_or_else(|| Err(gone()))
        } else {
            call.await
        };
        let body = answer.map_err(|error| match error {
            CallError::Refused(cause) => AskError::Refused { node, cause },
            CallError::Unreachable(cause) | CallError::Broken(cause) => AskError::Unreachable { node, cause },
        })?;
        match decode::<Result<Blob, String>>(&body) {
            Ok(Ok(blob)) => Ok(blob.0),
            Ok(Err(cause)) | Err(cause) => Err(AskError::Refused { node, cause }),
        }
    }
}
