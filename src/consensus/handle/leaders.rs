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

use super::super::options::ConsensusTuning;
use super::super::published::WatchedValue;
use super::super::role_changes::ServerMetricsReceiver;
use super::super::transport::PeerTarget;
use super::super::types::TypeConfig;
use super::RaftNode;
use ringmaster_domain::NodeId;

/// How long the leader must appear lost before that is published. A process that was paused sees only stale heartbeats
/// at first, and fresh ones a moment later.
const LOST_DEBOUNCE: Duration = Duration::from_millis(150);

/// The leader that a node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LeaderStatus {
    Local,
    Remote(PeerTarget),
    /// No leader is known, for the given reason. Waiting for one is worthwhile.
    Unknown(String),
    /// No leader has been known for longer than an election takes. This node may be partitioned, so callers should try
    /// another one.
    Lost(String),
}

impl LeaderStatus {
    const fn is_known(&self) -> bool {
        matches!(self, Self::Local | Self::Remote(_))
    }
}

/// Computes and publishes the leader status.
pub(crate) struct LeaderTracker {
    own: NodeId,
    heartbeat: Duration,
    election_max: Duration,
    status: WatchedValue<LeaderStatus>,
    reports: Mutex<LeaderReports>,
    /// Wakes the task when a report may change the status.
    changed: Notify,
}

/// Information about the leader from other nodes.
#[derive(Debug, Default)]
struct LeaderReports {
    /// When a leader last contacted this node.
    last_contact: Option<Instant>,
    /// The nodes that have reported leading without a quorum, and when.
    no_quorum: BTreeMap<NodeId, Instant>,
    /// The reason why this node does not participate yet, for the operator.
    waiting_for: Option<String>,
}

/// The inputs from which the leader status is computed.
#[derive(Clone, Debug, Default)]
struct LeaderObservation {
    leader: Option<NodeId>,
    /// The leader's address, if it is in this node's membership.
    address: Option<String>,
    /// Raft on this node is in the leader state.
    leads: bool,
    /// The cluster has only one voter.
    is_sole_voter: bool,
    /// When a quorum last acknowledged this node as leader.
    quorum_acked: Option<Instant>,
    /// When a leader last contacted this node.
    last_contact: Option<Instant>,
    /// When the leader last reported that it has no quorum.
    no_quorum: Option<Instant>,
}

/// A status, and the time at which it may change without new information.
type TimedLeaderStatus = (LeaderStatus, Option<Instant>);

