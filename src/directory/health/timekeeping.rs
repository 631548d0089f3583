//! The time that all machines of a cluster agree on, whatever their own clocks say.
//!
//! ```text
//! every two seconds, at first more often: ask each other node for its wall clock
//!     cluster time is the median of all clocks, including this node's
//! ```
//!
//! Signed tokens that pass between machines expire by this time, so a wrong clock does not invalidate them. Every node
//! computes the time itself from the same clocks; following the leader's clock would shift it at each election. The
//! last offset of an unresponsive node stays in use, so a failure does not shift it either. File servers receive the
//! time in each heartbeat response.
//!
//! Lifetimes in the replicated state, such as those of locks and sessions, use `ClusterTime` instead, which is
//! replicated and unaffected by wall clock changes.

use std::time::Duration;

use crate::membership::peers::{PeerCall, PeerReply, call_node};
use crate::node::SharedNode;
use ringmaster_domain::NodeId;
use ringmaster_platform::clock::SharedClock;

/// How often the other nodes are polled.
const INTERVAL: Duration = Duration::from_secs(2);
/// The interval while some node has never responded, as at cluster startup. Until then this node relies on its own
/// clock.
const EAGER_INTERVAL: Duration = Duration::from_millis(100);
/// After this many rounds, the nodes that have responded suffice. Two clocks cannot show which is right, so their mean
/// is only a fallback for when the third node stays down.
const EAGER_ROUNDS: u32 = 20;
/// A slower response is too imprecise to measure an offset.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs the first round, so that a restarting node does not begin with a wrong clock.
pub(crate) async fn sync_at_startup(node: &SharedNode) {
    round(node, false).await;
}

/// Runs until the node is dropped.
pub(crate) async fn run(node: SharedNode) {
    let mut rounds = 0;
    loop {
        let eager = node.clock.told_ms().is_none() && rounds < EAGER_ROUNDS;
        tokio::time::sleep(if eager { EAGER_INTERVAL } else { INTERVAL }).await;
        rounds = EAGER_ROUNDS.min(rounds + 1);
        round(&node, rounds == EAGER_ROUNDS).await;
    }
}

/// Polls the other nodes. The agreed time is first set once all of them have responded, or if `force` is true.
async fn round(node: &SharedNode, force: bool) {
    let members: Vec<NodeId> = node.handle().status().members.iter().map(|member| member.id).collect();
    let others = members.iter().copied().filter(|id| *id != node.node_id);
    let offsets =
        futures_util::future::join_all(others.map(|id| async move { (id, measure_offset(node, id).await) })).await;
    let complete = node.clocks.record_offsets(&members, node.node_id, offsets);
    if complete || force || node.clock.told_ms().is_some() {
        node.clock.agree(node.clocks.agreed_offset(), "the other directory nodes");
    }
}

/// How many milliseconds the clock of `other` is ahead of this node's.
async fn measure_offset(node: &SharedNode, other: NodeId) -> Option<i64> {
    let sent_at = node.clock.monotonic();
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, call_node(node.handle(), other, &PeerCall::Time)).await;
    let Ok(Ok(PeerReply::Time { wall_ms })) = response else { return None };
    let one_way_delay = node.clock.monotonic().saturating_sub(sent_at) / 2;
    Some(signed(wall_ms).saturating_add(signed(one_way_delay.as_millis())).saturating_sub(signed(node.clock.wall_ms())))
}

/// The reply to `PeerCall::Time`.
pub(crate) fn time_reply(clock: &SharedClock) -> PeerReply {
    PeerReply::Time { wall_ms: clock.wall_ms() }
}

fn signed(ms: impl TryInto<i64>) -> i64 {
    ms.try_into().unwrap_or(i64::MAX)
}
