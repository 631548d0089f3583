//! Gives a node's peer URL, at which it accepts calls from cluster members, to an operator who knows only its HTTP URL.

use crate::node::SharedNode;
use ringmaster_protocol::member_url;

/// This node's peer URL, if `proof` was made with the cluster secret. Other clients do not learn internal addresses.
pub fn member_url(node: &SharedNode, proof: &str) -> Option<String> {
    if !node.secrets.current().ring.keys().iter().any(|secret| member_url::is_proof(secret, proof)) {
        return None;
    }
    node.handle().status().members.into_iter().find(|member| member.id == node.node_id).map(|member| member.peer)
}
