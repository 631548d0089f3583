//! Faults that destroy data of one directory node, while the others keep every committed entry.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;

use super::mix::Kind;
use super::{FaultInjector, Incident};
use crate::checks;
use crate::cluster::{DATA_DIR, SimMember, SimNode, happens_within};
use crate::scenario::one_of;
use crate::world::{self, millis};
use ringmaster_consensus::simulation::{lose_writes, state};
use ringmaster_domain::Table;
use ringmaster_platform::fs;

/// How long a fault waits for nodes to catch up before it gives up.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(3);
/// How long a damaged block may outlast the other faults. A node reads its whole index at least every 40 seconds.
const REBUILD_LIMIT: Duration = Duration::from_secs(120);
/// The maximum number of entries that are written only to make a node need a snapshot.
const MAX_SKIPPED_ENTRIES: u64 = 20;

impl FaultInjector {
    /// The leader or a random node. `None` if the cluster has fewer than `min_nodes` nodes.
    fn choose_node(&self, min_nodes: usize, random: &mut Rng) -> Option<Arc<SimNode>> {
        let nodes = Some(self.cluster.nodes()).filter(|nodes| nodes.len() >= min_nodes)?;
        self.cluster.leader().filter(|_| random.bool()).or_else(|| random.choice(nodes))
    }

    /// Waits until `nodes` have applied every entry that is committed now.
    pub(super) async fn catch_up(&self, nodes: &[Arc<SimNode>]) -> Option<()> {
        let committed = Some(checks::committed_index());
        let are_caught_up = || nodes.iter().all(|node| node.applied_index() >= committed);
        self.stop.run_until_cancelled(happens_within(CATCH_UP_LIMIT, are_caught_up)).await?.then_some(())
    }

    fn others(&self, node: &SimNode) -> Vec<Arc<SimNode>> {
        self.cluster.nodes().into_iter().filter(|other| other.id != node.id).collect()
    }

    pub(super) async fn lose_node(&self, random: &mut Rng) -> Option<()> {
        let permit = self.directory_permit()?;
        let node = self.choose_node(3, random)?;
        // The others must know of the latest change of the membership, or they could still need this node's vote.
        self.catch_up(&self.others(&node)).await?;
        self.begin(Kind::NodeDiskLost.name(), &node.machine.name);
        node.machine.cut_power();
        self.cluster.retire(&node.machine);
        self.report(Incident::NodeLost(node, permit));
        Some(())
    }

    /// Starts a node from an older image of its disk. Peers usually notice and stop it, and the operator replaces it.
    pub(super) async fn roll_back_node(&self, random: &mut Rng) -> Option<()> {
        let permit = self.directory_permit()?;
        let node = self.choose_node(3, random)?;
        let (member, image) = (SimMember::from(&node), node.machine.disk.image());
        self.wait(millis(random, 100..=2000)).await;
        let off = self.switch_off(&member, random).await?;
        // The rollback check cannot work while the only witness is down, so no entry may depend on it. A leader that is
        // elected or confirmed without this node holds all that the node has acknowledged.
        self.wait(self.cluster.scenario.timers.election_max * 2).await;
        self.catch_up(&self.others(&node)).await?;
        self.cluster.leader()?;
        self.begin(Kind::NodeRollback.name(), &node.machine.name);
        node.machine.cut_power();
        node.machine.disk.restore(&image);
        self.supervisor.expect_failure(&member, Some("rolled back"));
        self.restart(&member, off);
        self.wait(millis(random, 0..=2000)).await;
        self.supervisor.has_failed_as_expected(&member);
        self.report(Incident::NodeLost(node, permit));
        Some(())
    }

    /// Makes rows of one node fail their checksum, often while another node is off and will need a snapshot.
    pub(super) async fn damage_block(&self, random: &mut Rng) -> Option<()> {
        let _permit = self.directory_permit()?;
        let (node, scenario) = (self.choose_node(2, random)?, &self.cluster.scenario);
        self.catch_up(&self.cluster.nodes()).await?;
        let others = self.others(&node);
        let off = match random.choice(&others).filter(|_| others.len() > 1 && random.bool()) {
            Some(other) => self.switch_off(&SimMember::from(other), random).await,
            None => None,
        };
        let table =
            one_of(random, [Table::Entries, Table::Names, Table::Contents, Table::Placements, Table::Operations]);
        let rows = checks::with_committed(|rows| rows.scan(table, &[], None, usize::MAX)).ok()?;
        let block = random.choice(rows.chunks(3))?;
        let (first, last) = (&block.first()?.0, &block.last()?.0);
        self.cluster.waivers.damage_block(&node.machine.name);
        self.cluster.waivers.begin_disk_faults();
        // If another fault makes the write fail, the block may be damaged all the same.
        _ = node.inspect(|directory| state(directory.handle()).damage_block(table, first, last))?;
        self.begin(Kind::DamagedBlock.name(), format_args!("{} {table:?}", node.machine.name));
        if off.is_some() {
            let index = checks::committed_index() + MAX_SKIPPED_ENTRIES.min(2 * scenario.snapshot_after);
            _ = tokio::time::timeout(CATCH_UP_LIMIT, self.extend_log(index)).await;
        }
        drop(off);
        let is_rebuilt = || {
            let state = node.inspect(|directory| state(directory.handle()));
            state.is_some_and(|state| !state.has_damaged_block() && !state.is_damaged())
                && node.applied_index() >= Some(checks::committed_index())
        };
        if !happens_within(scenario.duration + REBUILD_LIMIT, is_rebuilt).await {
            world::fail("not settled: damaged block", format_args!("{} has not rebuilt its state", node.machine.name));
        }
        Some(())
    }

    /// Damages or removes `state/`, which the node has to rebuild from its snapshot and log, or from a peer.
    pub(super) async fn lose_state(&self, random: &mut Rng) -> Option<()> {
        let _permit = self.directory_permit()?;
        let node = self.choose_node(1, random)?;
        self.catch_up(&self.cluster.nodes()).await?;
        let member = SimMember::from(&node);
        let off = self.switch_off(&member, random).await?;
        let has_peers = self.cluster.nodes().len() >= 3;
        let folders: &[&str] = match random.u32(..3) {
            0 => &["state"],
            1 if has_peers => &["state", "snapshots"],
            _ => &[],
        };
        self.begin(Kind::StateLost.name(), format_args!("{} {folders:?}", node.machine.name));
        let data = Path::new(DATA_DIR);
        node.machine.disk.inspect(|| {
            // A crash during an earlier start may have left nothing to damage.
            if folders.is_empty() {
                let _ = lose_writes(data, |count| {
                    let first = random.usize(..count.max(1));
                    first..random.usize(first..=count).max(first + 1).min(count)
                });
            }
            folders.iter().for_each(|folder| drop(fs::remove_dir_all(data.join(folder))));
        });
        self.restart(&member, off);
        let nodes = [node];
        while !self.stop.is_cancelled() && self.catch_up(&nodes).await.is_none() {}
        Some(())
    }
}
