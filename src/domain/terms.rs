//! The argument types of commands: references to files, preconditions, new contents and the policy.

use super::attributes::{Acl, RetainUntil, Tags, VersionAttributes};
use super::record::declare::{choice, numbered, record};
use super::{
    BlobId, ClusterTime, ContentId, CopyId, Depth, Epoch, ExtentAt, Fence, FileId, FilePath, LockSeed, ServerId,
    Sha256, Table, UserId, Version,
};

record! {
    /// The idempotency key of one change, with the fingerprint of its request. Reusing the key with another fingerprint
    /// is refused.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Operation as "operation" {
        pub user: UserId = 1,
        /// 1 to 255 bytes.
        pub id: String = 2,
        pub fingerprint: Sha256 = 3,
        /// The address that the request came from, for the audit. At most 64 bytes.
        pub from: String = 5,
        /// The lock tokens that the request presents, which allow it to change locked entries. From schema 2, nothing
        /// is written, created or moved if one of these locks has ended.
        pub shown: Vec<LockProof> = 6,
        /// When the idempotency record expires, if a node generated the key. Only that node knows the key, and all its
        /// retries send the same time. `None` for a client's key, whose record lives as long as the policy specifies.
        pub until: Option<ClusterTime> = 7,
        /// Directories that the change creates on the way to its path stay when they become empty. False for S3, whose
        /// prefixes exist only while they contain something.
        pub keeps_parents: bool = 8 since super::Schema::SECOND,
    }
}

choice! {
    /// How a request names a file or a directory.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum FileRef as "file" {
        Id(FileId) = 1,
        Path(PathRef) = 2,
    }
}

record! {
    /// A path in the tree of `owner`, or of the caller where no owner is named.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct PathRef as "path" {
        /// A username.
        pub owner: Option<String> = 1,
        pub path: FilePath = 2,
    }
}

record! {
    /// A lock token as `apply` sees it. The user's token has the form `fence.mac`, where the fence is the lock's unique
    /// number. Only the hash of the MAC is kept.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct LockProof as "lock token" {
        pub fence: Fence = 1,
        pub mac_hash: Sha256 = 2,
    }
}

record! {
    /// The parameters of a requested lock.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct NewLock as "new lock" {
        /// 1,000 to 3,600,000.
        pub ttl_ms: u64 = 1,
        /// SHA-256 of the token's mac.
        pub mac_hash: Sha256 = 2,
        pub seed: LockSeed = 3,
        /// Applies only to a directory.
        pub depth: Depth = 4,
        /// The holder's owner description, which other users can see. At most 1,024 bytes.
        pub note: String = 5,
        /// Other shared locks may cover the same entry, and the holder of any of them may write.
        pub shared: bool = 6 since super::Schema::SECOND,
    }
}

impl NewLock {
    /// An exclusive, depth-infinity lock without an owner description.
    pub const fn plain(ttl_ms: u64, mac_hash: Sha256) -> Self {
        Self { ttl_ms, mac_hash, seed: LockSeed(0), depth: Depth::Infinity, note: String::new(), shared: false }
    }
}

record! {
    /// The version that an entry must have for a change to take effect.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Precondition as "precondition" {
        /// `If-Match: *`: any version matches, and `one_of` is ignored.
        pub exists: bool = 1,
        /// `If-Match`: the current version must be one of these.
        pub one_of: Vec<Etag> = 2,
    }
}

record! {
    /// Allows a write to replace an existing entry, under these conditions.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct ReplaceConditions as "replacement" {
        /// The version that must exist.
        pub precondition: Option<Precondition> = 1,
        /// The token of the lock on the existing entry.
        pub lock: Option<LockProof> = 2,
    }
}

record! {
    /// One version of one file.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Etag as "etag" {
        pub file_id: FileId = 1,
        pub version: Version = 2,
    }
}

choice! {
    /// An S3 version id.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum VersionId as "version id" {
        /// The version that was current when versioning was first enabled, or that was written while it was suspended.
        Null = 1,
        Of(Etag) = 2,
    }
}

choice! {
    /// A setting of one version that can change in place.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum VersionChange as "change of a version" {
        Tags(Tags) = 1,
        /// `None` is the private ACL.
        Acl {
            acl: Option<Acl> = 1,
        } = 2,
        /// `None` removes the date.
        RetainUntil {
            retain: Option<RetainUntil> = 1,
            bypass_governance: bool = 2,
        } = 3,
        LegalHold(bool) = 4,
    }
}

record! {
    /// A finished copy on a file server, proven by that server's receipt.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Receipt as "receipt" {
        pub server_id: ServerId = 1,
        pub epoch: Epoch = 2,
        pub copy_id: CopyId = 3,
        /// The cluster time when the file servers were chosen for the write, or when a `HEAD` request to the server
        /// last renewed the receipt.
        pub received_at: ClusterTime = 4,
    }
}

