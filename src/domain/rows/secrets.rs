//! What the cluster has of its secrets: none of them as it is.

pub use ringmaster_types::WrappedKey;

use crate::SecretId;
use crate::record::declare::record;

record! {
    /// The cluster secret is being changed.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Rotation as "change of the cluster secret" {
        /// The secret that is to be the only one; nothing before it was made.
        pub to: Option<SecretId> = 1,
    }
}

impl Rotation {
    /// Whether wrapping the `stored` data key by the secret `by` would undo this rotation. Once the new secret wraps the data
    /// key, the leader may drop the old secret from every file at any moment, so nothing else may wrap it again.
    pub fn forbids_wrapping(&self, stored: &WrappedKey, by: SecretId) -> bool {
        self.to == Some(stored.by) && by != stored.by
    }
}
