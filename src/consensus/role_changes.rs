//! Notifications of a change in this node's role, vote, leader or membership.
//!
//! openraft's server metrics report these, but also the time of the last contact with the leader, which changes with
//! every append. Filtering them on Raft's thread saves a follower a status update and a wake-up of another thread per
//! append.

use openraft::async_runtime::watch::{WatchReceiver, WatchSender};
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::WatchReceiverOf;

use super::types::TypeConfig;

pub(crate) type ServerMetricsReceiver = WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

/// Returns the metrics without the time of the last contact, and the task that updates them. Both end when Raft stops.
pub(crate) fn filter(mut metrics: ServerMetricsReceiver) -> (ServerMetricsReceiver, impl Future<Output = ()> + Send) {
    let (sender, receiver) = TypeConfig::watch_channel(without_contact(&mut metrics));
    let task = async move {
        while metrics.changed().await.is_ok() {
            sender.send_if_different(without_contact(&mut metrics));
        }
    };
    (receiver, task)
}

fn without_contact(metrics: &mut ServerMetricsReceiver) -> RaftServerMetrics<TypeConfig> {
    let mut current = metrics.borrow_and_update().clone();
    current.last_leader_contact = None;
    current
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::super::types::Vote;
    use super::*;

    #[test]
    fn reports_a_new_leader_and_the_end_of_raft_but_no_heartbeat() {
        let mut metrics = RaftServerMetrics::<TypeConfig> {
            id: 1,
            vote: Vote::new_committed(3, 2),
            state: openraft::ServerState::Follower,
            current_leader: Some(2),
            last_leader_contact: None,
            membership_config: Default::default(),
            committed_membership_config: Default::default(),
        };
        let (sender, receiver) = TypeConfig::watch_channel(metrics.clone());
        let (mut changes, task) = filter(receiver);
        let mut task = task.boxed();
        let mut poll = || {
            (&mut task).now_or_never();
            changes.changed().now_or_never()
        };
        metrics.last_leader_contact = Some(TypeConfig::now().into());
        sender.send(metrics.clone()).unwrap();
        assert_eq!(poll(), None);
        metrics.current_leader = Some(3);
        sender.send(metrics).unwrap();
        assert_eq!(poll(), Some(Ok(())));
        drop(sender);
        assert!(matches!(poll(), Some(Err(_))));
    }
}
