//! The replicated state machine. Later releases may add fields and variants to its rows, commands and results.

pub use ringmaster_domain::apply::apply;
pub use ringmaster_domain::check::check;
pub use ringmaster_domain::plan::plan;
pub use ringmaster_domain::{
    AccessKey, Admitted, Asked, BlobId, ClusterId, ClusterTime, Command, CommandResult as Answer, ContentId, CopyAt,
    CopyId, CopySum, Depth, Epoch, ExtentAt, Fault, Fence, FileId, FilePath, GroupId, HoldId, Incarnation, LockSeed,
    LogEntry, Md5, MemoryStore, NodeId, Outcome, Overlay, PathError, Permission, PolicyAsked, Proposal, PublicKey,
    ReadStore, Rejection, RejectionKind, Replica, Schema, Scope, Scoped, SecretId, ServerId, ServerUuid, Sha256,
    Stamped, Store, Table, TokenId, UserId, Version, WallTime, admit, check_frame, decode_answer, encode_answer, stamp,
};

/// The newest schema that this release knows: [`Schema::NEWEST`] as a number.
pub const SCHEMA_VERSION: u64 = Schema::NEWEST.0;

pub mod answer {
    pub use ringmaster_domain::response::{
        Access, CommandResult as Answer, ContentStat, LockStat, Outcome, Rejection, RejectionKind, ReplicaStat, Stat,
        decode_answer, encode_answer,
    };
}

pub mod apply {
    pub use super::SCHEMA_VERSION;
    pub use ringmaster_domain::apply::apply;
}

pub mod attributes {
    pub use ringmaster_domain::attributes::{Algorithm, Attributes, Checksum, Description, NamedText, Tags};
}

pub mod audit {
    pub use ringmaster_domain::audit::hash;
}

pub mod check {
    pub use ringmaster_domain::check::{Violation, check};
}

