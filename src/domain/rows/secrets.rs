//! The rows about the cluster's secrets. No secret is stored in plain text.

pub use ringmaster_types::WrappedKey;

use crate::SecretId;
use crate::record::declare::record;

record! {
    /// A rotation of the cluster secret that is in progress.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct SecretRotation as "change of the cluster secret" {
        /// The new secret; `None` until it has been generated.
        pub to: Option<SecretId> = 1,
    }
}

impl SecretRotation {
    /// Whether wrapping the `stored` data key by the secret `by` would undo this rotation. Once the new secret wraps
    /// the data key, the leader may drop the old secret from every file at any moment, so nothing else may wrap it
    /// again.
    pub fn forbids_wrapping(&self, stored: &WrappedKey, by: SecretId) -> bool {
        self.to == Some(stored.by) && by != stored.by
    }
}
