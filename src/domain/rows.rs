//! The row types of the tables, each declared with its encoding. `tables` defines their keys.

mod accounts;
mod audit;
mod bucket_policy;
mod buckets;
mod clock_steps;
mod contents;
mod feeds;
mod folders;
mod groups;
mod idempotency;
mod leases;
mod lifecycle;
mod maintenance;
mod member_keys;
mod parts;
mod posix;
mod properties;
mod retention;
mod secrets;
mod servers;
mod slices;
mod uploads;
mod versions;

pub use accounts::*;
pub use audit::*;
pub use bucket_policy::*;
pub use buckets::*;
pub(crate) use clock_steps::ClockSteps;
pub use contents::*;
pub use feeds::*;
pub use folders::*;
pub use groups::*;
pub use idempotency::*;
pub use leases::*;
pub use lifecycle::*;
pub use maintenance::*;
pub use member_keys::*;
pub use parts::*;
pub use properties::*;
pub use retention::*;
pub use secrets::*;
pub use servers::*;
pub use slices::*;
pub use uploads::*;
pub use versions::*;

// These types are used in rows. They are defined in `attributes` and `terms`, which also use them and must not depend
// on this module.
pub use super::attributes::{Acl, AclGrant, AclGrantee, AclPermission, ObjectLockMode};
pub use super::terms::VersionId;

use super::record::declare::{choice, record, single};
use super::response::AccessLevel;
use super::{
    BlobId, ClusterId, ClusterTime, CommandResult, ContentId, Depth, Fence, FileId, FilePath, LockSeed, Permission,
    Replica, ServerId, Sha256, UserId, Version, WallTime,
};

/// The parent of a user's root directory: there is none.
pub const NO_PARENT: FileId = FileId(0);
/// The parent of permanently deleted subtrees that wait to be reaped. It has no entry, so no lookup by path or id can
/// reach them.
pub const REAP_PARENT: FileId = FileId(1);
/// The parent of entries in the trash. It has no entry either.
pub const TRASH_PARENT: FileId = FileId(u64::MAX);
/// The first id that an entry may get.
pub const FIRST_FILE_ID: u64 = 2;

record! {
    /// A file or a directory.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Entry as "entry" {
        pub file_id: FileId = 1,
        pub parent: FileId = 2,
        /// Empty for a root directory.
        pub name: String = 3,
        /// The owner of the tree. Moves stay inside one tree, so they never change this.
        pub owner: UserId = 4,
        pub created_at: WallTime = 5,
        /// For a directory: when it was created, or last stored as an S3 folder object. Changes to its children do not
        /// update this, because then all writers of one directory would write one row.
        pub modified_at: WallTime = 6,
        pub kind: EntryKind = choice,
        /// The totals of the entry's rows in `Properties`; `None` if it has none.
        pub properties: Option<PropertyTotals> = 18,
        /// The directory was created automatically as a parent, and is removed with its last child.
        pub implicit: bool = 19,
        /// An implicit directory that becomes an ordinary one when it is emptied. Until then S3 lists no object for it.
        pub stays: bool = 20 since super::Schema::SECOND,
        /// The metadata of an explicit directory as an S3 folder object, if it has any.
        pub folder: Option<Box<FolderMetadata>> = 21 since super::Schema::SECOND,
        /// Its name is in `DeletedNames`: a file whose current version is a delete marker, or a directory that holds
        /// only deleted entries.
        pub deleted: bool = 22 since super::Schema::SECOND,
        /// How often it has moved to `DeletedNames`. Each time ends the access keys and links that are bound to it.
        pub deletions: u64 = 23 since super::Schema::SECOND,
        /// The attributes that a client last set. [`Entry::posix()`] has the attributes in effect.
        pub posix: Option<Box<super::posix::PosixAttributes>> = 24 since super::Schema::SECOND,
        /// When it was last moved, renamed or restored from the trash. Lifecycle rules count its age, and that of
        /// everything below it, from no earlier than this.
        pub moved_at: Option<WallTime> = 65 since super::Schema::THIRD,
    }
}

choice! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum EntryKind as "kind of entry" {
        Directory(SubtreeSpan) = 7,
        File(Box<File>) = 8,
    }
}

record! {
    /// An upper bound on the depth and length of the paths below a directory, relative to it. It never shrinks. A move
    /// uses it to keep every path within `MAX_COMPONENTS` and `MAX_PATH_BYTES` without walking the subtree.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct SubtreeSpan as "span" {
        /// Components below the directory.
        pub components: u32 = 1,
        /// Bytes of these components, each with its slash.
        pub bytes: u32 = 2,
    }
}

record! {
    /// The numbers of a directory's children. An empty directory has no row.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) struct ChildCounts as "number of children" {
        /// All live children.
        pub(crate) all: u64 = 1,
        /// The children in `Names`: files, and directories that contain files.
        pub(crate) with_files: u64 = 2,
        /// Its names in `DeletedNames`, which `all` does not include.
        pub(crate) deleted: u64 = 3 since super::Schema::SECOND,
        /// The number of directories among `all`. `None` while `all` is 0, and if it is unknown: schema 1 did not count
        /// them, and counting starts only once a directory is empty.
        pub(crate) directories: Option<u64> = 4 since super::Schema::SECOND,
    }
}

impl ChildCounts {
    /// Whether any child is a directory without files.
    pub(crate) fn any_without_files(self) -> bool {
        self.all > self.with_files
    }
}

impl Entry {
    pub fn file(&self) -> Option<&File> {
        match &self.kind {
            EntryKind::File(file) => Some(file),
            EntryKind::Directory(_) => None,
        }
    }

