//! The status of the directory nodes, as this node sees it.

use crate::error::{ApiError, ApiResult};
use crate::node::DirectoryNode;
use crate::service::caller::Caller;
use ringmaster_consensus::{ConsensusStatus, MemberStatus};
use ringmaster_domain::{WallTime, query};
use ringmaster_protocol::api::{self, ClusterResponse, NodeInfo, NodeRole, NodeSpaceLevel};
use ringmaster_protocol::problem::Code;

impl Caller {
    /// The cluster's status from the local state, so that it is available without a leader.
    ///
    /// # Errors
    /// When the credentials are invalid in this node's state.
    pub async fn cluster(&self) -> ApiResult<ClusterResponse> {
        self.authenticate_locally().await?;
        let (node, status) = (self.node(), self.node().handle().status());
        let is_rotating = node.handle().read_local(|store| Ok(query::rotation(store)?.is_some())).await?;
        let change = Some(node.secret_change(is_rotating));
        Ok(ClusterResponse {
            cluster_id: status.cluster_id.map(|id| id.to_string()).unwrap_or_default(),
            name: status.cluster_name.clone(),
            node_id: status.node_id.0,
            leader_id: status.leader.map(|id| id.0),
            term: status.term,
            schema: status.schema.0,
            directory_full: status.full,
            nodes: status.members.iter().map(|member| node_info(node, &status, member)).collect(),
            secret_change: change.filter(|change| is_rotating || change.keys.len() > 1),
        })
    }
}

fn node_info(node: &DirectoryNode, status: &ConsensusStatus, member: &MemberStatus) -> NodeInfo {
    NodeInfo {
        node_id: member.id.0,
        role: role(status, member),
        url: member.url.clone(),
        peer: member.peer.clone(),
        reachable: member.reachable,
        last_seen: member.silent.filter(|_| !member.reachable).map(|silent| {
            let ms = u64::try_from(silent.as_millis()).unwrap_or(u64::MAX);
            api::format_time(WallTime(node.clock.agreed_ms().saturating_sub(ms)))
        }),
        last_log_index: member.last_log_index,
        applied_index: member.applied_index,
        lag: member.lag,
        snapshot_index: member.snapshot_index,
        disk_free: member.disk_free,
        room: match member.room {
            ringmaster_consensus::FreeSpaceLevel::Ample => NodeSpaceLevel::Ample,
            ringmaster_consensus::FreeSpaceLevel::Low => NodeSpaceLevel::Low,
            ringmaster_consensus::FreeSpaceLevel::Full => NodeSpaceLevel::Full,
        },
        sync_ms: member.sync.map(|sync| u64::try_from(sync.as_millis()).unwrap_or(u64::MAX)),
        clock_off_ms: node.clocks.skew(member.id, status.node_id, node.clock.ahead_ms()),
        version: member.version.clone(),
        trouble: member.trouble.clone().or_else(|| status.slow_disks.clone().filter(|_| member.id == status.node_id)),
    }
}

fn role(status: &ConsensusStatus, member: &MemberStatus) -> NodeRole {
    if status.leader == Some(member.id) {
        NodeRole::Leader
    } else if member.voter {
        NodeRole::Follower
    } else {
        NodeRole::Learner
    }
}

impl DirectoryNode {
    /// Checks that this node can serve: it has a leader and the data key, has caught up since its start, and its disk
    /// accepts writes.
    ///
    /// # Errors
    /// When the node is not ready, with the reason.
    pub fn is_ready(&self) -> ApiResult<()> {
        if self.is_stopping() {
            return Err(ApiError::new(Code::NoLeader, "the node is stopping: use another node"));
        }
        let status = self.handle().status();
        if status.leader.is_some() && status.lag > 0 && !status.ready {
            return Err(ApiError::new(
                Code::NoLeader,
                format!(
                    "the node is not ready, because it is {} log entries behind: use another node until it has caught \
                     up",
                    status.lag
                ),
            ));
        }
        if !status.ready || status.leader.is_none() {
            let reason = status.waiting_for.unwrap_or_else(|| "a leader".to_owned());
            return Err(ApiError::new(
                Code::NoLeader,
                format!("the node is not ready, because it is waiting for {reason}: try again in a second"),
            ));
        }
        self.secrets.require_data_key()
    }
}
