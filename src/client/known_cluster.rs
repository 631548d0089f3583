//! The identity and members of a cluster, as a client remembers them.

use serde::{Deserialize, Serialize};
use url::Url;

use ringmaster_types::PublicKey;

/// A cluster as a client last saw it. It contains no secret. The command line stores it with a login, so its JSON is a
/// persistent format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownCluster {
    pub(super) id: String,
    pub(super) key: PublicKey,
    pub(super) members: Vec<KnownMember>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownMember {
    pub(super) url: Url,
    /// The node has proven its membership at least once. Each client still requests a new proof.
    pub(super) verified: bool,
}

impl KnownCluster {
    /// The cluster id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The URLs that the directory nodes advertise.
    pub fn members(&self) -> impl Iterator<Item = &Url> {
        self.members.iter().map(|member| &member.url)
    }

    /// Whether a node at `url` has proven that it is a member.
    pub fn has_verified(&self, url: &Url) -> bool {
        self.members.iter().any(|member| member.verified && member.url == *url)
    }

    /// Whether both have the same id and key.
    pub fn is_same(&self, other: &Self) -> bool {
        self.id == other.id && self.key == other.key
    }
}
