//! Adds directory nodes that hold the cluster secret. The secret already grants full control, so no admin approval is
//! needed.

use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use crate::service::admin::add_node;
use ringmaster_consensus::MembershipChange;
use ringmaster_domain::Schema;
use ringmaster_protocol::admin::{AddMemberRequest, MemberProgress, MembersResponse};

/// The current members, and an unused node id.
///
/// # Errors
/// When the cluster has not formed yet.
pub fn members(node: &SharedNode) -> ApiResult<MembersResponse> {
    let status = node.handle().status();
    if status.cluster_id.is_none() {
        return Err(ApiError::no_leader());
    }
    let members = status.members.into_iter();
    let members = members.map(|member| AddMemberRequest { node_id: member.id.0, url: member.url, peer: member.peer });
    Ok(MembersResponse { free_id: node.handle().free_id().map_err(ApiError::internal)?.0, members: members.collect() })
}

/// Adds a directory node, or reports the progress of that. The second node of a cluster stays a learner.
///
/// # Errors
/// The same as when an admin adds the node.
pub async fn admit_node(node: &SharedNode, request: AddMemberRequest) -> ApiResult<MemberProgress> {
    // At schema 1 the leader may run a release that does not know `Join`.
    let change: fn(u64, String, String) -> MembershipChange = if node.handle().schema() < Schema::SECOND {
        |node, url, peer| MembershipChange::Add { node, url, peer }
    } else {
        |node, url, peer| MembershipChange::Join { node, url, peer }
    };
    add_node(node, request.node_id, &request.url, &request.peer, change).await
}
