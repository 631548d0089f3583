//! Unfinished uploads, dead contents, and the pins of long reads.

use super::{ClusterTime, FileId, MultipartState, UserId, WallTime};
use crate::attributes::VersionAttributes;
use crate::record::declare::record;
use crate::terms::UploadPurpose;

record! {
    /// An unfinished upload, keyed by its user and the id of its content.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Upload as "upload" {
        /// At most 255 bytes.
        pub content_type: String = 1,
        /// The total size, if the client has declared it.
        pub length: Option<u64> = 2,
        /// The SHA-256 state over all extents, as `sha2` serializes it, so that any node can resume. Empty for a
        /// multipart upload.
        pub hash: Vec<u8> = 3,
        /// The remainder after the last extent, too short to form one: at most 63 bytes.
        pub tail: Vec<u8> = 4,
        /// The upload expires after this long without new data.
        pub idle_ms: u64 = 5,
        /// The start time. The upload expires at most a week later.
        pub since: ClusterTime = 6,
        pub expires_at: ClusterTime = 7,
        pub wall_expires_at: WallTime = 8,
        /// The attributes known so far.
        pub attributes: Option<Box<VersionAttributes>> = 9,
        pub purpose: UploadPurpose = choice,
        /// Present for a multipart upload.
        pub parts: Option<MultipartState> = 30,
        /// If a bound access key began the upload, the directory that the key is bound to.
        pub within: Option<FileId> = 40,
    }
}

record! {
    /// A content without references. Its key holds the time at which it may be reaped, that is, removed in the
    /// background.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) struct DeadContent as "dead content" {
        /// When the last reference was removed.
        pub(crate) since: ClusterTime = 1,
        /// The data before this offset has been reaped.
        pub(crate) from: u64 = 2,
    }
}

record! {
    /// Keeps a content from being reaped during a read that outlasts the garbage linger period.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ContentPin as "pin" {
        pub user: UserId = 1,
        pub expires_at: ClusterTime = 2,
    }
}
