//! Logs and counts each change of leader, with its reason (`journal.rs`), based on the published leader status
//! (`leaders.rs`).

use std::time::Duration;

use openraft::ServerState;

use super::super::status::StepDownReason;
use super::journal::Pages;
use super::leaders::Leader;
use super::node::Node;

/// A step-down within this time of a planned transfer is attributed to that transfer. Slightly longer than the
/// transfer's timeout.
const INTENDED: Duration = Duration::from_secs(4);

impl Node {
    /// Records the current leader. Call this whenever the leader status changes.
    pub(super) fn note_leader(&self) {
        let Some(metrics) = self.raft_metrics() else { return };
        let verdict = self.leaders.leader();
        let (own, term) = (self.id(), metrics.current_term);
        let (now, why) = match verdict {
            Leader::Here => (Some((own, term)), String::new()),
            Leader::There(target) => (Some((target.id, term)), String::new()),
            Leader::Unknown(why) | Leader::Lost(why) => (None, why),
        };
        let mut pages = self.journal.pages();
        let before = pages.leader;
        // Compare only the node ids, because the term rises shortly before the status changes.
        if now.map(|(leader, _)| leader) == before.map(|(leader, _)| leader) {
            return;
        }
        pages.leader = now;
        if let Some((former, led_in)) = before {
            if former == own {
                self.note_step_down(&mut pages, led_in, metrics.state == ServerState::Leader);
            } else {
                let why = if why.is_empty() { "another node was elected".to_owned() } else { why };
                if now.is_none() {
                    pages.counts.losses += 1;
                    tracing::warn!(former = %former, term, reason = why, "lost the leader");
                }
                pages.former = Some((former, why));
            }
        }
        if let Some((leader, term)) = now {
            pages.counts.changes += 1;
            let (former, reason) = match &pages.former {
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

    fn note_step_down(&self, pages: &mut Pages, led_in: u64, by_its_own_word: bool) {
        let reason = match pages.intent.take() {
            Some((reason, at)) if at.elapsed() < INTENDED => reason,
            _ if by_its_own_word => StepDownReason::NoMajority,
            _ => StepDownReason::Overtaken,
        };
        if let Some(count) = pages.counts.step_downs.get_mut(reason.number()) {
            *count += 1;
        }
        pages.former = Some((self.id(), reason.text().to_owned()));
        let sync = self.storage.log.sync_pace().map(|pace| pace.median);
        let (term, label) = (led_in, reason.label());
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
