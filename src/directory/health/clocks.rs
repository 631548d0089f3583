//! The measured offsets of the other nodes' clocks, and the agreed time derived from them.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};

use ringmaster_domain::NodeId;

/// By how many milliseconds each other node's clock is ahead of this one's. The lock is held for a few instructions.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    ahead: Mutex<BTreeMap<NodeId, i64>>,
}

impl Clocks {
    fn known(&self) -> MutexGuard<'_, BTreeMap<NodeId, i64>> {
        self.ahead.lock()
    }

    /// Records measured offsets. A node that did not respond (`None`) keeps its previous offset. Returns whether every
    /// member except `own` has responded at least once.
    pub(crate) fn learn(
        &self,
        members: &[NodeId],
        own: NodeId,
        answers: impl IntoIterator<Item = (NodeId, Option<i64>)>,
    ) -> bool {
        let mut known = self.known();
        known.extend(answers.into_iter().filter_map(|(id, ahead)| Some((id, ahead?))));
        known.retain(|id, _| members.contains(id));
        members.contains(&own) && known.len() + 1 == members.len()
    }

    /// The offset of the agreed time from this node's clock, in milliseconds.
    pub(crate) fn agree(&self) -> i64 {
        median(&self.known())
    }

    /// How many milliseconds the clock of node `id` is ahead of the agreed time. `agreed` is the offset of the agreed
    /// time from the clock of this node, `own`.
    pub(crate) fn off(&self, id: NodeId, own: NodeId, agreed: i64) -> Option<i64> {
        let ahead = if id == own { Some(0) } else { self.known().get(&id).copied() };
        ahead.map(|ahead| ahead.saturating_sub(agreed))
    }
}

/// The median of the peers' offsets and this node's own (zero). An even count gives the mean of the middle two, so that
/// two nodes also agree.
fn median(known: &BTreeMap<NodeId, i64>) -> i64 {
    let mut all: Vec<i64> = known.values().copied().chain([0]).collect();
    all.sort_unstable();
    let (lower, upper) = (all[(all.len() - 1) / 2], all[all.len() / 2]);
    lower + (upper - lower) / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_of_three_moves_nothing() {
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
