//! Queries: pure functions over one consistent state. A rejection is a normal result; a fault means damaged storage.

mod absence;
mod accounts;
mod all;
mod audit;
mod backup;
mod buckets;
mod budget;
mod changes;
mod cluster;
mod cursor;
mod deleted;
mod erasure;
mod files;
mod folders;
mod groups;
mod hidden_folders;
mod inodes;
mod inventory;
mod keys;
mod lifecycle;
mod listing;
mod locks;
mod lost;
mod maintenance;
mod object_versions;
mod objects;
mod parts;
mod permits;
mod principals;
mod properties;
mod retention;
mod search;
mod secrets;
mod shares;
mod slices;
#[cfg(test)]
mod tests;
mod uploads;
mod versions;
mod walk;

pub use crate::rows::MultipartUploadStat;
pub use absence::{AbsencePage, absence};
pub use accounts::{
    ClaimsPreview, SessionStat, UserPage, UserStat, claims_preview, invites, may_sign_up, opened_at, operation,
    original_result, session, session_by_id, sessions, user_by_id, user_by_identity, user_by_name, user_stat, users,
};
pub use all::all;
pub use audit::{AuditPage, AuditStat, audit, audit_head};
pub use backup::{full_path, holders, is_referenced, is_restoring, is_unused, missing_contents, restore, schema};
pub use buckets::{
    BucketNameStat, BucketPage, BucketSettingsStat, PublicAclFile, ResolvedBucket, bucket, bucket_cors, bucket_names,
    bucket_settings, buckets, cluster_public_access_block, public_files, resolve_bucket,
};
pub use changes::{
    ChangePage, FeedPosition, FeedReadResult, NotifyingBucket, changes, feed, feed_events, notification_rules,
    notifying_bucket, notifying_buckets,
};
pub use cluster::{
    RepairSignal, ServerSignal, cluster_info, cluster_time, due, member_key, policy, ring, server, servers, signal,
    trash_pending,
};
pub(crate) use deleted::deleted_contents;
pub use erasure::{
    CopyState, ErasureChecker, PendingDeletions, copy_state, extent_of_blob, holds_last_copies, is_needed_by_backup,
    pending_deletions, precheck_server_removal, record_of_blob,
};
#[cfg(feature = "next-schema")]
pub use files::label;
pub use files::{access, extent, precheck_update, precheck_write, stat, stored_spelling};
pub use folders::folder;
pub use groups::{GroupMemberStat, GroupPage, GroupStat, group_members, groups, groups_of};
pub use inodes::{InodePage, conflicting_lock, inode, inodes, lookup};
pub use inventory::{
    BlobRange, InventoryReporter, MissingCopies, ReportedBlob, ReportedCopy, SurplusCopies, inventory_matches, missing,
    surplus,
};
pub use keys::{AccessKeyStat, ValidAccessKey, access_key, access_keys};
pub use lifecycle::{
    DueLifecycleItem, LifecycleAction, LifecycleBucket, LifecyclePreview, LifecycleTime, LifecycleWork,
    bucket_lifecycle, last_moved_at, lifecycle_preview, lifecycle_step, lifecycle_work,
};
pub use listing::list;
pub use locks::{ActiveLock, PathLockState, held_tokens, lock_state, locks};
pub use lost::{
    LossKind, LossScan, LostExtent, LostFile, LostPage, file_loss, lost_extent, lost_extents, lost_files,
    may_have_losses,
};
pub use maintenance::{
    AtRiskFile, DeletionBacklog, MaintenanceBacklog, StatusViewer, at_risk, at_risk_with, backlog, is_sweeping,
};
pub use object_versions::{ObjectVersion, object_version};
pub use objects::{
    EMPTY_SEGMENT, ListedObject, ObjectListQuery, ObjectPage, ObjectVersionPage, key_segment, object_versions, objects,
    stored_key,
};
pub use parts::{
    PartPage, PieceStat, ValidatedPartList, completed, multipart_upload, parts, parts_after, pieces, pieces_of_version,
    precheck_part, validate_parts,
};
pub use permits::{authorize, is_bucket_name_taken, permitted_scope};
pub use principals::{Principal, PrincipalRef, principal};
pub use properties::{PropertyList, properties};
pub use retention::{RetentionStat, retention, retentions};
pub use search::search;
pub use secrets::{data_key, rotation, users_from};
pub use shares::{
    OutgoingSharePage, OutgoingShareStat, PendingShareStat, ShareStat, outgoing_shares, pending_shares,
    reachable_shares, shared, shares,
};
pub use slices::{PatchedStat, content, draft, patched_files, precheck_patch, slices};
pub use uploads::{
    ExtentPage, ExtentStat, UploadPage, UploadStat, extents, file_extents, finished, has_upload, losses, upload,
    uploads,
};
pub use versions::{TrashPage, TrashStat, UsageStat, VersionPage, VersionStat, stat_version, trash, usage, versions};

