//! The cluster's data key in encrypted form. The state machine stores it, and the protocol crate decrypts it.
//!
//! It is part of the protocol's public API, so unlike other rows it cannot gain a field.

use crate::SecretId;
use crate::record::declare::record;

record! {
    /// The encrypted data key. Secrets that must survive a rotation of the cluster secret derive from it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct WrappedKey as "data key" {
        /// The cluster secret that decrypts the key.
        pub by: SecretId = 1,
        pub sealed: Vec<u8> = 2,
    }
}
