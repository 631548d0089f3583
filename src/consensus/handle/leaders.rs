//! Tracks the leader as this node sees it.
//!
//! One task publishes the status ([`LeaderTracker::run`]); other tasks read it or wait for a change, and never poll.
//! The status also depends on time, because a silent leader counts as gone. The task therefore sleeps until the status
//! expires or new information arrives.
//!
//! *The no-leader timeout.* Callers wait during an election, and are woken when it ends. A node that has known no
//! leader for longer than an election takes is probably partitioned, so it fails its callers early
//! ([`LeaderStatus::Lost`]) and they can try other nodes. Proposals that may be in a log get an unknown outcome.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, RaftMetrics, ServerState};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::super::options::Tuning;
use super::super::published::Published;
use super::super::role_changes::ServerMetricsReceiver;
use super::super::transport::Target;
use super::super::types::TypeConfig;
use super::RaftNode;
use ringmaster_domain::NodeId;

/// How long the leader must appear lost before that is published. A process that was paused sees only stale heartbeats
/// at first, and fresh ones a moment later.
const MOMENT: Duration = Duration::from_millis(150);

/// The leader that a node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Leader {
    Here,
    There(Target),
    /// No leader is known, for the given reason. Waiting for one is worthwhile.
    Unknown(String),
    /// No leader has been known for longer than an election takes. This node may be partitioned, so callers should try
    /// another one.
    Lost(String),
}

impl Leader {
    const fn is_known(&self) -> bool {
        matches!(self, Self::Here | Self::There(_))
    }
}

/// Computes and publishes the leader status.
pub(crate) struct LeaderView {
    own: NodeId,
    heartbeat: Duration,
    election_max: Duration,
    verdict: Published<Leader>,
    heard: Mutex<Heard>,
    /// Wakes the task when a report may change the status.
    news: Notify,
}

/// Information about the leader from other nodes.
#[derive(Debug, Default)]
struct Heard {
    /// When a leader last contacted this node.
    leader: Option<Instant>,
    /// The nodes that have reported leading without a quorum, and when.
    cut_off: BTreeMap<NodeId, Instant>,
    /// The reason why this node does not participate yet, for the operator.
    waiting_for: Option<String>,
}

/// The inputs from which the leader status is computed.
#[derive(Clone, Debug, Default)]
struct Seen {
    leader: Option<NodeId>,
    /// The leader's address, if it is in this node's membership.
    address: Option<String>,
    /// Raft on this node is in the leader state.
    leads: bool,
    /// The cluster has only one voter.
    alone: bool,
    /// When a quorum last acknowledged this node as leader.
    majority: Option<Instant>,
    /// When a leader last contacted this node.
    heard: Option<Instant>,
    /// When the leader last reported that it has no quorum.
    cut_off: Option<Instant>,
}

/// A status, and the time at which it may change without new information.
type Judged = (Leader, Option<Instant>);

impl LeaderView {
    pub(crate) fn new(own: NodeId, tuning: &Tuning) -> Self {
        Self {
            own,
            heartbeat: tuning.heartbeat,
            election_max: tuning.election_max,
            verdict: Published::new(Leader::Unknown("the cluster is forming".into())),
            heard: Mutex::default(),
            news: Notify::new(),
        }
    }

    /// Returns the current status. A leader that is silent, or has no quorum, does not count as leader.
    pub(crate) fn leader(&self) -> Leader {
        (*self.verdict.get()).clone()
    }

    /// The published status, for waiting on changes.
    pub(crate) const fn verdict(&self) -> &Published<Leader> {
        &self.verdict
    }

    /// The id of the leader that this node knows.
    pub(crate) fn known(&self) -> Option<NodeId> {
        match &*self.verdict.get() {
            Leader::Here => Some(self.own),
            Leader::There(target) => Some(target.id),
            Leader::Unknown(_) | Leader::Lost(_) => None,
        }
    }

    /// Returns once the leader counts as lost.
    pub(crate) async fn lost(&self) {
        self.verdict.wait_for(|leader| matches!(leader, Leader::Lost(_)).then_some(())).await;
    }