pub mod command {
    #[cfg(feature = "next-schema")]
    pub use ringmaster_domain::command::Label;
    pub use ringmaster_domain::command::{
        AddAccount, AddExtents, AddGroup, AddPieces, AdmitKey, AdvanceSweep, AnswerShare, AwaitReturn,
        BeginIdentifiedSession, BeginParts, BeginSession, BeginUpload, Bootstrap, BreakLock, CloseSession, Command,
        CompleteParts, Condemn, Confirm, CopyFile, CountDownload, Delete, Deleted, Drain, DropGroupMember, EmptyTrash,
        EndCredentials, EndSessions, EndUpload, Enroll, EnrollIdentity, Expire, FinishUpload, FollowRotation, HandOver,
        HeedIssuer, Hold, LeaveShare, LinkIdentity, Lock, MOST_ENDED, MakeInvite, MakeKey, Mkdir, Move, OpenSession,
        PinContent, PutPart, RaiseSchema, Raised, Reap, Recount, RegisterServer, Rehome, Release, RemoveAccount,
        RemoveGroup, RemoveServer, Renew, Report, ResetAdmin, ResetPassword, Restore, RestoreContent, RestoreDone,
        RestoreTrashed, RestoreVersion, RevokeInvite, RevokeKey, RotateSecret, ServerDown, ServerFull, SetAccount,
        SetAsksFirst, SetGroupMember, SetPassword, SetPolicy, SetProperties, SetQuota, SetRetention, SetTags, Share,
        Signup, StartSweep, StopSweep, TouchKey, TouchSession, Undrain, UnlinkIdentity, Unlock, Unshare, Update,
        WrapKey, Write,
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
    pub use ringmaster_domain::overlay::Overlay;
}

pub mod path {
    pub use ringmaster_types::path::{FilePath, MAX_COMPONENT_BYTES, MAX_COMPONENTS, MAX_PATH_BYTES, PathError};
}

pub mod placement {
    pub use ringmaster_domain::placement::{Candidate, InFlight, LevelBy, apart, choose};
}

pub mod plan {
    pub use ringmaster_domain::plan::{
        Absence, ClusterView as Scene, Expiries as Endings, ExtentRepair as Mend, GracePeriods as Patience, Observed,
        OwedExtent, Plan, RoundPosition, Task, Window, endings, hindrance, mend, plan, unable,
    };
}

pub mod plant {
    pub use ringmaster_types::injected_bug::{InjectedBug as Plant, is_injected as planted, is_possible, set};
}

pub mod proposal {
    pub use ringmaster_domain::proposal::{Admitted, LogEntry, MAX_ROWS, Proposal, Stamped, admit, check_frame, stamp};
}

pub mod query {
    #[cfg(feature = "next-schema")]
    pub use ringmaster_domain::query::label;
    pub use ringmaster_domain::query::{
        AbsencePage, AccessDecision, AccessMode, Asked, AtRisk, AuditPage, AuditStat, BlobRange, ExtentPage,
        ExtentStat, GroupPage, GroupStat, Heard, Held, HeldCopy, HeldLock, Judged, KeyStat, LockPage, MAX_PAGE,
        Maintenance as Upkeep, MemberStat, Missing, Object, ObjectPage, Page, PartPage, PartsStat, PieceStat,
        PropertyList, Reporter, RetentionStat, Ring, ServerSignal, Session, SessionStat, ShareStat, Signal, Standing,
        StandingKey, StandingLock, Surplus, ToDelete, TrashPage, TrashStat, UploadPage, UploadStat, UsageStat,
        UserPage, UserStat, VersionPage, VersionStat, Viewer, WaitingShare, Wanted, absence, access, access_key,
        access_keys, agrees, all, answer_again, at_risk, audit, audit_head, cluster_info, cluster_time, completed,
        data_key, due, extent, extents, file_extents, finished, full_path, group_members, groups, groups_of,
        has_upload, heard, holders, invites, is_named, is_restoring, is_unused, judge_parts, list, locks, losses,
        may_sign_up, member_key, missing, missing_contents, objects, opened_at, operation, parts, parts_after, pieces,
        policy, precheck_part, precheck_update, precheck_write, properties, restore, retention, retentions, ring,
        rotation, schema, server, servers, session, session_called, sessions, shared, shares, signal, standing, stat,
        stat_version, surplus, trash, trash_pending, upkeep, upload, upload_in_parts, uploads, usage, user_by_id,
        user_by_identity, user_by_name, user_stat, users, users_from, versions, waiting,
    };
}

pub mod record {
    pub use ringmaster_types::record::Schema;
}

pub mod restored {
    pub use ringmaster_domain::restored::{BackedUp, GAP, Piece, RESTORING, blobs, content, is_backed_up, piece};
}

pub mod rows {
    pub use ringmaster_domain::rows::{
        AuditRow, AuditState, BIN, ClusterInfo, Completing, Content, ContentState, DOOMED, Done, Doubt, Entry,
        EntryKind, Extent, FIRST_FILE_ID, File, FileVersion, Garbage, Grant, Group, GroupMember, Hold, Identity,
        Invite, Kept, KeptContent, KeptEntry, KeptLock, KeptPlace, Layout, LinkTerms, Lock, MemberKey, NO_PARENT,
        NO_PASSWORD, OldVersion, OneTimeCode, Part, PartDigest, Parts, Piece, Pieces, Pin, Placement, ProgramKey,
        Property, PropertyRow, PropertySum, Recount, Removal, Repair, RepairReason, Restore, Retention, Rotation, Run,
        Server, ServerState, Span, Sweep, SweepKind, Tally, Token, ToldContent, Trashed, Upload, Usage, UsedToken,
        User, WrappedKey,
    };
}

pub mod store {
    pub use ringmaster_domain::store::{Fault, ReadStore, Row, Store, Table};
}

pub mod terms {
    pub use ringmaster_domain::terms::{
        Admission, EXTENT_UNIT, Etag, FileRef, LockProof, MAX_COPIES_LISTED, MAX_EXTENTS_ADDED, MAX_PARTS,
        MAX_PIECES_ADDED, MAX_REHOMES, MAX_RESTORED, NewContent, NewExtent, NewHome, NewLock, NewPiece, Operation,
        PasswordProof, PathRef, Policy, Precondition, Purpose, Receipt, Replace, RestoredRow, SignupMode, Slot,
    };
}
