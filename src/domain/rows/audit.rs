//! The rows of the audit log.

use crate::record::declare::record;
use crate::{AccessKey, ClusterTime, Sha256, UserId, WallTime};

record! {
    /// One audited change, keyed by its sequence number.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AuditRow as "audit" {
        pub at: ClusterTime = 1,
        pub wall: WallTime = 2,
        /// The acting user; 0 for an operator with the cluster secret.
        pub actor: UserId = 3,
        /// The stable name of the action.
        pub what: String = 4,
        /// The target of the action: a username, a path or an id.
        pub on: String = 5,
        pub detail: String = 6,
        /// The address that the request came from.
        pub from: String = 7,
        /// SHA-256 of the row before it; zeros for the first.
        pub before: Sha256 = 8,
        /// The access key that was used, if any.
        pub key: Option<AccessKey> = 9,
    }
}

record! {
    /// The range, size and latest hash of the audit log.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AuditState as "state of the audit" {
        /// The sequence numbers of the oldest retained row and of the next row.
        pub first: u64 = 1,
        pub next: u64 = 2,
        /// The total size of the retained rows.
        pub bytes: u64 = 3,
        /// SHA-256 of the newest row.
        pub head: Sha256 = 4,
    }
}

impl Default for AuditState {
    fn default() -> Self {
        Self { first: 1, next: 1, bytes: 0, head: Sha256([0; 32]) }
    }
}
