//! How a client verifies that a URL belongs to a directory node of its cluster, before it sends a token there.
//!
//! A node that the client trusts reports the cluster's public key with `GET /cluster`. The client then sends a random
//! challenge to `GET /healthz` at the other URL. The node there signs the challenge together with the cluster id and
//! its own advertised URL, so a host cannot pass by relaying the challenge to a node that has another URL.

use super::signature::{self, SigningKey};
use ringmaster_types::PublicKey;

/// Response header of `GET /cluster`: the public key that verifies proofs, in hexadecimal.
pub const CLUSTER_KEY: &str = "ringmaster-cluster-key";
/// Response header of `GET /cluster`: the node's `http.public_url`, if it is set.
pub const PUBLIC_URL: &str = "ringmaster-public-url";
/// Request header of `GET /healthz`: a random text of at most [`MAX_CHALLENGE_BYTES`].
pub const CHALLENGE: &str = "ringmaster-challenge";
/// Response header of `GET /healthz`: the signature, in hexadecimal.
pub const NODE_PROOF: &str = "ringmaster-node-proof";
/// Enough for 256 random bits in hexadecimal.
pub const MAX_CHALLENGE_BYTES: usize = 64;

/// The statement that a node signs. None of the parts can contain a line break.
#[derive(Clone, Copy, Debug)]
pub struct NodeProofStatement<'a> {
    pub cluster_id: &'a str,
    /// The node's URL as an origin (RFC 6454), such as `https://node1.example.com:7400`.
    pub origin: &'a str,
    pub challenge: &'a str,
}

impl NodeProofStatement<'_> {
    /// The value of [`NODE_PROOF`].
    pub fn sign(&self, key: &SigningKey) -> String {
        hex::encode(key.sign(self.message().as_bytes()))
    }

    /// Whether `proof` is this statement's signature by the owner of `key`.
    pub fn is_proven_by(&self, key: PublicKey, proof: &str) -> bool {
        hex::decode(proof).is_ok_and(|proof| signature::verify(key, self.message().as_bytes(), &proof))
    }

    fn message(&self) -> String {
        format!("ringmaster node proof\n{}\n{}\n{}", self.cluster_id, self.origin, self.challenge)
    }
}

/// Parses the value of [`CLUSTER_KEY`].
pub fn parse_key(text: &str) -> Option<PublicKey> {
    let mut key = [0; 32];
    hex::decode_to_slice(text, &mut key).ok().map(|()| PublicKey(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_is_valid_for_one_key_cluster_url_and_challenge() {
        let key = SigningKey::from_seed(&[1; 32]);
        let public = parse_key(&key.public().to_string()).expect("a key");
        let statement = NodeProofStatement { cluster_id: "a", origin: "http://one:7400", challenge: "x" };
        let proof = statement.sign(&key);
        assert!(statement.is_proven_by(public, &proof));
        assert!(!statement.is_proven_by(SigningKey::from_seed(&[2; 32]).public(), &proof));
        assert!(!statement.is_proven_by(public, "") && !statement.is_proven_by(public, "not hexadecimal"));
        for other in [
            NodeProofStatement { cluster_id: "b", ..statement },
            NodeProofStatement { origin: "http://two:7400", ..statement },
            NodeProofStatement { challenge: "y", ..statement },
        ] {
            assert!(!other.is_proven_by(public, &proof), "{other:?}");
        }
    }
}