use std::collections::BTreeMap;

use super::response::Stat;
use super::rows::Server;
use super::{ClusterTime, Fault, Fence, FileId, FilePath, Rejection, ServerId, Sha256, UserId, Version, WallTime};

/// A value or a rejection for the user, or a storage fault.
pub type QueryResult<T> = Result<Result<T, Rejection>, Fault>;

/// The user and session that a login token identifies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginSession {
    pub user: UserId,
    pub username: String,
    pub admin: bool,
    /// Whether this user must accept shares from owners with whom the user has no group in common.
    pub asks_first: bool,
    /// The authoritative expiry time.
    pub expires_at: ClusterTime,
    /// The expiry time for display.
    pub wall_expires_at: WallTime,
    /// The time of last use, accurate to an hour.
    pub seen_at: ClusterTime,
    /// The session's id: the first 16 bytes of the token's hash.
    pub mark: [u8; 16],
    pub token_hash: Sha256,
}

/// Maximum entries per page, regardless of the requested limit.
pub const MAX_PAGE: usize = 1000;

/// A page of entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatPage {
    pub stats: Vec<Stat>,
    /// The cursor of the next page. A page may be empty and still have a successor, because the reads per page are
    /// bounded.
    pub next: Option<String>,
}

/// A lock as shown to its holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldLockStat {
    pub file_id: FileId,
    pub path: FilePath,
    pub fence: Fence,
    pub expires_at: WallTime,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockPage {
    pub locks: Vec<HeldLockStat>,
    pub next: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessMode {
    Read,
    Write,
}

/// Whether a user may do something with a file now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessDecision {
    pub allowed: bool,
    /// A human-readable explanation.
    pub reason: String,
    /// `None` for a directory, or if the user may not see the version.
    pub version: Option<Version>,
    /// The fencing token of the file's latest lock; 0 if it was never locked.
    pub fence: Fence,
}

/// The ring's order and all file servers, including those outside the ring.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RingSnapshot {
    pub copies: u32,
    /// The number of machines that must hold a new extent: the effective `min_copies`.
    pub required_machines: usize,
    pub order: Vec<ServerId>,
    pub servers: Vec<Server>,
}

impl RingSnapshot {
    #[doc(hidden)]
    pub fn redundancy(&self) -> crate::redundancy::RedundancyModel {
        let copies = usize::try_from(self.copies).unwrap_or(usize::MAX);
        crate::redundancy::RedundancyModel::new(self.servers.clone(), copies, self.required_machines)
    }

    /// The number of distinct machines of the servers that `counts` selects.
    pub fn machines(&self, counts: impl Fn(&Server) -> bool) -> usize {
        crate::placement::machines(self.servers.iter().filter(|server| counts(server))).len()
    }

    /// The servers that are in the ring, in its order.
    pub fn members(&self) -> Vec<&Server> {
        let known: BTreeMap<ServerId, &Server> = self.servers.iter().map(|server| (server.server_id, server)).collect();
        self.order.iter().filter_map(|id| known.get(id).copied()).collect()
    }
}