    /// Runs `work`, or returns `None` once the leader counts as lost.
    pub(crate) async fn unless_lost<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.lost() => None,
        }
    }

    /// Awaits a call to the leader, or returns `None` once `target` is no longer the leader. A hung leader must not
    /// block requests that its successor could serve.
    pub(crate) async fn while_it_leads<T>(&self, target: &Target, call: impl Future<Output = T>) -> Option<T> {
        let other = |leader: &Leader| (!matches!(leader, Leader::There(now) if now == target)).then_some(());
        tokio::select! {
            biased;
            answer = call => Some(answer),
            () = self.verdict.wait_for(other) => None,
        }
    }

    /// How long a leader may be silent before it counts as gone. This is longer than the election timeout.
    pub(crate) fn patience(&self) -> Duration {
        self.election_max * 2
    }

    /// Records that a leader has contacted this node.
    pub(crate) fn hear_leader(&self) {
        let now = Instant::now();
        let before = self.heard().leader.replace(now);
        // Thousands of appends arrive per second. The task wakes by itself before the timeout, so notify it only after
        // a long silence.
        if before.is_none_or(|before| now.saturating_duration_since(before) > self.patience() / 2) {
            self.news.notify_one();
        }
    }

    /// Records whether another node reports leading without a quorum.
    pub(crate) fn hear_of_majority(&self, from: NodeId, hears_none: bool) {
        let mut heard = self.heard();
        let known = if hears_none {
            heard.cut_off.insert(from, Instant::now()).is_some()
        } else {
            heard.cut_off.remove(&from).is_some()
        };
        drop(heard);
        if hears_none != known {
            self.news.notify_one();
        }
    }

    /// The reason why this node does not participate yet.
    pub(crate) fn waiting_for(&self) -> Option<String> {
        self.heard().waiting_for.clone()
    }

    /// Sets the reason why this node does not participate yet. Call this only before [`Self::run`].
    pub(crate) fn set_waiting_for(&self, what: Option<String>) {
        self.heard().waiting_for.clone_from(&what);
        self.verdict.publish(Leader::Unknown(what.unwrap_or_else(|| "the cluster is forming".into())));
    }

    /// Whether this node leads, but has lacked a quorum long enough to count as partitioned.
    pub(crate) fn leads_without_majority(&self, metrics: &RaftMetrics<TypeConfig>) -> bool {
        self.has_heard_no_majority_for(self.patience(), metrics)
    }

    /// Whether this node leads, but has lacked a quorum for an election timeout. New clients should go elsewhere, but
    /// waiting requests are kept, because this may be only a stall.
    pub(crate) fn doubts_its_majority(&self, metrics: &RaftMetrics<TypeConfig>) -> bool {
        self.has_heard_no_majority_for(self.election_max, metrics)
    }

    fn has_heard_no_majority_for(&self, span: Duration, metrics: &RaftMetrics<TypeConfig>) -> bool {
        let leads = metrics.state == ServerState::Leader && metrics.current_leader == Some(self.own.0);
        let alone = metrics.membership_config.voter_ids().count() == 1;
        leads && !alone && metrics.last_quorum_acked.is_some_and(|at| at.elapsed() > span)
    }

    /// Returns the leader if it is another node that has been silent for a while or has reported no quorum.
    pub(crate) fn doubtful(&self, raft: &RaftNode) -> Option<NodeId> {
        let seen = self.see(raft);
        let long_ago = |at: Instant| at.elapsed() > self.heartbeat * 3;
        let doubtful =
            seen.heard.is_none_or(long_ago) || seen.cut_off.is_some_and(|at| at.elapsed() < self.patience() * 2);
        seen.leader.filter(|leader| *leader != self.own && doubtful)
    }

    /// Publishes the leader status for as long as Raft runs.
    pub(crate) async fn keep(&self, raft: &RaftNode, mut server: ServerMetricsReceiver) {
        let mut data = raft.data_metrics();
        let mut verdicts = Verdicts::new(Instant::now());
        loop {
            // Mark both as seen before reading them. openraft publishes `data` first.
            drop((data.borrow_and_update(), server.borrow_and_update()));
            let seen = self.see(raft);
            let (leader, until) = verdicts.next(self.judge(&seen, Instant::now()), self.patience(), Instant::now());
            let waits_for_majority = seen.leads && leader != Leader::Here;
            self.verdict.publish(leader);
            tokio::select! {
                biased;
                changed = server.changed() => if changed.is_err() {
                    self.verdict.publish(Leader::Unknown("consensus has stopped on this node".into()));
                    return;
                },
                () = self.news.notified() => {}
                // `data` changes with every entry, so watch it only while waiting for a quorum. It closes together with
                // `server`.
                _ = data.changed(), if waits_for_majority => {}
                () = sleep_until(until.unwrap_or_else(Instant::now)), if until.is_some() => {}
            }
        }
    }

    fn see(&self, raft: &RaftNode) -> Seen {
        let (server, data) = (raft.server_metrics(), raft.data_metrics());
        let majority = data.borrow_watched().last_quorum_acked.map(|at| Instant::now() - at.elapsed());
        let server = server.borrow_watched();
        let heard = self.heard();
        Seen {
            leader: server.current_leader.map(NodeId),
            address: server
                .current_leader
                .and_then(|leader| server.membership_config.get_node(&leader).map(|node| node.peer.clone())),
            leads: server.state == ServerState::Leader,
            alone: server.membership_config.voter_ids().count() == 1,
            majority,
            heard: heard.leader,
            cut_off: server.current_leader.and_then(|leader| heard.cut_off.get(&NodeId(leader)).copied()),
        }
    }

    fn judge(&self, seen: &Seen, now: Instant) -> Judged {
        let unknown = |reason: &str| (Leader::Unknown(reason.to_owned()), None);
        let patience = self.patience();
        let Some(leader) = seen.leader else {
            return unknown("an election is in progress, or too few nodes are up for a quorum");
        };
        if leader == self.own {
            let reason = "this node is the leader but cannot reach a quorum";
            return match seen.majority.map(|at| at + patience) {
                _ if !seen.leads => unknown("an election is in progress"),
                _ if seen.alone => (Leader::Here, None),
                // This node was elected, but no quorum has acknowledged it yet.
                None => unknown(reason),
                Some(until) if until > now => (Leader::Here, Some(until)),
                Some(_) => (Leader::Lost(reason.into()), None),
            };
        }
        let Some(until) = seen.heard.map(|at| at + patience).filter(|until| *until > now) else {
            return unknown(&format!("the last known leader, node {leader}, does not respond"));
        };
        if let Some(end) = seen.cut_off.map(|at| at + patience * 2).filter(|end| *end > now) {
            return (Leader::Lost(format!("the leader, node {leader}, cannot reach a quorum")), Some(until.min(end)));
        }
        let verdict = match &seen.address {
            Some(address) => Leader::There(Target { id: leader, address: address.clone() }),
            None => Leader::Unknown(format!("the address of the leader, node {leader}, is not known yet")),
        };
        (verdict, Some(until))
    }

    fn heard(&self) -> MutexGuard<'_, Heard> {
        self.heard.lock()
    }
}

