//! The public keys that identify file servers.

use crate::record::declare::record;
use crate::{ClusterTime, PublicKey, TokenId};

record! {
    /// The key of a file server. Its table's key is the server's UUID.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MemberKey as "key of a file server" {
        pub key: PublicKey = 1,
        /// The unexpired join tokens that this server used. No other server may use them.
        pub used: Vec<UsedToken> = 2,
        /// The server has been removed. The row stays until all its tokens have expired.
        pub removed: bool = 3,
    }
}

record! {
    /// A join token that was used up.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct UsedToken as "used join token" {
        pub token: TokenId = 1,
        pub ends_at: ClusterTime = 2,
    }
}
