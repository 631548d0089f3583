//! Linearizable reads on any node.
//!
//! A read needs a commit index that the leader reported after the read began, and a quorum must confirm that the leader
//! still leads (ReadIndex, Raft dissertation 6.4). One such confirmation is called a round. Reads that arrive during a
//! round share the next one. A read never joins a round in progress, which may miss a write that was acknowledged
//! before the read.
//!
//! A lease would save the quorum's round trip, but **safety depends on not using one**: a leadership transfer overrides
//! the lease of any leader (`transport/messages.rs`), and a node of release 0.2.0 or earlier forgets the lease when it
//! restarts.

use std::sync::Arc;
use std::time::Duration;

use openraft::ReadPolicy;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::super::status::ReadError;
use super::super::transport::{PeerCallKind, decode, encode};
use super::RaftNode;
use super::leaders::LeaderStatus;
use super::node::ConsensusNode;
use super::read_rounds::{MAX_WAITING, ReadWaiter};
use ringmaster_types::injected_bug::{InjectedBug, is_injected};

const ROUND_TIMEOUT: Duration = Duration::from_secs(1);

impl ConsensusNode {
    /// Waits until this node's state holds every write acknowledged before this call, and returns the read index.
    pub(crate) async fn catch_up(&self) -> Result<u64, ReadError> {
        let deadline = Instant::now() + self.settings.tuning.read_deadline;
        self.reads.count_read();
        if is_injected(InjectedBug::ReadWithoutReadIndex) {
            return Ok(0);
        }
        let no_leader = |reason: String| ReadError::NoLeader(reason);
        loop {
            if let Some(message) = self.stopped_message() {
                return Err(ReadError::Stopped(message));
            }
            let round = self.leaders.unless_lost(self.reads.join());
            let reason = match timeout_at(deadline, round).await {
                Ok(Some(Ok(index))) => {
                    let applied = self.unless_stopped(self.storage.state.wait_for_applied(index));
                    return match timeout_at(deadline, applied).await {
                        Ok(applied) => applied.map(|()| index).map_err(ReadError::Stopped),
                        Err(_) => Err(ReadError::Lagging(index)),
                    };
                }
                Ok(Some(Err(reason))) => reason,
                Ok(None) => "this node has had no leader for longer than an election takes".into(),
                Err(_) => return Err(no_leader("no quorum responds".into())),
            };
            if !self.wait_for_retry(deadline).await {
                return Err(no_leader(reason));
            }
        }
    }
}

/// Runs the rounds, one at a time.
pub(super) async fn run_rounds(node: Arc<ConsensusNode>, raft: RaftNode, mut waiters: mpsc::Receiver<ReadWaiter>) {
    let mut served = Vec::new();
    while waiters.recv_many(&mut served, MAX_WAITING).await > 0 {
        node.reads.count_round();
        let result = match tokio::time::timeout(ROUND_TIMEOUT, round(&node, &raft)).await {
            Ok(result) => result,
            Err(_) => Err("the leader does not respond".into()),
        };
        for waiter in served.drain(..) {
            // The reader may have given up.
            drop(waiter.send(result.clone()));
        }
    }
}

async fn round(node: &ConsensusNode, raft: &RaftNode) -> Result<u64, String> {
    match node.leaders.leader() {
        LeaderStatus::Local => {
            let confirmed = raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
            confirmed.map(|linearizer| linearizer.read_log_id().index()).map_err(|error| error.to_string())
        }
        LeaderStatus::Remote(target) => {
            let call = node.environment.peers.call(&target, PeerCallKind::ReadIndex, encode(&()), ROUND_TIMEOUT);
            let Some(response) = node.leaders.while_leader(&target, call).await else {
                return Err(format!("node {} lost leadership before it responded", target.id));
            };
            decode(&response.map_err(|error| format!("node {}: {error}", target.id))?)
        }
        LeaderStatus::Unknown(reason) | LeaderStatus::Lost(reason) => Err(reason),
    }
}