impl LeaderTracker {
    pub(crate) fn new(own: NodeId, tuning: &ConsensusTuning) -> Self {
        Self {
            own,
            heartbeat: tuning.heartbeat,
            election_max: tuning.election_max,
            status: WatchedValue::new(LeaderStatus::Unknown("the cluster is forming".into())),
            reports: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Returns the current status. A leader that is silent, or has no quorum, does not count as leader.
    pub(crate) fn leader(&self) -> LeaderStatus {
        (*self.status.get()).clone()
    }

    /// The published status, for waiting on changes.
    pub(crate) const fn status(&self) -> &WatchedValue<LeaderStatus> {
        &self.status
    }

    /// The id of the leader that this node knows.
    pub(crate) fn known(&self) -> Option<NodeId> {
        match &*self.status.get() {
            LeaderStatus::Local => Some(self.own),
            LeaderStatus::Remote(target) => Some(target.id),
            LeaderStatus::Unknown(_) | LeaderStatus::Lost(_) => None,
        }
    }

    /// Returns once the leader counts as lost.
    pub(crate) async fn lost(&self) {
        self.status.wait_for(|leader| matches!(leader, LeaderStatus::Lost(_)).then_some(())).await;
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
    pub(crate) async fn while_leader<T>(&self, target: &PeerTarget, call: impl Future<Output = T>) -> Option<T> {
        let other =
            |leader: &LeaderStatus| (!matches!(leader, LeaderStatus::Remote(now) if now == target)).then_some(());
        tokio::select! {
            biased;
            response = call => Some(response),
            () = self.status.wait_for(other) => None,
        }
    }

    /// How long a leader may be silent before it counts as gone. This is longer than the election timeout.
    pub(crate) fn timeout(&self) -> Duration {
        self.election_max * 2
    }

    /// Records that a leader has contacted this node.
    pub(crate) fn record_contact(&self) {
        let now = Instant::now();
        let before = self.reports().last_contact.replace(now);
        // Thousands of appends arrive per second. The task wakes by itself before the timeout, so notify it only after
        // a long silence.
        if before.is_none_or(|before| now.saturating_duration_since(before) > self.timeout() / 2) {
            self.changed.notify_one();
        }
    }

    /// Records whether another node reports leading without a quorum.
    pub(crate) fn record_quorum_report(&self, from: NodeId, lacks_quorum: bool) {
        let mut reports = self.reports();
        let known = if lacks_quorum {
            reports.no_quorum.insert(from, Instant::now()).is_some()
        } else {
            reports.no_quorum.remove(&from).is_some()
        };
        drop(reports);
        if lacks_quorum != known {
            self.changed.notify_one();
        }
    }

    /// The reason why this node does not participate yet.
    pub(crate) fn waiting_for(&self) -> Option<String> {
        self.reports().waiting_for.clone()
    }

    /// Sets the reason why this node does not participate yet. Call this only before [`Self::run`].
    pub(crate) fn set_waiting_for(&self, what: Option<String>) {
        self.reports().waiting_for.clone_from(&what);
        self.status.publish(LeaderStatus::Unknown(what.unwrap_or_else(|| "the cluster is forming".into())));
    }

    /// Whether this node leads, but has lacked a quorum long enough to count as partitioned.
    pub(crate) fn leads_without_quorum(&self, metrics: &RaftMetrics<TypeConfig>) -> bool {
        self.lacks_quorum_for(self.timeout(), metrics)
    }

    /// Whether this node leads, but has lacked a quorum for an election timeout. New clients should go elsewhere, but
    /// waiting requests are kept, because this may be only a stall.
    pub(crate) fn doubts_quorum(&self, metrics: &RaftMetrics<TypeConfig>) -> bool {
        self.lacks_quorum_for(self.election_max, metrics)
    }

    fn lacks_quorum_for(&self, span: Duration, metrics: &RaftMetrics<TypeConfig>) -> bool {
        let leads = metrics.state == ServerState::Leader && metrics.current_leader == Some(self.own.0);
        let is_sole_voter = metrics.membership_config.voter_ids().count() == 1;
        leads && !is_sole_voter && metrics.last_quorum_acked.is_some_and(|at| at.elapsed() > span)
    }

    /// Returns the leader if it is another node that has been silent for a while or has reported no quorum.
    pub(crate) fn suspect(&self, raft: &RaftNode) -> Option<NodeId> {
        let observation = self.observe(raft);
        let long_ago = |at: Instant| at.elapsed() > self.heartbeat * 3;
        let suspect = observation.last_contact.is_none_or(long_ago)
            || observation.no_quorum.is_some_and(|at| at.elapsed() < self.timeout() * 2);
        observation.leader.filter(|leader| *leader != self.own && suspect)
    }

    /// Publishes the leader status for as long as Raft runs.
    pub(crate) async fn run(&self, raft: &RaftNode, mut server: ServerMetricsReceiver) {
        let mut data = raft.data_metrics();
        let mut loss_timer = LeaderLossTimer::new(Instant::now());
        loop {
            // Mark both as seen before reading them. openraft publishes `data` first.
            drop((data.borrow_and_update(), server.borrow_and_update()));
            let observation = self.observe(raft);
            let (leader, until) =
                loss_timer.next(self.evaluate(&observation, Instant::now()), self.timeout(), Instant::now());
            let awaits_quorum = observation.leads && leader != LeaderStatus::Local;
            self.status.publish(leader);
            tokio::select! {
                biased;
                changed = server.changed() => if changed.is_err() {
                    self.status.publish(LeaderStatus::Unknown("consensus has stopped on this node".into()));
                    return;
                },
                () = self.changed.notified() => {}
                // `data` changes with every entry, so watch it only while waiting for a quorum. It closes together with
                // `server`.
                _ = data.changed(), if awaits_quorum => {}
                () = sleep_until(until.unwrap_or_else(Instant::now)), if until.is_some() => {}
            }
        }
    }

    fn observe(&self, raft: &RaftNode) -> LeaderObservation {
        let (server, data) = (raft.server_metrics(), raft.data_metrics());
        let quorum_acked = data.borrow_watched().last_quorum_acked.map(|at| Instant::now() - at.elapsed());
        let server = server.borrow_watched();
        let reports = self.reports();
        LeaderObservation {
            leader: server.current_leader.map(NodeId),
            address: server
                .current_leader
                .and_then(|leader| server.membership_config.get_node(&leader).map(|node| node.peer.clone())),
            leads: server.state == ServerState::Leader,
            is_sole_voter: server.membership_config.voter_ids().count() == 1,
            quorum_acked,
            last_contact: reports.last_contact,
            no_quorum: server.current_leader.and_then(|leader| reports.no_quorum.get(&NodeId(leader)).copied()),
        }
    }

    fn evaluate(&self, observation: &LeaderObservation, now: Instant) -> TimedLeaderStatus {
        let unknown = |reason: &str| (LeaderStatus::Unknown(reason.to_owned()), None);
        let timeout = self.timeout();
        let Some(leader) = observation.leader else {
            return unknown("an election is in progress, or too few nodes are up for a quorum");
        };
        if leader == self.own {
            let reason = "this node is the leader but cannot reach a quorum";
            return match observation.quorum_acked.map(|at| at + timeout) {
                _ if !observation.leads => unknown("an election is in progress"),
                _ if observation.is_sole_voter => (LeaderStatus::Local, None),
                // This node was elected, but no quorum has acknowledged it yet.
                None => unknown(reason),
                Some(until) if until > now => (LeaderStatus::Local, Some(until)),
                Some(_) => (LeaderStatus::Lost(reason.into()), None),
            };
        }
        let Some(until) = observation.last_contact.map(|at| at + timeout).filter(|until| *until > now) else {
            return unknown(&format!("the last known leader, node {leader}, does not respond"));
        };
        if let Some(end) = observation.no_quorum.map(|at| at + timeout * 2).filter(|end| *end > now) {
            return (
                LeaderStatus::Lost(format!("the leader, node {leader}, cannot reach a quorum")),
                Some(until.min(end)),
            );
        }
        let status = match &observation.address {
            Some(address) => LeaderStatus::Remote(PeerTarget { id: leader, address: address.clone() }),
            None => LeaderStatus::Unknown(format!("the address of the leader, node {leader}, is not known yet")),
        };
        (status, Some(until))
    }

    fn reports(&self) -> MutexGuard<'_, LeaderReports> {
        self.reports.lock()
    }
}

/// Tracks how long the leader has been unknown or lost, to decide when to publish its loss.
struct LeaderLossTimer {
    /// When a leader was last known, or when tracking started.
    known_at: Instant,
    was_known: bool,
    lost_at: Option<Instant>,
}

impl LeaderLossTimer {
    const fn new(now: Instant) -> Self {
        Self { known_at: now, was_known: false, lost_at: None }
    }

    /// Returns the status to publish for an evaluated status.
    fn next(&mut self, (leader, until): TimedLeaderStatus, timeout: Duration, now: Instant) -> TimedLeaderStatus {
        let earlier = |other: Instant| Some(until.map_or(other, |until| until.min(other)));
        let is_known = leader.is_known();
        if is_known || self.was_known {
            self.known_at = now;
        }
        self.was_known = is_known;
        // Long enough for a cluster with a quorum to elect a leader, even if the first few elections fail.
        let give_up_at = self.known_at + timeout * 3 / 2;
        let reason = match leader {
            LeaderStatus::Lost(reason) => reason,
            LeaderStatus::Unknown(reason) if give_up_at <= now => reason,
            LeaderStatus::Unknown(_) => {
                self.lost_at = None;
                return (leader, earlier(give_up_at));
            }
            LeaderStatus::Local | LeaderStatus::Remote(_) => {
                self.lost_at = None;
                return (leader, until);
            }
        };
        let report_at = *self.lost_at.get_or_insert(now) + LOST_DEBOUNCE;
        if report_at <= now {
            (LeaderStatus::Lost(reason), until)
        } else {
            (LeaderStatus::Unknown(reason), earlier(report_at))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// The timeout is one second with the default tuning.
    fn view() -> LeaderTracker {
        LeaderTracker::new(NodeId(1), &ConsensusTuning::default())
    }

    fn follower(last_contact: Instant) -> LeaderObservation {
        LeaderObservation {
            leader: Some(NodeId(2)),
            address: Some("there".into()),
            last_contact: Some(last_contact),
            ..LeaderObservation::default()
        }
    }

    fn leading(quorum_acked: Option<Instant>) -> LeaderObservation {
        LeaderObservation { leader: Some(NodeId(1)), leads: true, quorum_acked, ..LeaderObservation::default() }
    }

    #[test]
    fn status_includes_its_expiry() {
        let (view, now) = (view(), Instant::now());
        let there = LeaderStatus::Remote(PeerTarget { id: NodeId(2), address: "there".into() });
        assert_eq!(view.evaluate(&follower(now), now), (there.clone(), Some(now + ms(1000))));
        assert_eq!(view.evaluate(&follower(now), now + ms(999)), (there.clone(), Some(now + ms(1000))));
        let silent = view.evaluate(&follower(now), now + ms(1000));
        assert_eq!(silent, (LeaderStatus::Unknown("the last known leader, node 2, does not respond".into()), None));

        assert_eq!(view.evaluate(&leading(Some(now)), now), (LeaderStatus::Local, Some(now + ms(1000))));
        assert!(matches!(view.evaluate(&leading(Some(now)), now + ms(1000)), (LeaderStatus::Lost(_), None)));
        assert!(
            matches!(view.evaluate(&leading(None), now), (LeaderStatus::Unknown(_), None)),
            "it is not confirmed yet"
        );
        let is_sole_voter = LeaderObservation { is_sole_voter: true, ..leading(None) };
        assert_eq!(view.evaluate(&is_sole_voter, now + ms(5000)), (LeaderStatus::Local, None));

        let no_quorum = LeaderObservation { no_quorum: Some(now), ..follower(now + ms(1500)) };
        let (status, until) = view.evaluate(&no_quorum, now + ms(1500));
        assert!(matches!(status, LeaderStatus::Lost(_)) && until == Some(now + ms(2000)), "{status:?} {until:?}");
        assert_eq!(view.evaluate(&no_quorum, now + ms(2000)), (there, Some(now + ms(2500))));
    }

    #[test]
    fn reports_loss_after_timeout_and_debounce() {
        let (view, start) = (view(), Instant::now());
        let mut loss_timer = LeaderLossTimer::new(start);
        let mut next = |observation: &LeaderObservation, at: Instant| {
            loss_timer.next(view.evaluate(observation, at), view.timeout(), at)
        };
        assert!(matches!(next(&follower(start), start), (LeaderStatus::Remote(_), _)));
        let gone = start + ms(1000);
        let (status, until) = next(&follower(start), gone);
        assert!(matches!(status, LeaderStatus::Unknown(_)));
        assert_eq!(until, Some(gone + ms(1500)));
        let (status, until) = next(&LeaderObservation::default(), gone + ms(1500));
        assert!(matches!(status, LeaderStatus::Unknown(_)), "not told yet");
        assert_eq!(until, Some(gone + ms(1650)));
        assert!(matches!(next(&LeaderObservation::default(), gone + ms(1650)), (LeaderStatus::Lost(_), None)));
        // A process that was paused sees stale heartbeats first.
        let late = gone + ms(9000);
        assert_eq!(next(&leading(Some(late)), late).0, LeaderStatus::Local);
        let (status, until) = next(&leading(Some(late)), late + ms(7000));
        assert!(matches!(status, LeaderStatus::Unknown(_)));
        assert_eq!(until, Some(late + ms(7150)));
        assert_eq!(next(&leading(Some(late + ms(7001))), late + ms(7001)).0, LeaderStatus::Local);
    }
}
