//! Idempotency records.

use super::*;
use crate::attributes::Attributes;

record! {
    /// The stored result of an operation, from which retries get their response.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Done as "operation" {
        pub fingerprint: Sha256 = 1,
        pub expires_at: ClusterTime = 3,
        pub kept: Kept = choice,
    }
}

choice! {
    /// The part of a result that is needed to respond to a retry. See the `idempotency` module.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum Kept as "remembered outcome" {
        Whole(CommandResult) = 4,
        /// The fields of the resulting entry that cannot be derived from the request.
        Entry(Box<KeptEntry>) = 5,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct KeptEntry as "remembered entry" {
        pub file_id: FileId = 1,
        pub access: Access = 2,
        pub created_at: WallTime = 3,
        /// `None` if it equals `created_at`.
        pub modified_at: Option<WallTime> = 4,
        /// The entry's location, if the request contains no path.
        pub place: Option<KeptPlace> = 5,
        /// `None` for a directory.
        pub content: Option<KeptContent> = 6,
        /// The user's own lock on the entry.
        pub lock: Option<KeptLock> = 7,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct KeptPlace as "remembered place" {
        pub owner: UserId = 1,
        pub path: FilePath = 2,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct KeptContent as "remembered content" {
        pub version: Version = 1,
        pub content_id: ContentId = 2,
        /// The servers of the replicas, in the extent's order.
        pub servers: Vec<ServerId> = 3,
        /// The servers whose replicas were not valid.
        pub uncounted: Vec<ServerId> = 4,
        /// Present if the request does not describe the content.
        pub told: Option<ToldContent> = 5,
        /// The number of extents; `None` means 1.
        pub extents: Option<u64> = 6,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ToldContent as "told content" {
        pub size: u64 = 1,
        pub sha256: Option<Sha256> = 2,
        pub content_type: String = 3,
        pub attributes: Option<Box<Attributes>> = 4,
    }
}

record! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct KeptLock as "remembered lock" {
        pub fence: Fence = 1,
        pub expires_at: WallTime = 2,
    }
}
