//! The replicated state machine. Later releases may add fields and variants to its rows, commands and results.

pub use ringmaster_domain::apply::apply;
pub use ringmaster_domain::check::check;
pub use ringmaster_domain::plan::plan;
pub use ringmaster_domain::{
    AccessKey, AccessScope as Scope, AdmittedProposal as Admitted, BlobId, ClusterId, ClusterTime, Command,
    CommandResult as Answer, ContentId, CopyAt, CopyId, CopySum, Depth, Epoch, ExtentAt, Fault, Fence, FileId,
    FilePath, FingerprintInput as Asked, GroupId, HoldId, Incarnation, LockSeed, LogEntry, Md5, MemoryStore, NodeId,
    Outcome, PathError, Permission, PolicyUpdate as PolicyAsked, Proposal, PublicKey, ReadStore, Rejection,
    RejectionKind, Replica, Schema, ScopedStore as Scoped, SecretId, ServerId, ServerUuid, Sha256,
    StampedProposal as Stamped, Store, StoreOverlay as Overlay, Table, TokenId, UserId, Version, WallTime, admit,
    check_frame, decode_result as decode_answer, encode_result as encode_answer, stamp,
};

/// The newest schema that this release knows: [`Schema::NEWEST`] as a number.
pub const SCHEMA_VERSION: u64 = Schema::NEWEST.0;

pub mod answer {
    pub use ringmaster_domain::response::{
        AccessLevel as Access, CommandResult as Answer, ContentStat, LockStat, Outcome, Rejection, RejectionKind,
        ReplicaStat, Stat, decode_result as decode_answer, encode_result as encode_answer,
    };
}

pub mod apply {
    pub use super::SCHEMA_VERSION;
    pub use ringmaster_domain::apply::apply;
}

pub mod attributes {
    pub use ringmaster_domain::attributes::{
        ChecksumKind as Algorithm, ClientChecksum as Checksum, NamedText, ReplacementMetadata as Description, Tags,
        VersionAttributes as Attributes,
    };
}

pub mod audit {
    pub use ringmaster_domain::audit::hash;
}

pub mod check {
    pub use ringmaster_domain::check::{InvariantViolation as Violation, check};
}

pub mod command {
    #[cfg(feature = "next-schema")]
    pub use ringmaster_domain::command::Label;
    pub use ringmaster_domain::command::{
        AddAccount, AddExtents, AddGroup, AddPieces, AdmitKey, AdvanceSweep, AnswerShare, AwaitReturn,
        BeginIdentifiedSession, BeginParts, BeginSession, BeginUpload, Bootstrap, BreakLock, CloseSession, Command,
        CompleteParts, Condemn, Confirm, CopyFile, CountDownload, Delete, Deleted, Drain, DropGroupMember, EmptyTrash,
        EndCredentials, EndSessions, EndUpload, Enroll, EnrollIdentity, Expire, FinishUpload, FollowRotation, HandOver,
        HeedIssuer, Hold, LeaveShare, LinkIdentity, Lock, MAX_REVOKED_USERS as MOST_ENDED, MakeInvite, MakeKey, Mkdir,
        Move, OpenSession, PinContent, PutPart, RaiseSchema, Reap, Recount, RegisterServer, Rehome, Release,
        RemoveAccount, RemoveGroup, RemoveServer, Renew, Report, ResetAdmin, ResetPassword, Restore, RestoreContent,
        RestoreDone, RestoreTrashed, RestoreVersion, RevokeInvite, RevokeKey, RotateSecret, ServerDown, ServerFull,
        SetAccount, SetAsksFirst, SetGroupMember, SetPassword, SetPolicy, SetProperties, SetQuota, SetRetention,
        SetTags, Share, Signup, StartSweep, StopSweep, TargetSchema as Raised, TouchKey, TouchSession, Undrain,
        UnlinkIdentity, Unlock, Unshare, Update, WrapKey, Write,
    };
}

pub mod ids {
    pub use ringmaster_types::ids::{
        AccessKey, BlobId, ClusterId, ClusterTime, ContentId, CopyAt, CopyId, Depth, Epoch, ExtentAt, Fence, FileId,
        GroupId, HoldId, Incarnation, LockSeed, Md5, NodeId, Permission, PublicKey, Replica, SecretId, ServerId,
        ServerUuid, Sha256, TokenId, UserId, Version, WallTime,
    };
}

pub mod memory {
    pub use ringmaster_domain::memory::MemoryStore;
}

pub mod overlay {
    pub use ringmaster_domain::overlay::StoreOverlay as Overlay;
}

pub mod path {
    pub use ringmaster_types::path::{FilePath, MAX_COMPONENT_BYTES, MAX_COMPONENTS, MAX_PATH_BYTES, PathError};
}

pub mod placement {
    pub use ringmaster_domain::placement::{
        BalanceMetric as LevelBy, InFlightPlacements as InFlight, PlacementCandidate as Candidate, choose,
        spread_by_zone as apart,
    };
}

pub mod plan {
    pub use ringmaster_domain::plan::{
        AbsencePhase as Absence, ClusterView as Scene, ExpiryPlan as Endings, ExtentRepair as Mend,
        GracePeriods as Patience, LeaderObservations as Observed, MaintenancePlan as Plan, MaintenanceTask as Task,
        PendingExtent as OwedExtent, RoundPosition, SweepWindow as Window, blocked_reason as hindrance,
        ineligibility_reasons as unable, plan, plan_expiry as endings, repair_plan as mend,
    };
}

