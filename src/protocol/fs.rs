//! The JSON of `/patch` and of the `/fs` routes, which a mount uses. Times are nanoseconds since 1970. A *patch*
//! changes some bytes of a file. A *draft* is a private copy of a file's content, which can be patched and committed
//! later. A *lease* holds a client's advisory locks for as long as the client renews it.

use serde::{Deserialize, Serialize};

/// The most `writes` and `holes` of one patch together.
pub const MAX_PATCH_RANGES: usize = 16;
/// The largest body of a patch.
pub const MAX_PATCH_BYTES: u64 = 64 << 20;
/// The largest `length` of `/fs/read`.
pub const MAX_READ_BYTES: u64 = 64 << 20;
/// The response header of `/fs/read` with the version that was read; 0 for a draft.
pub const VERSION_HEADER: &str = "ringmaster-file-version";
/// The response header of `/fs/read` with the size of that whole version.
pub const SIZE_HEADER: &str = "ringmaster-file-size";
/// The request header of `/patch` with one or two file versions that the patch builds on, so that the server can detect
/// a rollback that has lost them. It is a header because earlier releases refuse unknown query parameters.
pub const BASE_HEADER: &str = "ringmaster-base-version";
/// A lease ends after this many seconds without renewal.
pub const LEASE_SECS: u64 = 30;
/// A draft ends after this many seconds without a patch.
pub const DRAFT_SECS: u64 = 600;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InodeKindName {
    #[default]
    File,
    Directory,
    /// A symbolic link, whose target is stored as its content.
    Symlink,
    Fifo,
    Socket,
    CharDevice,
    BlockDevice,
}

/// POSIX attributes. They never grant access on the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PosixInfo {
    pub kind: InodeKindName,
    /// The twelve permission bits. This and the ids are null if no client has set them.
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub rdev: u32,
    pub atime_ns: i64,
    pub mtime_ns: i64,
    pub ctime_ns: i64,
}

/// The attributes to set. `ctime_ns` defaults to the time of the commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PosixUpdate {
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub atime_ns: Option<i64>,
    pub mtime_ns: Option<i64>,
    pub ctime_ns: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InodeInfo {
    pub file_id: u64,
    pub name: String,
    pub posix: PosixInfo,
    pub size: u64,
    /// 0 for a directory. One version of one file always has the same bytes.
    pub version: u64,
    /// The version that created the file or last replaced it as a whole.
    pub origin: u64,
    pub writable: bool,
    pub has_properties: bool,
    /// The number of subdirectories. Absent for a file, and for a directory that has not been empty since schema 1,
    /// which did not count them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subdirectories: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InodeList {
    pub inodes: Vec<InodeInfo>,
    /// The `after` of the next page.
    pub next: Option<String>,
}

/// The entry that a change acted on, and the directories whose times it changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InodeChangeResponse {
    pub inode: InodeInfo,
    pub parents: Vec<InodeInfo>,
}

/// A name in the directory with the id `parent`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChildSelector {
    pub parent: u64,
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateInodeRequest {
    pub at: ChildSelector,
    pub kind: InodeKindName,
    #[serde(default)]
    pub set: PosixUpdate,
    #[serde(default)]
    pub rdev: u32,
    /// The target of a symbolic link.
    pub target: Option<String>,
    /// See `PatchParams::writer`.
    #[serde(default)]
    pub writer: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UnlinkRequest {
    pub at: ChildSelector,
    #[serde(default)]
    pub directory: bool,
    /// The parent's new modification time.
    pub time_ns: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RenameRequest {
    pub from: ChildSelector,
    pub to: ChildSelector,
    #[serde(default)]
    pub no_replace: bool,
    /// The parents' new modification time.
    pub time_ns: Option<i64>,
}

/// The body of `/fs/attributes`. It names the entry by `file_id`, or by `path` and `owner`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetInodeRequest {
    pub file_id: Option<u64>,
    pub path: Option<String>,
    pub owner: Option<String>,
    pub set: PosixUpdate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenDraftRequest {
    pub file_id: u64,
    /// The draft starts empty, not with the file's content.
    #[serde(default)]
    pub empty: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CloseDraftRequest {
    pub draft: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RenewLeaseRequest {
    /// Without one, a new lease is opened.
    pub lease: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndLeaseRequest {
    pub lease: u64,
}

/// The response of `POST /fs/lock`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeLockResponse {
    /// The file at the moment when the lock was taken; null after an unlock.
    pub inode: Option<InodeInfo>,
}

/// The response of `GET /fs/lock`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockTestResponse {
    pub conflict: Option<RangeLockInfo>,
}

/// An entry of `/stat` or of a listing, with its attributes if a client has set any.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithPosix<T> {
    #[serde(flatten)]
    pub entry: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub posix: Option<PosixInfo>,
}

/// A change of some bytes, sent as query parameters. The fields are applied in the order in which they are declared
/// here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EditParams {
    /// The new size, smaller or larger.
    pub truncate: Option<u64>,
    /// Ranges that become zeros.
    pub holes: Vec<std::ops::Range<u64>>,
    /// The destinations of consecutive parts of the body.
    pub writes: Vec<std::ops::Range<u64>>,
    /// A shorter file grows to this size.
    pub extend: u64,
    /// The rest of the body is appended, at an offset that the commit chooses.
    pub append: bool,
}

/// The query parameters of `/patch`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PatchParams {
    pub edit: EditParams,
    /// Commit this draft, with `edit` applied to it.
    pub draft: Option<u64>,
    pub set: PosixUpdate,
    /// A random id that the client gives to an open file, or 0 for none. If a patch with the same id created the
    /// previous version, that version is not kept as an old version.
    pub writer: u64,
    /// The file must still have this `InodeInfo::origin`.
    pub origin: Option<u64>,
    /// This lease must not have ended.
    pub lease: Option<u64>,
}

/// The id and size of a draft, or the id of a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandleResponse {
    pub id: u64,
    pub size: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LockType {
    Shared,
    Exclusive,
    Unlock,
}

/// An advisory lock on the bytes `start..end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeLockInfo {
    pub file_id: u64,
    /// This and `holder` are 0 in the description of a conflicting lock.
    pub lease: u64,
    /// The client's name for the process or open file.
    pub holder: u64,
    /// Locks of `flock` and of `fcntl` do not affect each other.
    pub flock: bool,
    pub start: u64,
    pub end: u64,
    #[serde(rename = "type")]
    pub kind: LockType,
    pub pid: u32,
}