/// Tracks how long the leader has been unknown or lost, to decide when to publish its loss.
struct Verdicts {
    /// When a leader was last known, or when tracking started.
    known: Instant,
    was_known: bool,
    lost: Option<Instant>,
}

impl Verdicts {
    const fn new(now: Instant) -> Self {
        Self { known: now, was_known: false, lost: None }
    }

    /// Returns the status to publish for an evaluated status.
    fn next(&mut self, (leader, until): Judged, patience: Duration, now: Instant) -> Judged {
        let earlier = |other: Instant| Some(until.map_or(other, |until| until.min(other)));
        let is_known = leader.is_known();
        if is_known || self.was_known {
            self.known = now;
        }
        self.was_known = is_known;
        // Long enough for a cluster with a quorum to elect a leader, even if the first few elections fail.
        let given_up = self.known + patience * 3 / 2;
        let reason = match leader {
            Leader::Lost(reason) => reason,
            Leader::Unknown(reason) if given_up <= now => reason,
            Leader::Unknown(_) => {
                self.lost = None;
                return (leader, earlier(given_up));
            }
            Leader::Here | Leader::There(_) => {
                self.lost = None;
                return (leader, until);
            }
        };
        let told = *self.lost.get_or_insert(now) + MOMENT;
        if told <= now { (Leader::Lost(reason), until) } else { (Leader::Unknown(reason), earlier(told)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// The timeout is one second with the default tuning.
    fn view() -> LeaderView {
        LeaderView::new(NodeId(1), &Tuning::default())
    }

    fn follower(heard: Instant) -> Seen {
        Seen { leader: Some(NodeId(2)), address: Some("there".into()), heard: Some(heard), ..Seen::default() }
    }

    fn leading(majority: Option<Instant>) -> Seen {
        Seen { leader: Some(NodeId(1)), leads: true, majority, ..Seen::default() }
    }

    #[test]
    fn a_verdict_knows_when_it_may_change() {
        let (view, now) = (view(), Instant::now());
        let there = Leader::There(Target { id: NodeId(2), address: "there".into() });
        assert_eq!(view.judge(&follower(now), now), (there.clone(), Some(now + ms(1000))));
        assert_eq!(view.judge(&follower(now), now + ms(999)), (there.clone(), Some(now + ms(1000))));
        let silent = view.judge(&follower(now), now + ms(1000));
        assert_eq!(silent, (Leader::Unknown("the last known leader, node 2, does not respond".into()), None));

        assert_eq!(view.judge(&leading(Some(now)), now), (Leader::Here, Some(now + ms(1000))));
        assert!(matches!(view.judge(&leading(Some(now)), now + ms(1000)), (Leader::Lost(_), None)));
        assert!(matches!(view.judge(&leading(None), now), (Leader::Unknown(_), None)), "it is not confirmed yet");
        let alone = Seen { alone: true, ..leading(None) };
        assert_eq!(view.judge(&alone, now + ms(5000)), (Leader::Here, None));

        let cut_off = Seen { cut_off: Some(now), ..follower(now + ms(1500)) };
        let (verdict, until) = view.judge(&cut_off, now + ms(1500));
        assert!(matches!(verdict, Leader::Lost(_)) && until == Some(now + ms(2000)), "{verdict:?} {until:?}");
        assert_eq!(view.judge(&cut_off, now + ms(2000)), (there, Some(now + ms(2500))));
    }

    #[test]
    fn a_leader_is_lost_when_elections_came_to_nothing_and_has_to_stay_lost_for_a_moment() {
        let (view, start) = (view(), Instant::now());
        let mut verdicts = Verdicts::new(start);
        let mut next = |seen: &Seen, at: Instant| verdicts.next(view.judge(seen, at), view.patience(), at);
        assert!(matches!(next(&follower(start), start), (Leader::There(_), _)));
        let gone = start + ms(1000);
        let (verdict, until) = next(&follower(start), gone);
        assert!(matches!(verdict, Leader::Unknown(_)));
        assert_eq!(until, Some(gone + ms(1500)));
        let (verdict, until) = next(&Seen::default(), gone + ms(1500));
        assert!(matches!(verdict, Leader::Unknown(_)), "not told yet");
        assert_eq!(until, Some(gone + ms(1650)));
        assert!(matches!(next(&Seen::default(), gone + ms(1650)), (Leader::Lost(_), None)));
        // A process that was paused sees stale heartbeats first.
        let late = gone + ms(9000);
        assert_eq!(next(&leading(Some(late)), late).0, Leader::Here);
        let (verdict, until) = next(&leading(Some(late)), late + ms(7000));
        assert!(matches!(verdict, Leader::Unknown(_)));
        assert_eq!(until, Some(late + ms(7150)));
        assert_eq!(next(&leading(Some(late + ms(7001))), late + ms(7001)).0, Leader::Here);
    }
}
