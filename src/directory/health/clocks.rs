//! The measured offsets of the other nodes' clocks, and the agreed time, which is the median of all nodes' clocks.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};

use ringmaster_domain::NodeId;

/// By how many milliseconds each other node's clock is ahead of this one's. The lock is held for a few instructions.
#[derive(Debug, Default)]
pub(crate) struct PeerClocks {
    offsets_ms: Mutex<BTreeMap<NodeId, i64>>,
}

impl PeerClocks {
    fn offsets(&self) -> MutexGuard<'_, BTreeMap<NodeId, i64>> {
        self.offsets_ms.lock()
    }

    /// Records measured offsets. A node that did not respond (`None`) keeps its previous offset. Returns whether every
    /// member except `own` has responded at least once.
    pub(crate) fn record_offsets(
        &self,
        members: &[NodeId],
        own: NodeId,
        responses: impl IntoIterator<Item = (NodeId, Option<i64>)>,
    ) -> bool {
        let mut offsets = self.offsets();
        offsets.extend(responses.into_iter().filter_map(|(id, offset)| Some((id, offset?))));
        offsets.retain(|id, _| members.contains(id));
        members.contains(&own) && offsets.len() + 1 == members.len()
    }

    /// The offset of the agreed time from this node's clock, in milliseconds.
    pub(crate) fn agreed_offset(&self) -> i64 {
        median(&self.offsets())
    }

    /// How many milliseconds the clock of node `id` is ahead of the agreed time. `agreed` is the offset of the agreed
    /// time from the clock of this node, `own`.
    pub(crate) fn skew(&self, id: NodeId, own: NodeId, agreed: i64) -> Option<i64> {
        let offset = if id == own { Some(0) } else { self.offsets().get(&id).copied() };
        offset.map(|offset| offset.saturating_sub(agreed))
    }
}

/// The median of the peers' offsets and this node's own (zero). An even count gives the mean of the middle two, so that
/// two nodes also agree.
fn median(offsets: &BTreeMap<NodeId, i64>) -> i64 {
    let mut all: Vec<i64> = offsets.values().copied().chain([0]).collect();
    all.sort_unstable();
    let (lower, upper) = (all[(all.len() - 1) / 2], all[all.len() / 2]);
    lower + (upper - lower) / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_ignores_one_wrong_clock_of_three() {
        let clocks = |offsets: &[i64]| median(&(2..).map(NodeId).zip(offsets.iter().copied()).collect());
        assert_eq!(clocks(&[]), 0);
        // A peer's clock is an hour off in the first two cases, and this node's in the third.
        assert_eq!(clocks(&[5, 3_600_000]), 5);
        assert_eq!(clocks(&[5, -3_600_000]), 0);
        assert_eq!(clocks(&[3_600_000, 3_600_007]), 3_600_000);
        // Two nodes agree on the midpoint of their clocks.
        assert_eq!(clocks(&[1000]), 500);
        assert_eq!(clocks(&[-1000]), -500);
    }
}
