//! Explains elections that fail because the disks are too slow for the election timeouts.
//!
//! A voter syncs its vote before it responds, and openraft waits half of `election_min` for the response. The timeouts
//! cannot be changed while openraft runs, so the node names the cause and the values to configure.

use std::time::Duration;

use super::super::status::MemberStatus;
use super::node::ConsensusNode;

impl ConsensusNode {
    /// Why no leader is elected, if slow disks are the likely cause.
    pub(super) fn slow_disks(&self, members: &[MemberStatus]) -> Option<String> {
        if self.leaders.known().is_some() {
            return None;
        }
        // Until a new cluster's first leader has sent the membership, a node polls no other node's status, so it can
        // judge only its own disk.
        let is_alone = self.raft_metrics()?.membership_config.nodes().next().is_none();
        let voters = members.iter().filter(|member| member.voter && (!is_alone || member.id == self.id()));
        let voters: Vec<VoterSyncStatus> = voters
            .map(|member| VoterSyncStatus { id: member.id.0, reachable: member.reachable, sync: member.sync })
            .collect();
        diagnose(&voters, self.settings.tuning.election_min)
    }
}

struct VoterSyncStatus {
    id: u64,
    reachable: bool,
    /// The median of its recent syncs.
    sync: Option<Duration>,
}

fn diagnose(voters: &[VoterSyncStatus], election_min: Duration) -> Option<String> {
    let quorum = voters.len() / 2 + 1;
    let reachable: Vec<&VoterSyncStatus> = voters.iter().filter(|voter| voter.reachable).collect();
    // A little less than half, because the network takes its share of the time.
    let bound = election_min * 2 / 5;
    let slow: Vec<(u64, Duration)> =
        reachable.iter().filter_map(|voter| Some((voter.id, voter.sync.filter(|sync| *sync > bound)?))).collect();
    if reachable.len() < quorum || reachable.len() - slow.len() >= quorum {
        return None;
    }
    let min_seconds = (slow.iter().map(|(_, sync)| *sync).max()? * 4).as_secs() + 1;
    let syncs: Vec<String> = slow.iter().map(|(id, sync)| format!("{} ms on node {id}", sync.as_millis())).collect();
    Some(format!(
        "the disks are too slow for the election timeout of {} ms: a sync of the Raft log takes {}. Set `raft.election_min` to \
         \"{min_seconds}s\" and `raft.election_max` to \"{}s\" on every directory node and restart them, or use faster disks",
        election_min.as_millis(),
        syncs.join(", "),
        2 * min_seconds
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sync times in milliseconds; `None` is an unreachable node.
    fn diagnosis(syncs: &[Option<u64>]) -> Option<String> {
        let voter = |(id, ms): (u64, &Option<u64>)| VoterSyncStatus {
            id,
            reachable: ms.is_some(),
            sync: ms.map(Duration::from_millis),
        };
        diagnose(&(1..).zip(syncs).map(voter).collect::<Vec<_>>(), Duration::from_millis(300))
    }

    #[test]
    fn disks_are_blamed_only_if_a_reachable_quorum_needs_a_slow_one() {
        assert_eq!(diagnosis(&[Some(5), Some(5), Some(900)]), None);
        assert_eq!(diagnosis(&[Some(900), None, None]), None);
        assert_eq!(diagnosis(&[]), None);
        let text = diagnosis(&[Some(5), None, Some(200)]).expect("node 3 is needed");
        assert!(text.contains("200 ms on node 3") && text.contains("\"1s\"") && text.contains("\"2s\""), "{text}");
    }
}
