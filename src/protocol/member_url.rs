//! How a command that has the cluster secret finds a node's peer URL from its HTTP URL: two headers of `GET /healthz`.
//!
//! The proof gives access to nothing else, so it may travel without TLS. The peer URL needs no protection either,
//! because both ends of a connection to it authenticate each other.

use super::secret::ClusterSecret;

/// The request header with the [`proof`].
pub const PROOF: &str = "ringmaster-operator";
/// The response header with the node's peer URL.
pub const MEMBER_URL: &str = "ringmaster-member-url";

const LABEL: &str = "member url";

/// Shows that the client has the cluster secret.
pub fn proof(secret: &ClusterSecret) -> String {
    hex::encode(secret.mac(LABEL, &[]))
}

/// Compares in constant time.
pub fn is_proof(secret: &ClusterSecret, proof: &str) -> bool {
    hex::decode(proof).is_ok_and(|mac| secret.verify(LABEL, &[], &mac))
}
