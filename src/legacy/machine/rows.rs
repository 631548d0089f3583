use super::{
    BlobId, ClusterId, ClusterTime, Epoch, Fence, FileId, Incarnation, Permission, Replica, ServerId, ServerUuid,
    Sha256, UserId, Version, WallTime,
};
pub(crate) const NO_PARENT: FileId = FileId(0);
pub(crate) const TRASH: FileId = FileId(1);
pub(crate) const FIRST_FILE_ID: u64 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub file_id: FileId,
    pub parent: FileId,
    pub name: String,
    pub owner: UserId,
    pub created_at: WallTime,
    pub modified_at: WallTime,
    pub kind: EntryKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EntryKind {
    Directory(LongestPath),
    File(Box<Content>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LongestPath {
    pub components: u32,
    pub bytes: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Content {
    pub version: Version,
    pub size: u64,
    pub sha256: Sha256,
    pub content_type: String,
    pub blob_id: BlobId,
    pub replicas: Vec<Replica>,
    pub placement_rev: u64,
    pub last_fence: Fence,
}

impl Entry {
    pub(crate) fn content(&self) -> Option<&Content> {
        match &self.kind {
            EntryKind::File(content) => Some(content),
            EntryKind::Directory(_) => None,
        }
    }

    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.kind, EntryKind::Directory(_))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BlobOwner {
    pub file_id: FileId,
    pub version: Version,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    pub user_id: UserId,
    pub username: String,
    pub password_hash: String,
    pub admin: bool,
    pub root: FileId,
    pub created_at: WallTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Token {
    pub user: UserId,
    pub expires_at: ClusterTime,
    pub wall_expires_at: WallTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lock {
    pub owner: UserId,
    pub mac_hash: Sha256,
    pub fence: Fence,
    pub ttl_ms: u64,
    pub expires_at: ClusterTime,
    pub wall_expires_at: WallTime,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LegacyOperationRecord {
    pub fingerprint: Sha256,
    pub expires_at: ClusterTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum ServerState {
    Up,
    Down,
    Draining,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Server {
    pub server_id: ServerId,
    pub uuid: ServerUuid,
    pub url: String,
    pub zone: String,
    pub epoch: Epoch,
    pub state: ServerState,
    pub full: bool,
    pub capacity: u64,
    pub primaries: u64,
    pub backups: u64,
    pub bytes: u64,
    pub stale: u64,
    pub down_since: Option<WallTime>,
    pub changed_at: ClusterTime,
    pub flaps: u32,
    pub incarnation: Option<Incarnation>,
    pub previous: Option<Incarnation>,
    pub leaving: bool,
}

impl Server {
    pub(crate) fn is_serving(&self) -> bool {
        matches!(self.state, ServerState::Up | ServerState::Draining)
    }

    pub(crate) fn serves(&self, epoch: Epoch) -> bool {
        self.is_serving() && self.epoch == epoch
    }

    pub(crate) fn counts(&self, replica: &Replica) -> bool {
        !replica.damaged && self.serves(replica.epoch)
    }

    pub(crate) fn named(&self) -> u64 {
        self.primaries.saturating_add(self.backups).saturating_add(self.stale)
    }

    pub(crate) fn is_eligible(&self) -> bool {
        self.state == ServerState::Up && !self.full
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Garbage {
    pub since: ClusterTime,
    pub deleted_at: Option<ClusterTime>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum RepairReason {
    ShortWrite,
    BadCopy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Repair {
    pub reason: RepairReason,
    pub since: ClusterTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum SweepKind {
    Copies,
    Balance,
}

impl SweepKind {
    pub(crate) const ALL: [Self; 2] = [Self::Copies, Self::Balance];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sweep {
    pub since: ClusterTime,
    pub through: Option<FileId>,
    pub short: bool,
    pub resting: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterInfo {
    pub cluster_id: ClusterId,
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LegacyBackupHold {
    pub since: ClusterTime,
    pub expires_at: ClusterTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Restore {
    pub backup: Sha256,
    pub entries: u64,
    pub users: u64,
    pub grants: u64,
    pub done: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    pub user: UserId,
    pub file_id: FileId,
    pub permission: Permission,
}
