//! Logs and counts each change of leader, with its reason (`journal.rs`), based on the published leader status
//! (`leaders.rs`).

use std::time::Duration;

use openraft::ServerState;

use super::super::status::StepDownReason;
use super::journal::LeadershipJournalState;
use super::leaders::LeaderStatus;
use super::node::ConsensusNode;

/// A step-down within this time of a planned transfer is attributed to that transfer. Slightly longer than the
/// transfer's timeout.
const INTENT_LIFETIME: Duration = Duration::from_secs(4);

impl ConsensusNode {
    /// Records the current leader. Call this whenever the leader status changes.
    pub(super) fn record_leader(&self) {
        let Some(metrics) = self.raft_metrics() else { return };
        let status = self.leaders.leader();
        let (own, term) = (self.id(), metrics.current_term);
        let (now, why) = match status {
            LeaderStatus::Local => (Some((own, term)), String::new()),
            LeaderStatus::Remote(target) => (Some((target.id, term)), String::new()),
            LeaderStatus::Unknown(why) | LeaderStatus::Lost(why) => (None, why),
        };
        let mut journal = self.journal.lock();
        let before = journal.leader;
        // Compare only the node ids, because the term rises shortly before the status changes.
        if now.map(|(leader, _)| leader) == before.map(|(leader, _)| leader) {
            return;
        }
        journal.leader = now;
        if let Some((former, former_term)) = before {
            if former == own {
                self.record_step_down(&mut journal, former_term, metrics.state == ServerState::Leader);
            } else {
                let why = if why.is_empty() { "another node was elected".to_owned() } else { why };
                if now.is_none() {
                    journal.counts.losses += 1;
                    tracing::warn!(former = %former, term, reason = why, "lost the leader");
                }
                journal.former = Some((former, why));
            }
        }
        if let Some((leader, term)) = now {
            journal.counts.changes += 1;
            let (former, reason) = match &journal.former {
                None => ("none".to_owned(), "this node had no previous leader".to_owned()),
                Some((former, why)) => (former.to_string(), why.clone()),
            };
            if leader == own {
                tracing::info!(term, former, reason, "this node is now the leader");
            } else {
                tracing::info!(leader = %leader, term, former, reason, "another node is now the leader");
            }
        }
    }

    fn record_step_down(&self, journal: &mut LeadershipJournalState, former_term: u64, is_raft_leader: bool) {
        let reason = match journal.intent.take() {
            Some((reason, at)) if at.elapsed() < INTENT_LIFETIME => reason,
            _ if self.stopper.message().is_some() => StepDownReason::Shutdown,
            _ if is_raft_leader => StepDownReason::NoMajority,
            _ => StepDownReason::Overtaken,
        };
        if let Some(count) = journal.counts.step_downs.get_mut(reason.index()) {
            *count += 1;
        }
        journal.former = Some((self.id(), reason.text().to_owned()));
        let sync = self.storage.log.sync_latency().map(|pace| pace.median);
        let (term, label) = (former_term, reason.label());
        match reason {
            StepDownReason::Asked | StepDownReason::Removal | StepDownReason::Shutdown => {
                tracing::info!(term, label, "this node is no longer the leader: {}", reason.text());
            }
            StepDownReason::SlowDisk
            | StepDownReason::Overtaken
            | StepDownReason::NoMajority
            | StepDownReason::StateDamaged => {
                tracing::warn!(term, label, ?sync, "this node is no longer the leader: {}", reason.text());
            }
        }
    }
}
