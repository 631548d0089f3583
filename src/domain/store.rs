//! The storage that the state machine runs over: ordered tables of byte keys and byte values.
//!
//! Two implementations: RocksDB (in `consensus`) and a `BTreeMap` (in `domain`, for tests, models and
//! simulation). Every range read is bounded by its caller, so that no query can hold a million rows in memory.

use std::any::Any;
use std::cell::{Cell, OnceCell};

pub use ringmaster_types::Fault;

use super::record::{FieldPayload, RecordValue, RecordWriter, Schema, WireType, bad};
use super::{AccessScope, RequestOrigin};

/// Declares the tables: each with its name on disk, which never changes.
macro_rules! tables {
    ($($(#[$meta:meta])* $table:ident = $name:literal,)*) => {
        /// The tables of the state machine; one column family each in RocksDB. Integer parts of keys are big-endian.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Table {
            $($(#[$meta])* $table,)*
        }

        #[allow(unused_doc_comments, reason = "each line of the list is used with all its attributes")]
        impl Table {
            /// Every table of this release. The length of the array grows with later ones.
            #[doc(hidden)]
            pub const KNOWN: [Self; [$($(#[$meta])* $name),*].len()] = [$($(#[$meta])* Self::$table),*];

            /// The column family's name on disk.
            pub const fn name(self) -> &'static str {
                match self {
                    $($(#[$meta])* Self::$table => $name,)*
                }
            }
        }
    };
}

tables! {
    /// file_id → entry
    Entries = "entries",
    /// parent file_id, name → file_id: files, directories with a file somewhere below, and entries in the trash
    Names = "names",
    /// server_id, blob_id → content_id, offset, copy_id
    Placements = "placements",
    /// server_id → server
    Servers = "servers",
    /// one row: the order of the server_ids (see `tables::ring`)
    Ring = "ring",
    /// priority, content_id, offset → reason for the repair
    Repairs = "repairs",
    /// kind of sweep → progress
    Sweeps = "sweeps",
    /// server_id, blob_id, copy_id → times of listing and of deletion
    Garbage = "garbage",
    /// user_id → user
    Users = "users",
    /// username → user_id
    Usernames = "usernames",
    /// issuer, subject → user_id
    Identities = "identities",
    /// SHA-256 of a login token → session
    Tokens = "tokens",
    /// user_id or group_id, file_id → permission
    Grants = "grants",
    /// file_id, user_id or group_id → nothing (the reverse of `Grants`)
    GrantsByFile = "grants_by_file",
    /// file_id → lock
    Locks = "locks",
    /// user_id, fence → file_id
    LocksByOwner = "locks_by_owner",
    /// owner of the tree, file_id → nothing: the locked entries of each tree
    LocksByTree = "locks_by_tree",
    /// file_id of a locked directory → lock depth
    LockedDirectories = "locked_directories",
    /// user_id, operation id → fingerprint, outcome
    Operations = "operations",
    /// class, cluster time, key → nothing, or the idempotency record of a node-generated key: the queue of `Expire`
    Expiries = "expiries",
    /// one row
    Policy = "policy",
    /// schema version, next ids, counters, and the marks that `consensus` keeps (its keys start with `raft.`)
    Meta = "meta",
    /// hold_id → start and expiry times of a hold, with which a backup suspends the deletion of garbage
    Holds = "holds",
    /// parent file_id, name → file_id: directories without a file anywhere below, which are not in `Names`
    Bare = "bare",
    /// file_id of a directory → how many names it holds, and how many of them lead to files
    Children = "children",
    /// content_id → reference count and layout, including the extent if there is only one
    Contents = "contents",
    /// content_id, offset → extent
    Extents = "extents",
    /// due time, content_id → reaping progress: unreferenced contents that still have extents
    Dead = "dead",
    /// file_id, version (the newest first) → old version
    Versions = "versions",
    /// owner, deletion time, file_id → former path and expiry time
    Trash = "trash",
    /// user_id → usage and quota
    Usage = "usage",
    /// user_id, content_id → progress and destination of an upload
    Uploads = "uploads",
    /// content_id, user_id → expiry time of a reader's pin
    Pins = "pins",
    /// file_id of a directory → its retention settings
    Retention = "retention",
    /// file_id, name → value
    Properties = "properties",
    /// UUID of a file server → its key
    MemberKeys = "member_keys",
    /// upload_id, number → content_id, size, digest: the parts of unfinished uploads
    Parts = "parts",
    /// content_id, offset → content_id, size: the pieces of multipart contents
    Pieces = "pieces",
    /// user_id, SHA-256 of a login token → nothing: which sessions a user has
    Sessions = "sessions",
    /// sequence number → audit record
    Audit = "audit",
    /// user_id of an account that is being removed → the user who receives its files, and the progress
    Removals = "removals",
    /// SHA-256 of an invitation → creator and expiry time
    Invites = "invites",
    /// access key → user, scope and encrypted secret
    AccessKeys = "access_keys",
    /// user_id, access key → nothing: which keys a user has
    AccessKeysByUser = "access_keys_by_user",
    /// group_id → group
    Groups = "groups",
    /// name → group_id
    GroupNames = "group_names",
    /// user_id → the group_ids of the groups that the user is in
    GroupsOf = "groups_of",
    /// file_id of a top-level directory → its small settings
    Buckets = "buckets",
    /// file_id of a bucket, kind → its policy, CORS rules, lifecycle rules or tags
    BucketDocuments = "bucket_documents",
    /// published name → file_id of a bucket
    BucketNames = "bucket_names",
    /// parent file_id, name, kind → file_id: files whose newest version is a delete marker, and directories with only
    /// such files
    DeletedNames = "deleted_names",
    /// user_id → the state of that tree's change feed
    Feeds = "feeds",
    /// user_id, number → event
    Events = "events",
    /// user_id, file_id of a bucket → notification rules, and each target's delivery position
    Notifications = "notifications",
    /// file_id → when it was last patched: the files that await compaction or a digest
    Patched = "patched",
    /// user_id, draft id → content of a draft, which is a private, patchable copy of a file
    Drafts = "drafts",
    /// user_id, lease id → expiry and locked files
    Leases = "leases",
    /// file_id → advisory locks
    RangeLocks = "range_locks",
    /// blob_id → content_id, offset: the extents that an admin has written off as lost
    LostBlobs = "lost_blobs",
    /// file_id → label
    #[cfg(feature = "next-schema")]
    Labels = "labels",
}

impl Table {
    /// The tables of schema 1. The length is part of a released type, so later tables are only in [`Self::all`].
    pub const ALL: [Self; 47] = *Self::KNOWN.first_chunk().expect("tables are never removed");

    /// Every table of this release.
    pub const fn all() -> &'static [Self] {
        &Self::KNOWN
    }

    /// The table of that name.
    pub fn named(name: &str) -> Option<Self> {
        Self::KNOWN.into_iter().find(|table| table.name() == name)
    }

    /// The schema from which the table has rows. Older releases do not know its name.
    pub const fn since(self) -> Schema {
        match self {
            Self::Buckets
            | Self::BucketDocuments
            | Self::BucketNames
            | Self::DeletedNames
            | Self::Feeds
            | Self::Events
            | Self::Notifications
            | Self::Patched
            | Self::Drafts
            | Self::Leases
            | Self::RangeLocks => Schema::SECOND,
            Self::LostBlobs => Schema::THIRD,
            #[cfg(feature = "next-schema")]
            Self::Labels => Schema::EXAMPLE,
            _ => Schema::FIRST,
        }
    }

    /// Whether commands read the same few rows of the table repeatedly, such as the caller's account, directories and
    /// usage.
    pub const fn is_read_again(self) -> bool {
        use Table::*;
        matches!(self, Users | Tokens | AccessKeys | GroupsOf | Usage | Entries | Children | Feeds)
    }

    /// Whether the table stays small in any cluster: one row per file server, or a few thousand rows. Such tables are
    /// held in memory, so reads are nearly free.
    pub const fn is_small(self) -> bool {
        use Table::*;
        matches!(
            self,
            Servers
                | Ring
                | Sweeps
                | Policy
                | Meta
                | Pins
                | Retention
                | MemberKeys
                | Removals
                | LockedDirectories
                | Buckets
        )
    }
}

/// A table is encoded as its name on disk.
impl RecordValue for Table {
    const WIRE: WireType = WireType::Bytes;

    fn put(&self, out: &mut RecordWriter) {
        out.needs(self.since());
        out.bytes(self.name().as_bytes());
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        let name = std::str::from_utf8(payload.bytes()?).map_err(|_| bad("table"))?;
        let table = Self::named(name).ok_or_else(|| bad("table"))?;
        payload.needs(table.since());
        Ok(table)
    }
}

/// A key and its value.
pub type Row = (Vec<u8>, Vec<u8>);

/// State that the steps of one command share.
#[doc(hidden)]
#[derive(Default)]
pub struct CommandWork {
    /// The estimated cost of the command's loops so far, in nominal nanoseconds. The `allowance` module limits it.
    pub(crate) spent: Cell<usize>,
    /// The command's cache of bucket policies, used by `rules::prepared_policy`. It is untyped because this module must
    /// not depend on the rules.
    pub(crate) policies: OnceCell<Box<dyn Any>>,
    /// The command's cache of grants to groups, used by `rules::group_grants`.
    pub(crate) group_grants: OnceCell<Box<dyn Any>>,
    /// The command has written a grant or a membership, so `group_grants` may be outdated.
    pub(crate) has_changed_grants: Cell<bool>,
}

/// Reads of one consistent state.
pub trait ReadStore {
    /// # Errors
    /// When the storage fails.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault>;

    /// The rows with `from <= key`, and `key < to` where `to` is given, in ascending order of their keys; at most
    /// `limit`.
    ///
    /// # Errors
    /// When the storage fails.
    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault>;

    /// The scope of the caller's access key; `None` for a logged-in user or a background job. A wrapper must forward
    /// it, and there is no default so that none can forget to.
    fn scope(&self) -> Option<&AccessScope>;

    /// The state shared by the steps of the command that is being applied; `None` in a query. A wrapper used in a
    /// command must forward it.
    #[doc(hidden)]
    fn work(&self) -> Option<&CommandWork> {
        None
    }

    /// The origin of the request, which the conditions of bucket policies test. A wrapper must forward it: the default
    /// is an unknown origin, for which every conditional `Deny` statement applies.
    #[doc(hidden)]
    fn origin(&self) -> RequestOrigin<'_> {
        RequestOrigin::Unknown
    }
}

/// Reads and changes; a read sees the changes made before it through the same store.
pub trait Store: ReadStore {
    /// # Errors
    /// When the storage fails.
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), Fault>;

    /// Deleting a missing key is not an error.
    ///
    /// # Errors
    /// When the storage fails.
    fn delete(&mut self, table: Table, key: &[u8]) -> Result<(), Fault>;
}
