//! The results of `apply` and of queries. A rejection is a normal, replicated result; a storage fault (`store::Fault`)
//! is not.

use super::attributes::VersionAttributes;
use super::posix::{Inode, PosixAttributes};
use super::record::Record;
use super::record::declare::{choice, numbered, record};
use super::terms::VersionId;
use super::{
    AccessKey, BlobId, ClusterTime, ContentId, CopyId, Depth, Epoch, Fault, Fence, FileId, FilePath, LockSeed,
    Permission, ServerId, Sha256, UserId, Version, WallTime,
};

/// The result of applying a proposal.
pub type CommandResult = Result<Outcome, Rejection>;

/// Encodes a result, which the leader sends to the follower that forwarded the proposal.
pub fn encode_result(result: &CommandResult) -> Vec<u8> {
    result.to_bytes()
}

/// # Errors
/// When the bytes are not an encoded result.
pub fn decode_result(bytes: &[u8]) -> Result<CommandResult, Fault> {
    CommandResult::from_bytes(bytes)
}

choice! {
    /// The result of a successful command.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum Outcome as "outcome" {
        Done = 2,
        User {
            user_id: UserId = 1,
            username: String = 2,
            admin: bool = 3,
        } = 3,
        Session {
            expires_at: WallTime = 1,
        } = 4,
        Stat(Box<Stat>) = 5,
        /// A share was granted to the user or group `username`.
        Granted {
            file_id: FileId = 1,
            username: String = 2,
            permission: Permission = 3,
            group: bool = 4,
        } = 6,
        Locked {
            file_id: FileId = 1,
            fence: Fence = 2,
            expires_at: WallTime = 3,
        } = 7,
        Server {
            server_id: ServerId = 1,
            epoch: Epoch = 2,
        } = 8,
        /// The number of rows processed, and whether more are due.
        Progress {
            rows: u32 = 1,
            more: bool = 2,
        } = 9,
        /// The positions of the changes in a `Rehome` that were not applied.
        Rehomed {
            refused: Vec<u32> = 1,
        } = 10,
        /// The progress of an upload: `offset` is the next byte to be sent.
        Upload {
            upload_id: ContentId = 1,
            offset: u64 = 2,
            expires_at: WallTime = 3,
        } = 11,
        Key {
            access_key: AccessKey = 1,
            expires_at: Option<WallTime> = 2,
        } = 20,
        /// The version that a command created, changed or deleted, and whether it is a delete marker. No id in a bucket
        /// without versioning.
        Version {
            id: Option<VersionId> = 1,
            marker: bool = 2,
        } = 30,
        /// The entry that a command acted on, and the directories whose times it changed.
        Inode {
            inode: Box<Inode> = 1,
            parents: Vec<Inode> = 2,
        } = 31,
        /// The id and size of a draft (a private copy of a file's content), or the id of a mount's lease with size 0.
        Handle {
            id: u64 = 1,
            size: u64 = 2,
        } = 32,
    }
}

record! {
    /// The reason why a command or query was refused.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Rejection as "rejection" {
        pub kind: RejectionKind = 1,
        /// One sentence for the user that says what to do next. Never a secret.
        pub detail: String = 2,
    }
}

numbered! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum RejectionKind as "rejection" {
        InvalidRequest = 1,
        InvalidPath = 2,
        /// Never stored in an idempotency record, because a disabled account may be enabled again.
        Unauthenticated = 3,
        Forbidden = 4,
        NotFound = 5,
        AlreadyExists = 6,
        NotEmpty = 7,
        VersionConflict = 8,
        IdempotencyKeyReused = 9,
        Locked = 10,
        TooManyRequests = 11,
        NoFileServer = 12,
        StorageFull = 13,
        /// A receipt refers to a copy that is not valid. The node renews the receipt or makes a new copy, and proposes
        /// again. Never stored in an idempotency record, and never shown to a user.
        StaleReceipt = 14,
        /// A conditional change, such as one by a leader's job, found a different state. Never stored, never shown.
        StaleState = 15,
        /// The idempotency key has expired together with its record, so an earlier attempt may have taken effect. Never
        /// stored.
        OutcomeUnknown = 16,
        /// The cluster is being restored from a backup. Never stored: the same request can succeed afterwards.
        Restoring = 20,
        /// The quota of the tree's owner is exhausted. Never stored: space may be freed.
        QuotaExceeded = 22,
        /// A conflicting operation is in progress and must finish first.
        ChangeUnderWay = 30,
        /// The index is inconsistent, for example a row refers to a missing row. Never stored: the request is not at
        /// fault.
        Astray = 21,
        /// A patch would make a file larger than the limit.
        TooLarge = 31,
    }
}

impl RejectionKind {
    /// Whether the rejection is stored in the operation's idempotency record.
    pub const fn is_final(self) -> bool {
        !matches!(
            self,
            Self::Unauthenticated
                | Self::StaleReceipt
                | Self::StaleState
                | Self::OutcomeUnknown
                | Self::NoFileServer
                | Self::StorageFull
                | Self::Restoring
                | Self::QuotaExceeded
                | Self::Astray
        )
    }
}

numbered! {
    /// A user's access level on an entry.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum AccessLevel as "access" {
        Read = 1,
        Write = 2,
        Owner = 3,
    }
}

record! {
    /// An entry as its user sees it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Stat as "stat" {
        pub file_id: FileId = 1,
        pub path: FilePath = 2,
        pub owner: String = 3,
        pub owner_id: UserId = 4,
        pub access: AccessLevel = 5,
        pub created_at: WallTime = 6,
        pub modified_at: WallTime = 7,
        /// `None` for a directory.
        pub content: Option<ContentStat> = 8,
        pub lock: Option<LockStat> = 9,
        /// The directory was created implicitly, and is removed with its last child.
        pub implicit: bool = 10,
        /// The attributes in effect, if a client has ever set any.
        pub posix: Option<Box<PosixAttributes>> = 11 since crate::Schema::SECOND,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ContentStat as "content" {
        pub version: Version = 1,
        pub size: u64 = 2,
        /// `None` if the digest is unknown, as after a multipart upload.
        pub sha256: Option<Sha256> = 3,
        pub content_type: String = 4,
        pub content_id: ContentId = 5,
        /// The number of extents.
        pub extents: u64 = 6,
        /// The blob of the first extent; 0 in the response to a retry.
        pub blob_id: BlobId = 7,
        /// The replicas of the first extent, in order. The first valid one is the primary.
        pub replicas: Vec<ReplicaStat> = 8,
        pub attributes: Option<Box<VersionAttributes>> = 9,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ReplicaStat as "replica" {
        pub server_id: ServerId = 1,
        /// The epoch and the copy id are 0 in the response to a retry.
        pub epoch: Epoch = 2,
        pub copy_id: CopyId = 3,
        pub counts: bool = 4,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LockStat as "lock" {
        pub owner: String = 1,
        pub fence: Fence = 2,
        pub expires_at: WallTime = 3,
        /// The authoritative expiry time; 0 in the response to a retry.
        pub deadline: ClusterTime = 4,
        /// 0 in the response to a retry.
        pub seed: LockSeed = 5,
        /// The depth of a directory lock; `None` for a file.
        pub depth: Option<Depth> = 6,
        /// The owner description that the holder supplied; empty in the response to a retry.
        pub note: String = 7,
        /// The holder.
        pub owner_id: UserId = 8,
        /// The entry may have further shared locks.
        pub shared: bool = 9 since crate::Schema::SECOND,
    }
}
