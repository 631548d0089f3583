//! The properties that an imported version had in the store that it comes from.

use crate::record::declare::record;
use crate::{Version, WallTime};

record! {
    /// Only the bucket's owner, with the `manage` right, can state an origin. It never affects an object lock.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ImportOrigin as "origin of an imported version" {
        pub modified_at: WallTime = 1,
        /// The ETag that S3 shows, without quotes. Empty if it is computed as usual.
        pub etag: String = 2,
        /// This is the key's null version, whether versioning is enabled or suspended now.
        pub is_null: bool = 3,
        /// The condition of the write: the key's latest version, or `None` if the key must have no version at all.
        pub follows: Option<ImportPredecessor> = 4,
        /// A random number that all attempts at this write share. Only one of them takes effect.
        pub receipt: Option<u64> = 5,
    }
}

record! {
    /// A version, delete marker or folder object, as a listing identifies it.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ImportPredecessor as "predecessor of an imported version" {
        /// `None` for the null version.
        pub version: Option<Version> = 1,
        pub modified_at: WallTime = 2,
    }
}