record! {
    /// The content of a new version, already durable on the file servers that it names. The first is the primary.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct NewContent as "content" {
        pub blob_id: BlobId = 1,
        pub size: u64 = 2,
        pub sha256: Sha256 = 3,
        /// At most 255 bytes.
        pub content_type: String = 4,
        pub receipts: Vec<Receipt> = 5,
        pub attributes: Option<Box<VersionAttributes>> = 6,
    }
}

record! {
    /// A new extent, already durable on the file servers of its receipts. The first is the primary.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct NewExtent as "new extent" {
        pub blob_id: BlobId = 1,
        pub size: u64 = 2,
        pub sha256: Sha256 = 3,
        pub receipts: Vec<Receipt> = 4,
    }
}

choice! {
    /// The destination of an upload.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum UploadPurpose as "purpose of an upload" {
        /// A new file, with its missing parents, or the next version of an existing file. `shown` holds lock tokens as
        /// in `Operation`, because different commits begin and finish an upload.
        Write {
            at: PathRef = 1,
            replace: Option<ReplaceConditions> = 2,
            locked: Option<NewLock> = 3,
            shown: Vec<LockProof> = 4,
        } = 20,
        /// A new version of an existing file.
        Update {
            file: FileRef = 1,
            precondition: Option<Precondition> = 2,
            lock: Option<LockProof> = 3,
        } = 21,
        /// A content of a backup: the SHA-256 of the backup's index, and the content's row there.
        Restore {
            backup: Sha256 = 1,
            row: Vec<u8> = 2,
        } = 22,
        /// A part of a multipart upload.
        Part {
            upload_id: ContentId = 1,
            number: u32 = 2,
        } = 23,
    }
}

impl UploadPurpose {
    /// Creates a file at a vacant path.
    pub const fn write(at: PathRef) -> Self {
        Self::Write { at, replace: None, locked: None, shown: Vec::new() }
    }
}

/// The most extents in one `AddExtents`: each touches up to twenty rows.
pub const MAX_EXTENTS_ADDED: usize = 40;
/// The highest number of a part.
pub const MAX_PARTS: u32 = 10_000;
/// The most parts in one `AddPieces`. Each touches two rows, or twenty if an uploaded part before it is omitted from
/// the list and must be discarded.
pub const MAX_PIECES_ADDED: usize = 250;

record! {
    /// An uploaded part that is to become a piece, which is a section of the completed multipart content.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct NewPiece as "new piece" {
        pub number: u32 = 1,
        /// The part's content at the time when the list was validated.
        pub content_id: ContentId = 2,
    }
}

/// The size of every extent of an upload except the last is a multiple of this, so that hashing can resume.
pub const EXTENT_UNIT: u64 = 64;

record! {
    /// The new replicas of an extent, in order. The change takes effect only if the extent still has this blob and
    /// `placement_rev`, and every new copy is still valid. It may reduce the number of valid copies only as far as the
    /// policy's `copies`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ReplicaSetChange as "change of copies" {
        pub at: ExtentAt = 1,
        pub blob_id: BlobId = 2,
        pub placement_rev: u64 = 3,
        /// 1 to 5, each on a different server. Recorded replicas that are not listed become garbage.
        pub slots: Vec<ReplicaSlot> = 4,
    }
}

choice! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum ReplicaSlot as "slot" {
        /// The existing replica on this server, unchanged.
        Kept(ServerId) = 1,
        /// A copy that was made or verified.
        Made(Receipt) = 2,
    }
}

/// The most changes in one `Rehome`: each touches up to twenty rows.
pub const MAX_REHOMES: usize = 40;
/// The most copies in one `Condemn`, `Deleted` or `Report`.
pub const MAX_COPIES_LISTED: usize = 250;

/// The most rows in one `Restore`: each touches up to four.
pub const MAX_RESTORED_ROWS: usize = 200;

record! {
    /// A row of a backup's index.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RestoredRow as "restored row" {
        pub table: Table = 1,
        pub key: Vec<u8> = 2,
        pub value: Vec<u8> = 3,
    }
}

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

