use super::rows::SweepKind;
use super::{
    BlobId, ClusterId, ClusterTime, CopyAt, CopyId, Epoch, Fence, FileId, FilePath, HoldId, Incarnation, Permission,
    ServerId, ServerUuid, Sha256, UserId, Version, WallTime,
};
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stamped {
    pub at: ClusterTime,
    pub wall: WallTime,
    pub proposal: Proposal,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proposal {
    pub operation: Option<Operation>,
    pub command: Command,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Operation {
    pub user: UserId,
    pub id: String,
    pub fingerprint: Sha256,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FileRef {
    Id(FileId),
    Path(PathRef),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PathRef {
    pub owner: Option<String>,
    pub path: FilePath,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LockProof {
    pub fence: Fence,
    pub mac_hash: Sha256,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Precondition {
    Exists,
    OneOf(Vec<(FileId, Version)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Receipt {
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub copy_id: CopyId,
    pub received_at: ClusterTime,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NewContent {
    pub blob_id: BlobId,
    pub size: u64,
    pub sha256: Sha256,
    pub content_type: String,
    pub receipts: Vec<Receipt>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rehome {
    pub file_id: FileId,
    pub blob_id: BlobId,
    pub placement_rev: u64,
    pub slots: Vec<Slot>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slot {
    Kept(ServerId),
    Made(Receipt),
}
pub(crate) const MAX_REHOMES: usize = 40;
pub(crate) const MAX_COPIES_LISTED: usize = 250;
pub(crate) const MAX_RESTORED: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    pub copies: u32,
    pub garbage_linger_ms: u64,
    pub garbage_grace_ms: u64,
    pub operation_ttl_ms: u64,
    pub session_ttl_ms: u64,
    pub receipt_ttl_ms: u64,
    pub rebalance_percent: u32,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            copies: 2,
            garbage_linger_ms: 15 * 60 * 1000,
            garbage_grace_ms: 60 * 60 * 1000,
            operation_ttl_ms: 24 * 60 * 60 * 1000,
            session_ttl_ms: 30 * 24 * 60 * 60 * 1000,
            receipt_ttl_ms: 10 * 60 * 1000,
            rebalance_percent: 20,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Bootstrap {
        cluster_id: ClusterId,
        name: String,
        policy: Policy,
    },
    SetPolicy {
        policy: Policy,
    },
    Signup {
        username: String,
        password_hash: String,
    },
    OpenSession {
        user: UserId,
        token_hash: Sha256,
    },
    CloseSession {
        token_hash: Sha256,
    },

    Mkdir {
        user: UserId,
        at: PathRef,
    },
    Write {
        user: UserId,
        at: PathRef,
        content: NewContent,
    },
    Update {
        user: UserId,
        file: FileRef,
        content: NewContent,
        precondition: Option<Precondition>,
        lock: Option<LockProof>,
    },
    Move {
        user: UserId,
        from: FileRef,
        to: PathRef,
        lock: Option<LockProof>,
    },
    Delete {
        user: UserId,
        file: FileRef,
        recursive: bool,
        precondition: Option<Precondition>,
        lock: Option<LockProof>,
    },
    Share {
        user: UserId,
        file: FileRef,
        with: String,
        permission: Permission,
    },
    Unshare {
        user: UserId,
        file: FileRef,
        with: String,
    },
    Lock {
        user: UserId,
        file: FileRef,
        ttl_ms: u64,
        mac_hash: Sha256,
    },
    Renew {
        user: UserId,
        lock: LockProof,
        ttl_ms: u64,
    },
    Unlock {
        user: UserId,
        lock: LockProof,
    },
    Expire {
        limit: u32,
    },
    Reap {
        limit: u32,
    },

    RegisterServer {
        uuid: ServerUuid,
        url: String,
        zone: String,
        capacity: u64,
        last: Option<Incarnation>,
        next: Option<Incarnation>,
    },
    ServerDown {
        server_id: ServerId,
        epoch: Epoch,
    },
    ServerFull {
        server_id: ServerId,
        epoch: Epoch,
        full: bool,
    },
    Rehome {
        changes: Vec<Rehome>,
    },
    Condemn {
        copies: Vec<CopyAt>,
    },
    Deleted {
        copies: Vec<CopyAt>,
    },
    Report {
        copies: Vec<CopyAt>,
    },
    Drain {
        server_id: ServerId,
    },
    Undrain {
        server_id: ServerId,
    },
    RemoveServer {
        server_id: ServerId,
    },
    StartSweep {
        kind: SweepKind,
    },
    StopSweep {
        kind: SweepKind,
    },
    AdvanceSweep {
        kind: SweepKind,
        since: ClusterTime,
        through: Option<FileId>,
        done: bool,
        short: bool,
        owed: Vec<FileId>,
    },
    Hold {
        hold_id: HoldId,
        ttl_ms: u64,
        renew: bool,
    },
    Release {
        hold_id: HoldId,
    },
}