pub mod plant {
    pub use ringmaster_types::injected_bug::{InjectedBug as Plant, is_injected as planted, is_possible, set};
}

pub mod proposal {
    pub use ringmaster_domain::proposal::{
        AdmittedProposal as Admitted, LogEntry, MAX_ROWS, Proposal, StampedProposal as Stamped, admit, check_frame,
        stamp,
    };
}

pub mod query {
    #[cfg(feature = "next-schema")]
    pub use ringmaster_domain::query::label;
    pub use ringmaster_domain::query::{
        AbsencePage, AccessDecision, AccessKeyStat as KeyStat, AccessMode, ActiveLock as StandingLock,
        AtRiskFile as AtRisk, AuditPage, AuditStat, BlobRange, ClaimsPreview as Heard, DeletionBacklog as ToDelete,
        ExtentPage, ExtentStat, GroupMemberStat as MemberStat, GroupPage, GroupStat, HeldLockStat as HeldLock,
        InventoryReporter as Reporter, ListedObject as Object, LockPage, LoginSession as Session, MAX_PAGE,
        MaintenanceBacklog as Upkeep, MissingCopies as Missing, MultipartUploadStat as PartsStat,
        ObjectListQuery as Wanted, ObjectPage, PartPage, PathLockState as Standing, PendingShareStat as WaitingShare,
        PieceStat, PropertyList, QueryResult as Asked, RepairSignal as Signal, ReportedBlob as Held,
        ReportedCopy as HeldCopy, RetentionStat, RingSnapshot as Ring, ServerSignal, SessionStat, ShareStat,
        StatPage as Page, StatusViewer as Viewer, SurplusCopies as Surplus, TrashPage, TrashStat, UploadPage,
        UploadStat, UsageStat, UserPage, UserStat, ValidAccessKey as StandingKey, ValidatedPartList as Judged,
        VersionPage, VersionStat, absence, access, access_key, access_keys, all, at_risk, audit, audit_head,
        backlog as upkeep, claims_preview as heard, cluster_info, cluster_time, completed, data_key, due, extent,
        extents, file_extents, finished, full_path, group_members, groups, groups_of, has_upload, holders,
        inventory_matches as agrees, invites, is_referenced as is_named, is_restoring, is_unused, list,
        lock_state as standing, locks, losses, may_sign_up, member_key, missing, missing_contents,
        multipart_upload as upload_in_parts, objects, opened_at, operation, original_result as answer_again, parts,
        parts_after, pending_shares as waiting, pieces, policy, precheck_part, precheck_update, precheck_write,
        properties, restore, retention, retentions, ring, rotation, schema, server, servers, session,
        session_by_id as session_called, sessions, shared, shares, signal, stat, stat_version, surplus, trash,
        trash_pending, upload, uploads, usage, user_by_id, user_by_identity, user_by_name, user_stat, users,
        users_from, validate_parts as judge_parts, versions,
    };
}

pub mod record {
    pub use ringmaster_types::record::Schema;
}

pub mod restored {
    pub use ringmaster_domain::restored::{
        BackupExtentFilter as BackedUp, BackupRow as Piece, GAP, RESTORING, blobs, content, decode_row as piece,
        is_backed_up,
    };
}

pub mod rows {
    pub use ringmaster_domain::rows::{
        AccessKeyRow as ProgramKey, AccountRemoval as Removal, AuditRow, AuditState, ClusterInfo, Content,
        ContentLayout as Layout, ContentPin as Pin, ContentState, Entry, EntryKind, Extent, ExtentTotals as Run,
        FIRST_FILE_ID, File, FileVersion, GarbageHold as Hold, GarbageRow as Garbage, Grant, Group, GroupMember,
        IdempotencyRecord as Done, Invite, LinkTerms, Lock, MemberKey, MultipartCompletion as Completing,
        MultipartState as Parts, NO_PARENT, NO_PASSWORD, OidcIdentity as Identity, OldVersion, OneTimeCode, Part,
        PartDigest, Piece, PieceTotals as Pieces, Placement, Property, PropertyRow, PropertyTotals as PropertySum,
        QueuedRepair as Repair, REAP_PARENT as DOOMED, RecountProgress as Recount, RepairReason, ReplicaTally as Tally,
        RestoreProgress as Restore, Retention, SecretRotation as Rotation, Server, ServerState, SessionRow as Token,
        StoredContentDetails as ToldContent, StoredResult as Kept, StoredResultContent as KeptContent,
        StoredResultEntry as KeptEntry, StoredResultLocation as KeptPlace, StoredResultLock as KeptLock,
        SubtreeSpan as Span, Sweep, SweepKind, TRASH_PARENT as BIN, TrashedEntry as Trashed,
        UnconfirmedCopies as Doubt, Upload, Usage, UsedToken, User, WrappedKey,
    };
}

pub mod store {
    pub use ringmaster_domain::store::{Fault, ReadStore, Row, Store, Table};
}

pub mod terms {
    pub use ringmaster_domain::terms::{
        EXTENT_UNIT, Etag, FileRef, LockProof, MAX_COPIES_LISTED, MAX_EXTENTS_ADDED, MAX_PARTS, MAX_PIECES_ADDED,
        MAX_REHOMES, MAX_RESTORED_ROWS as MAX_RESTORED, NewContent, NewExtent, NewLock, NewPiece, Operation,
        PasswordProof, PathRef, Policy, Precondition, Receipt, ReplaceConditions as Replace,
        ReplicaSetChange as NewHome, ReplicaSlot as Slot, RestoredRow, SignupAdmission as Admission, SignupMode,
        UploadPurpose as Purpose,
    };
}
