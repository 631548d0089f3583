//! Proves to a client that this node belongs to its cluster. [`ringmaster_protocol::node_proof`] describes the
//! exchange.

use url::Url;

use crate::node::DirectoryNode;
use ringmaster_domain::PublicKey;
use ringmaster_protocol::node_proof::{MAX_CHALLENGE_BYTES, NodeProofStatement};
use ringmaster_protocol::signature::SigningKey;

/// The public key that verifies the proofs of all nodes. `None` until this node has the cluster's data key.
pub fn cluster_key(node: &DirectoryNode) -> Option<PublicKey> {
    signing_key(node).map(|key| key.public())
}

/// This node's signature of `challenge` and its own URL. `None` if the challenge is too long or the node is not a
/// member yet.
pub fn node_proof(node: &DirectoryNode, challenge: &str) -> Option<String> {
    if challenge.len() > MAX_CHALLENGE_BYTES {
        return None;
    }
    let cluster_id = node.handle().status().cluster_id?.to_string();
    let origin = Url::parse(&node.url()?).ok()?.origin().ascii_serialization();
    Some(NodeProofStatement { cluster_id: &cluster_id, origin: &origin, challenge }.sign(&signing_key(node)?))
}

/// The key that signs the proofs. It is derived from the cluster's data key, so it stays valid as long as user sessions
/// do: `key-rotate` keeps it, and `key-rotate --stolen` replaces it.
fn signing_key(node: &DirectoryNode) -> Option<SigningKey> {
    node.secrets.require_data_key().ok()?;
    Some(SigningKey::from_seed(&node.data_key().derive("node proof")))
}