record! {
    /// The cluster-wide settings for `apply` and `plan`. They are replicated, so that nodes with different
    /// configuration files cannot decide differently.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Policy as "policy" {
        /// How many copies a file has, 1 to 5.
        pub copies: u32 = 1,
        /// How long a garbage copy stays on its disk, so that running reads finish.
        pub garbage_linger_ms: u64 = 2,
        /// How old an unreferenced blob must be before it counts as an orphan.
        pub garbage_grace_ms: u64 = 3,
        /// The lifetime of an idempotency record.
        pub operation_ttl_ms: u64 = 4,
        /// The lifetime of a session.
        pub session_ttl_ms: u64 = 5,
        /// The maximum age of a receipt in a commit.
        pub receipt_ttl_ms: u64 = 6,
        /// By how many percent of the mean the fullest server's count of primaries may exceed the emptiest's before
        /// files are moved; 0 for never.
        pub rebalance_percent: u32 = 7,
        /// How many older versions of a file an update keeps; 0 for none.
        pub versions_keep: u32 = 8,
        /// How long old versions are retained; 0 disables them.
        pub versions_ms: u64 = 9,
        /// How long deleted entries stay in the trash; 0 disables the trash.
        pub trash_ms: u64 = 10,
        /// The default quota of a user, in bytes and in files; 0 means unlimited.
        pub quota_bytes: u64 = 11,
        pub quota_files: u64 = 12,
        /// The maximum size of an extent; 0 for 64 MiB.
        pub extent_bytes: u64 = 13,
        /// The minimum size of every part except an upload's last; 0 for 5 MiB.
        pub part_min_bytes: u64 = 20,
        /// Who may sign up after the first account; `None` means open.
        pub signup_mode: Option<SignupMode> = 30,
        /// How long audit rows are retained; `None` for 90 days.
        pub audit_ms: Option<u64> = 31,
        /// The maximum size of the audit log; `None` for 64 MiB.
        pub audit_bytes: Option<u64> = 32,
        /// Whether every change of a file is audited.
        pub audit_files: bool = 33,
        /// How long an orphan is kept after an inventory has found it; `None` for 7 days.
        pub garbage_quarantine_ms: Option<u64> = 40 since super::Schema::SECOND,
        /// The number of machines that must hold a copy before a write commits, 1 to 5; `None` for 1. See
        /// [`Policy::required_machines`].
        pub min_copies: Option<u32> = 41 since super::Schema::SECOND,
        /// `copies` becomes 2 when a second machine registers. An admin who sets `copies` clears this.
        pub raises_copies: bool = 42 since super::Schema::SECOND,
        /// `min_copies` becomes 2 when a third machine registers. An admin who sets `min_copies` clears this.
        pub raises_min_copies: bool = 43 since super::Schema::SECOND,
    }
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            copies: 2,
            garbage_linger_ms: 15 * 60 * 1000,
            garbage_grace_ms: 60 * 60 * 1000,
            operation_ttl_ms: DAY_MS,
            session_ttl_ms: 30 * DAY_MS,
            receipt_ttl_ms: 10 * 60 * 1000,
            rebalance_percent: 20,
            versions_keep: 5,
            versions_ms: 30 * DAY_MS,
            trash_ms: 7 * DAY_MS,
            quota_bytes: 0,
            quota_files: 0,
            extent_bytes: 64 << 20,
            part_min_bytes: 5 << 20,
            signup_mode: None,
            audit_ms: None,
            audit_bytes: None,
            audit_files: false,
            garbage_quarantine_ms: None,
            min_copies: None,
            raises_copies: false,
            raises_min_copies: false,
        }
    }
}

impl Policy {
    /// How long an orphan is kept after an inventory has found it, in milliseconds.
    pub fn quarantine_ms(&self) -> u64 {
        self.garbage_quarantine_ms.unwrap_or(7 * DAY_MS)
    }

    /// The effective value of `min_copies`, which is never above `copies`.
    pub fn required_machines(&self) -> u32 {
        self.min_copies.unwrap_or(1).min(self.copies)
    }

    /// The same policy without the values of schema 2 that equal their defaults, so that a cluster at schema 1 accepts
    /// it.
    #[must_use]
    pub fn without_explicit_defaults(self) -> Self {
        Self {
            garbage_quarantine_ms: self.garbage_quarantine_ms.filter(|ms| *ms != Self::default().quarantine_ms()),
            min_copies: self.min_copies.filter(|copies| *copies != 1),
            ..self
        }
    }

    /// How long audit rows are retained, in milliseconds.
    pub fn kept_audit_ms(&self) -> u64 {
        self.audit_ms.unwrap_or(90 * DAY_MS)
    }

    /// The maximum size of the audit log, in bytes.
    pub fn kept_audit_bytes(&self) -> u64 {
        self.audit_bytes.unwrap_or(64 << 20)
    }

    /// Who may sign up after the first account.
    pub fn signup(&self) -> SignupMode {
        self.signup_mode.unwrap_or(SignupMode::Open)
    }
}

numbered! {
    /// Who may sign up.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum SignupMode as "mode of signups" {
        /// Anybody.
        Open = 1,
        /// Only holders of an invitation.
        Invite = 2,
        /// Nobody: admins add accounts.
        Closed = 3,
    }
}

choice! {
    /// The proof that authorises a password change.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum PasswordProof as "proof of a password" {
        /// The user supplied the current password, and the node verified it against this hash.
        Known(String) = 1,
        /// SHA-256 of a one-time code, which is used up.
        Code(Sha256) = 2,
    }
}

choice! {
    /// The authorisation for a signup.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum SignupAdmission as "admission" {
        /// The setup code, which the node has verified. It creates only the first account.
        Setup = 1,
        /// No credential. It suffices only while signups are open.
        Open = 2,
        /// SHA-256 of an invitation, which is used up.
        Invite(Sha256) = 3,
    }
}