    pub fn is_directory(&self) -> bool {
        matches!(self.kind, EntryKind::Directory(_))
    }

    /// Whether S3 shows this entry as the object `name/`.
    pub(crate) fn is_folder_object(&self) -> bool {
        self.is_directory() && !self.implicit
    }

    pub(crate) fn folder_attributes(&self) -> Option<&crate::attributes::VersionAttributes> {
        self.folder.as_ref()?.attributes.as_deref()
    }
}

record! {
    /// An account.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct User as "user" {
        pub user_id: UserId = 1,
        pub username: String = 2,
        /// An argon2id hash in PHC form.
        pub password_hash: String = 3,
        pub admin: bool = 4,
        pub root: FileId = 5,
        pub created_at: WallTime = 6,
        /// The account cannot be used: its sessions are invalid, and logins are refused.
        pub disabled: bool = 7,
        /// A code with which the user can set a password once.
        pub code: Option<OneTimeCode> = 8,
        /// The linked identity at an identity provider, with which the user can also log in.
        pub identity: Option<OidcIdentity> = 9,
        /// The admin role comes from the identity provider's claim, and ends with it.
        pub admin_by_issuer: bool = 10,
        /// Shares from unrelated users stay pending until this user accepts them.
        pub asks_first: bool = 11,
        /// For an account from an open signup: when it is removed if it is still unused. `None` once it has been found
        /// in use.
        pub unused_until: Option<ClusterTime> = 12,
    }
}

record! {
    /// A login session.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SessionRow as "session" {
        pub user: UserId = 1,
        pub expires_at: ClusterTime = 2,
        pub wall_expires_at: WallTime = 3,
        pub wall_created_at: WallTime = 10,
        /// The time of last use, accurate to an hour.
        pub seen_at: ClusterTime = 11,
        pub wall_seen_at: WallTime = 12,
        /// The client's address and user agent at login, for display to the user.
        pub from: String = 13,
        pub agent: String = 14,
    }
}

record! {
    /// A lock that is held.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Lock as "lock" {
        pub owner: UserId = 1,
        pub mac_hash: Sha256 = 2,
        pub fence: Fence = 3,
        pub ttl_ms: u64 = 4,
        pub expires_at: ClusterTime = 5,
        pub wall_expires_at: WallTime = 6,
        /// The owner of the tree that contains the entry.
        pub tree: UserId = 7,
        pub seed: LockSeed = 8,
        /// The depth of a directory lock; `None` for a file.
        pub depth: Option<Depth> = 9,
        /// The owner description that the holder supplied.
        pub note: String = 10,
        /// Other shared locks may cover the same entry, and the holder of any of them may write.
        pub shared: bool = 11 since super::Schema::SECOND,
        /// In the stored row only: the entry's further shared locks, whose own lists are empty. Read them with
        /// `tables::locks`.
        pub others: Vec<Lock> = 12 since super::Schema::SECOND,
    }
}

single! {
    /// The row of a locked directory, held in memory.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct DepthRow(pub(crate) Depth) as "depth of a lock"
}

record! {
    /// The cluster's identity, set by `Bootstrap`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ClusterInfo as "cluster" {
        pub cluster_id: ClusterId = 1,
        pub name: String = 2,
    }
}

record! {
    /// The source and progress of the restore, in a cluster that was created from a backup.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct RestoreProgress as "restore" {
        /// SHA-256 of the backup's index.
        pub backup: Sha256 = 1,
        /// The number of entries restored so far. The other counters do the same for their kinds of rows.
        pub entries: u64 = 2,
        pub users: u64 = 3,
        pub grants: u64 = 4,
        /// The restore has finished and the cluster is in service.
        pub done: bool = 5,
        pub contents: u64 = 6,
        /// Contents that no row references yet.
        pub unnamed: u64 = 7,
        pub versions: u64 = 8,
        pub trash: u64 = 9,
        /// Directories with their own retention settings.
        pub retentions: u64 = 20,
        pub properties: u64 = 21,
        /// Access keys.
        pub keys: u64 = 30,
        pub groups: u64 = 31,
        /// Documents and names of buckets, and the cluster's public access block.
        pub bucket_rows: u64 = 40 since super::Schema::SECOND,
        /// Documents and names that the restored buckets refer to and that have not arrived yet.
        pub missing_bucket_rows: u64 = 41 since super::Schema::SECOND,
        pub buckets: u64 = 42 since super::Schema::SECOND,
    }
}

impl RestoreProgress {
    /// The retention rules and all rows of buckets, which the restore protocol counts together.
    pub const fn settings(&self) -> u64 {
        self.retentions.saturating_add(self.buckets).saturating_add(self.bucket_rows)
    }
}

/// A permission on an entry, granted to a user or a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    pub user: UserId,
    pub file_id: FileId,
    pub permission: Permission,
    /// The grant has no effect until its user accepts it. Never set for a group.
    pub waits: bool,
}

single! {
    /// A row that is one number: a counter, an id, a time.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct NumberRow(pub(crate) u64) as "number"
}

record! {
    /// The row of a grant: user and file are its key.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct GrantRow as "grant" {
        pub(crate) permission: Permission = 1,
        pub(crate) waits: bool = 2,
    }
}

single! {
    /// The ring's order.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub(crate) struct RingOrder(pub(crate) Vec<ServerId>) as "ring"
}

single! {
    /// A job's position, as a key of another table.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) struct CursorRow(pub(crate) Vec<u8>) as "cursor"
}

record! {
    /// The value of a row whose key holds all the information.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct EmptyRow as "mark" {}
}
