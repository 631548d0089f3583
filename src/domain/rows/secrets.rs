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
