//! Idempotency records.

use super::*;
use crate::attributes::VersionAttributes;

record! {
    /// The stored result of an operation, from which retries get their response.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct IdempotencyRecord as "operation" {
        pub fingerprint: Sha256 = 1,
        pub expires_at: ClusterTime = 3,
        pub kept: StoredResult = choice,
    }
}

choice! {
    /// The part of a result that is needed to respond to a retry. See the `idempotency` module.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum StoredResult as "remembered outcome" {
        Whole(CommandResult) = 4,
        /// The fields of the resulting entry that cannot be derived from the request.
        Entry(Box<StoredResultEntry>) = 5,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct StoredResultEntry as "remembered entry" {
        pub file_id: FileId = 1,
        pub access: AccessLevel = 2,
        pub created_at: WallTime = 3,
        /// `None` if it equals `created_at`.
        pub modified_at: Option<WallTime> = 4,
        /// The entry's location, if the request contains no path.
        pub place: Option<StoredResultLocation> = 5,
        /// `None` for a directory.
        pub content: Option<StoredResultContent> = 6,
        /// The user's own lock on the entry.
        pub lock: Option<StoredResultLock> = 7,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct StoredResultLocation as "remembered place" {
        pub owner: UserId = 1,
        pub path: FilePath = 2,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct StoredResultContent as "remembered content" {
        pub version: Version = 1,
        pub content_id: ContentId = 2,
        /// The servers of the replicas, in the extent's order.
        pub servers: Vec<ServerId> = 3,
        /// The servers whose replicas were not valid.
        pub uncounted: Vec<ServerId> = 4,
        /// Present if the request does not describe the content.
        pub told: Option<StoredContentDetails> = 5,
        /// The number of extents; `None` means 1.
        pub extents: Option<u64> = 6,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct StoredContentDetails as "told content" {
        pub size: u64 = 1,
        pub sha256: Option<Sha256> = 2,
        pub content_type: String = 3,
        pub attributes: Option<Box<VersionAttributes>> = 4,
    }
}

record! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct StoredResultLock as "remembered lock" {
        pub fence: Fence = 1,
        pub expires_at: WallTime = 2,
    }
}
