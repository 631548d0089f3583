//! The actions that an S3 request performs on a bucket. The permit accompanies every read and proposal of the request,
//! so that it is authorised on the same state that it reads or changes.

use super::iam::{Action, ConditionContext};
use super::record::declare::record;
use super::rows::VersionId;
use super::{FileId, UserId};

record! {
    /// A permit grants nothing by itself: each use checks it against the bucket's current settings.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Permit as "permit" {
        pub bucket: FileId = 1,
        pub owner: UserId = 2,
        /// The object's key. `None` for a request about the bucket.
        pub key: Option<String> = 3,
        pub version: Option<VersionId> = 4,
        /// All must be allowed. The first is the request's own action; the others come from its headers.
        pub actions: Vec<Action> = 5,
        /// The values for a policy's conditions. The owner's requests omit them if the bucket has no policy, which
        /// keeps their log entries small.
        pub context: Option<ConditionContext> = 6,
        /// The request runs as the owner, confined to the bucket, because the requester's own rights do not cover it.
        pub is_delegated: bool = 7,
    }
}
