//! The rows of the tables, each declared with its bytes. `tables` has their keys.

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

// Rows hold these values, but the attributes and terms that also hold them must not depend on rows.
pub use super::attributes::{Acl, AclGrant, AclGrantee, AclPermission, ObjectLockMode};
pub use super::terms::VersionId;

use super::record::declare::{choice, record, single};
use super::response::Access;
use super::{
    BlobId, ClusterId, ClusterTime, CommandResult, ContentId, Depth, Fence, FileId, FilePath, LockSeed, Permission,
    Replica, ServerId, Sha256, UserId, Version, WallTime,
};

/// The parent of a user's root directory: there is none.
pub const NO_PARENT: FileId = FileId(0);
/// The parent of what was removed as a whole and waits to be reaped. It has no entry of its own, so nothing that
/// starts from a root or asks for an entry can arrive there.
pub const DOOMED: FileId = FileId(1);
/// The parent of what its owner deleted and may have back. It has no entry of its own either.
pub const BIN: FileId = FileId(u64::MAX);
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
        /// Whose tree it is in. Moves stay inside one tree, so this never changes.
        pub owner: UserId = 4,
        pub created_at: WallTime = 5,
        /// For a directory: when it was created, or last stored as an S3 folder object. Changes to its children do not update
        /// this, because then all writers of one directory would write one row.
        pub modified_at: WallTime = 6,
        pub kind: EntryKind = choice,
        /// What there is of it in `Properties`; nothing for none.
        pub properties: Option<PropertySum> = 18,
        /// Of a directory that nobody has asked for: it was made because something came below it, and goes with the last of
        /// that.
        pub implicit: bool = 19,
        /// An implicit directory that becomes an ordinary one when it is emptied. Until then S3 lists no object for it.
        pub stays: bool = 20 since super::Schema::SECOND,
        /// The metadata of an explicit directory as an S3 folder object, if it has any.
        pub folder: Option<Box<FolderMetadata>> = 21 since super::Schema::SECOND,
        /// Its name is in `DeletedNames`: a file whose current version is a delete marker, or a directory that holds only
        /// deleted entries.
        pub deleted: bool = 22 since super::Schema::SECOND,
        /// How often it has moved to `DeletedNames`. Each time ends the access keys and links that are bound to it.
        pub deletions: u64 = 23 since super::Schema::SECOND,
        /// As a client last set them. [`Entry::posix()`] has the attributes in effect.
        pub posix: Option<Box<super::posix::Posix>> = 24 since super::Schema::SECOND,
        /// When it was last moved, renamed or restored from the trash. Lifecycle rules count its age, and that of everything
        /// below it, from no earlier than this.
        pub moved_at: Option<WallTime> = 65 since super::Schema::THIRD,
    }
}

choice! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum EntryKind as "kind of entry" {
        Directory(Span) = 7,
        File(Box<File>) = 8,
    }
}

record! {
    /// How far the deepest path below a directory may reach, seen from the directory. It never shrinks, so it is an upper
    /// bound: a move needs it to keep every path below the moved directory within `MAX_COMPONENTS` and `MAX_PATH_BYTES`
    /// without walking what may be a million entries.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Span as "span" {
        /// Components below the directory.
        pub components: u32 = 1,
        /// Bytes of these components, each with its slash.
        pub bytes: u32 = 2,
    }
}

record! {
    /// How much a directory holds. An empty one has no row.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) struct Children as "number of children" {
        /// Names in it.
        pub(crate) all: u64 = 1,
        /// Those of them that stand in `Names` because they lead to files.
        pub(crate) filled: u64 = 2,
        /// Its names in `DeletedNames`, which `all` does not include.
        pub(crate) deleted: u64 = 3 since super::Schema::SECOND,
        /// The directories among `all`. `None` while `all` is 0, and if the directory has not been empty since schema 1.
        pub(crate) directories: Option<u64> = 4 since super::Schema::SECOND,
    }
}

impl Children {
    /// Whether some name in it leads to no file.
    pub(crate) fn any_bare(self) -> bool {
        self.all > self.filled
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

    pub(crate) fn folder_attributes(&self) -> Option<&crate::attributes::Attributes> {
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
        /// Nobody acts as the user: no session holds, and none is opened.
        pub disabled: bool = 7,
        /// By which the user sets a password, once.
        pub code: Option<OneTimeCode> = 8,
        /// Who the user is to an issuer, who lets the user in as well.
        pub identity: Option<Identity> = 9,
        /// The account is an admin's because the issuer says so, and for no longer than it does.
        pub admin_by_issuer: bool = 10,
        /// What strangers share with the user waits until the user has accepted it.
        pub asks_first: bool = 11,
        /// Of an account that a stranger made: when it is looked at, and goes where it has nothing. Nothing once it had.
        pub unused_until: Option<ClusterTime> = 12,
    }
}

record! {
    /// A login.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Token as "session" {
        pub user: UserId = 1,
        pub expires_at: ClusterTime = 2,
        pub wall_expires_at: WallTime = 3,
        pub wall_created_at: WallTime = 10,
        /// When it was used last, to the hour.
        pub seen_at: ClusterTime = 11,
        pub wall_seen_at: WallTime = 12,
        /// The address that it was opened from, and what the client called itself: for its user to see.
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
        /// Whose tree the entry is in.
        pub tree: UserId = 7,
        pub seed: LockSeed = 8,
        /// Of a directory: how far down it holds.
        pub depth: Option<Depth> = 9,
        /// What its holder says of itself.
        pub note: String = 10,
        /// Other shared locks may cover the same entry, and the holder of any of them may write.
        pub shared: bool = 11 since super::Schema::SECOND,
        /// In the stored row only: the entry's further shared locks, whose own lists are empty. Read them with `tables::locks`.
        pub others: Vec<Lock> = 12 since super::Schema::SECOND,
    }
}

single! {
    /// The row of a locked directory, held in memory.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct DepthRow(pub(crate) Depth) as "depth of a lock"
}

record! {
    /// What `Bootstrap` fixed.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ClusterInfo as "cluster" {
        pub cluster_id: ClusterId = 1,
        pub name: String = 2,
    }
}

record! {
    /// What a cluster was made from, where it was made from a backup.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Restore as "restore" {
        /// SHA-256 of the backup's index.
        pub backup: Sha256 = 1,
        /// How many came so far.
        pub entries: u64 = 2,
        pub users: u64 = 3,
        pub grants: u64 = 4,
        /// All came: the cluster is in service.
        pub done: bool = 5,
        pub contents: u64 = 6,
        /// Contents that nothing names yet.
        pub unnamed: u64 = 7,
        pub versions: u64 = 8,
        pub trash: u64 = 9,
        /// Directories with values of their own.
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

impl Restore {
    /// The retention rules and all rows of buckets, which the restore protocol counts together.
    pub const fn settings(&self) -> u64 {
        self.retentions.saturating_add(self.buckets).saturating_add(self.bucket_rows)
    }
}

/// A grant, from the side of its user, or of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    pub user: UserId,
    pub file_id: FileId,
    pub permission: Permission,
    /// It gives nothing until its user has accepted it. Never of a group.
    pub waits: bool,
}

single! {
    /// A row that is one number: a counter, an id, a time.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct Number(pub(crate) u64) as "number"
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
    /// A key of another table: how far a job has come.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) struct Cursor(pub(crate) Vec<u8>) as "cursor"
}

record! {
    /// A row that is in itself all that there is to know.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct Nothing as "mark" {}
}
