//! Adding, removing and replacing directory nodes, as "Directory nodes" in `docs/operate/operations.md` describes.

use std::sync::Arc;

use fastrand::Rng;
use tokio::time::sleep;

use super::{POLL, SimOperator};
use crate::cluster::{SimMember, SimNode};
use crate::world::{self, millis};
use ringmaster_consensus::simulation::state;
use ringmaster_protocol::admin::{AddMemberRequest, RemoveMemberRequest, ReplicaCheckResponse};

const MAX_NODES: usize = 5;
/// Part of the message with which a removed node exits.
const REMOVED: &str = "was removed from the cluster";

impl SimOperator<'_> {
    /// Half of the time, this is the first step of moving a node to another machine.
    pub(super) async fn grow_directory(&self, random: &mut Rng) -> Option<()> {
        let _permit = self.faults.directory_permit()?;
        let old = self.cluster.nodes();
        if old.len() >= MAX_NODES {
            return None;
        }
        self.add_node().await;
        if random.bool() {
            let leaving = random.choice(&old)?;
            // The others are a quorum of the new membership, so the leaving node must not be needed any more.
            let _off = (old.len() > 1).then(|| {
                note!(leaving.machine.name, "is switched off");
                leaving.machine.kill();
                self.faults.supervisor.hold(&SimMember::from(leaving))
            });
            self.remove_node(leaving, random).await;
        }
        Some(())
    }

    pub(super) async fn shrink_directory(&self, random: &mut Rng) -> Option<()> {
        let _permit = self.faults.directory_permit()?;
        let nodes = Some(self.cluster.nodes()).filter(|nodes| nodes.len() > 1)?;
        let leader = self.cluster.leader().filter(|_| random.bool());
        self.remove_node(&leader.or_else(|| random.choice(nodes))?, random).await;
        Some(())
    }

    pub(super) async fn replace_node(&self, node: &Arc<SimNode>, random: &mut Rng) -> Option<()> {
        self.wait(millis(random, 0..=2000)).await;
        self.cluster.retire(&node.machine);
        self.remove_node(node, random).await;
        self.add_node().await;
        Some(())
    }

    pub(super) async fn add_node(&self) {
        let node = self.cluster.new_node();
        self.faults.supervisor.revive(&SimMember::from(&node));
        self.faults.focus_on(&SimMember::from(&node));
        let member =
            AddMemberRequest { node_id: node.id, url: node.url(), peer: node.member().peer.as_str().to_owned() };
        let add = move |client: ringmaster_client::DirectoryClient| {
            let member = member.clone();
            async move { client.add_member(&member).await }
        };
        while !self.retry_until_ok(add.clone()).await.done {}
        self.check_is_voter(node.id);
        self.cluster.update_configurations();
    }

    /// The report that a node was added has to be true, because the operator may now stop another one.
    fn check_is_voter(&self, id: u64) {
        let nodes = self.cluster.nodes();
        let views: Vec<_> = nodes.iter().map(|node| node.inspect(|node| state(node.handle()).voters())).collect();
        // The leader may have crashed since it responded, and lost the unsynced part of its state.
        let is_settled =
            |voters: &Vec<std::collections::BTreeSet<u64>>| matches!(&voters[..], [voters] if voters.contains(&id));
        let is_current = nodes.iter().any(|node| node.applied_index() >= Some(crate::checks::committed_index()));
        // The response needs only the commit, which the leader may not have applied yet.
        let lag = self.cluster.leader().and_then(|leader| leader.inspect(|node| node.handle().status().lag));
        if is_current && lag.unwrap_or(0) == 0 && !views.iter().flatten().any(is_settled) {
            world::fail(
                "node reported as added too early",
                format_args!("node {id}; the applied voters are {views:?}"),
            );
        }
    }

    /// Stops the node as soon as the API reports that it was removed, or lets it stop by itself.
    async fn remove_node(&self, node: &Arc<SimNode>, random: &mut Rng) {
        note!("operator", "removes node {}", node.id);
        self.faults.supervisor.expect_failure(&SimMember::from(node), Some(REMOVED));
        let node_id = node.id;
        let remove = move |client: ringmaster_client::DirectoryClient| async move {
            client.remove_member(&RemoveMemberRequest { node_id, force: false }).await
        };
        while !self.retry_until_ok(remove).await.done {}
        if random.bool() {
            self.wait(millis(random, 0..=1500)).await;
        }
        self.faults.supervisor.has_failed_as_expected(&SimMember::from(node));
        self.cluster.retire(&node.machine);
        self.cluster.update_configurations();
    }

    pub(super) async fn transfer(&self, random: &mut Rng) -> Option<()> {
        let to = random.choice(self.cluster.nodes()).map(|node| node.id).filter(|_| random.bool());
        self.call(move |client| async move { client.transfer(to).await }).await.ok().map(drop)
    }

    /// Runs `cluster check` until every reachable node has a result. `None` if it takes too long.
    pub(super) async fn check_replicas(&self) -> Option<ReplicaCheckResponse> {
        self.call(|client| async move { client.start_replica_check().await }).await.ok()?;
        for _ in 0..10 {
            sleep(POLL).await;
            let check = self.call(|client| async move { client.replica_check().await }).await.ok()?;
            if check.done {
                return Some(check);
            }
        }
        None
    }
}
