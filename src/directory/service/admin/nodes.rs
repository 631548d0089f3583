//! Changes of directory membership and leadership. The leader carries a change out even after the request has ended;
//! repeating the request reports its progress.

use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use crate::service::caller::Caller;
use ringmaster_config::{BaseUrl, MemberUrl};
use ringmaster_consensus::{MembershipChange, MembershipError, MembershipProgress, MembershipStage};
use ringmaster_domain::Schema;
use ringmaster_domain::command::CheckState;
use ringmaster_protocol::admin::{MemberProgress, MemberStage, NodeCheck, ReplicaCheckResponse};
use ringmaster_protocol::problem::Code;

impl Caller {
    /// Adds a directory node. `url` is its client URL, and `peer` the URL for other nodes.
    ///
    /// # Errors
    /// When the caller is not an admin, or the change is not possible now.
    pub async fn add_node(&self, node: u64, url: &str, peer: &str) -> ApiResult<MemberProgress> {
        self.admin().await?;
        add_node(self.node(), node, url, peer, |node, url, peer| MembershipChange::Add { node, url, peer }).await
    }

    /// Changes the addresses of a directory node.
    ///
    /// # Errors
    /// As for [`Self::add_node`].
    pub async fn set_node_address(&self, node: u64, url: &str, peer: &str) -> ApiResult<MemberProgress> {
        self.admin().await?;
        let (url, peer) = addresses(url, peer)?;
        self.change_nodes(MembershipChange::SetAddress { node, url, peer }).await
    }

    /// Removes a directory node permanently. `force` is required if no quorum would remain without it.
    ///
    /// # Errors
    /// As for [`Self::add_node`].
    pub async fn remove_node(&self, node: u64, force: bool) -> ApiResult<MemberProgress> {
        self.admin().await?;
        self.change_nodes(MembershipChange::Remove { node, force }).await
    }

    /// Transfers leadership to `to`, or by default to the most up-to-date node.
    ///
    /// # Errors
    /// As for [`Self::add_node`].
    pub async fn transfer_leadership(&self, to: Option<u64>) -> ApiResult<MemberProgress> {
        self.admin().await?;
        self.change_nodes(MembershipChange::Transfer { to }).await
    }

    /// Starts a full comparison of the directory nodes' replicas of the index, which replaces any comparison in
    /// progress.
    ///
    /// # Errors
    /// When the caller is not an admin, or the cluster is still at schema 1.
    pub async fn start_replica_check(&self) -> ApiResult<ReplicaCheckResponse> {
        self.admin().await?;
        let handle = self.node().handle();
        if handle.schema() < Schema::SECOND {
            return Err(ApiError::invalid(
                "the cluster cannot check its replicas yet: upgrade every directory node first",
            ));
        }
        self.change(|_| CheckState {}.into()).await?;
        self.replica_check().await
    }

    /// The results of the most recent full check.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub async fn replica_check(&self) -> ApiResult<ReplicaCheckResponse> {
        // A linearizable read, so this node has applied every check that was started before.
        self.admin().await?;
        let check = self.node().handle().replica_check();
        let nodes = check.members.into_iter().map(|member| {
            let mut node = NodeCheck::default();
            (node.node_id, node.reachable, node.damaged) = (member.id.0, member.reachable, member.damaged);
            (node.digest, node.rows) = (member.digest, member.rows);
            node
        });
        Ok(ReplicaCheckResponse::new(check.index, nodes.collect()))
    }

    async fn change_nodes(&self, change: MembershipChange) -> ApiResult<MemberProgress> {
        Ok(to_member_progress(&self.node().handle().change(change).await?))
    }
}

/// Adds a directory node by the membership change that `change` makes. The caller has checked the right to do so.
///
/// # Errors
/// When the change is invalid or not possible now.
pub(crate) async fn add_node(
    local: &SharedNode,
    node: u64,
    url: &str,
    peer: &str,
    change: fn(u64, String, String) -> MembershipChange,
) -> ApiResult<MemberProgress> {
    let (url, peer) = addresses(url, peer)?;
    if node == 0 {
        return Err(ApiError::invalid("0 is not a valid node id: ids start at 1"));
    }
    Ok(to_member_progress(&local.handle().change(change(node, url, peer)).await?))
}

fn addresses(url: &str, peer: &str) -> ApiResult<(String, String)> {
    let url = url.parse::<BaseUrl>().map_err(ApiError::invalid)?;
    let peer = peer.parse::<MemberUrl>().map_err(ApiError::invalid)?;
    Ok((url.as_str().to_owned(), peer.as_str().to_owned()))
}

fn to_member_progress(progress: &MembershipProgress) -> MemberProgress {
    MemberProgress {
        node_id: progress.node,
        stage: match progress.stage {
            MembershipStage::Greeting => MemberStage::Greeting,
            // The public enum cannot gain variants, so a node that has finished joining as a learner is reported as
            // `catching_up` with `done` set.
            MembershipStage::CatchingUp | MembershipStage::Learner => MemberStage::CatchingUp,
            MembershipStage::Promoting => MemberStage::Promoting,
            MembershipStage::Voter => MemberStage::Voter,
            MembershipStage::Removing => MemberStage::Removing,
            MembershipStage::Removed => MemberStage::Removed,
            MembershipStage::Moving => MemberStage::Moving,
            MembershipStage::Moved => MemberStage::Moved,
            MembershipStage::HandingOver => MemberStage::HandingOver,
            MembershipStage::Leads => MemberStage::Leads,
            MembershipStage::Rising | MembershipStage::Risen => MemberStage::Rising,
        },
        done: progress.is_done(),
        lag: progress.lag,
        snapshot_sent: progress.snapshot.map(|(sent, _)| sent),
        snapshot_bytes: progress.snapshot.map(|(_, all)| all),
    }
}

impl From<MembershipError> for ApiError {
    fn from(error: MembershipError) -> Self {
        match error {
            MembershipError::Refused(text) => Self::invalid(text),
            MembershipError::Busy(text) => Self::new(Code::ChangeUnderWay, text),
            MembershipError::Unknown(cause) => Self::new(
                Code::OutcomeUnknown,
                "the change may or may not have been made: repeat the request, or check `ringmaster cluster status`",
            )
            .because(cause),
            MembershipError::NoLeader(cause) | MembershipError::Stopped(cause) => Self::no_leader().because(cause),
        }
    }
}
