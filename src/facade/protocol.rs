//! The JSON types, error codes and tokens of the HTTP APIs.

pub use ringmaster_protocol::parse_sha256;

pub mod accounts {
    pub use ringmaster_protocol::accounts::{
        AddUser, AdminReset, Audit, AuditEntry, AuditQuery, CallerInfo, ChangePassword, EndSessions, InviteInfo,
        Invites, IssuerToken, LeaveShare, LogIn, MadeInvite, MakeInvite, RemoveUser, ResetUser, RevokeInvite,
        SessionInfo, Sessions, SetAccount, SetUser, Signup, SignupMode, UserCode, WaysIn,
    };
}

pub mod admin {
    pub use ringmaster_protocol::admin::{
        AddMember, BlobOfBackup, Drain, FullPolicy, FullPolicyChange, Hold, JoinTokenAsked, JoinTokenMade, Machine,
        MemberProgress, MemberStage, Members, NodeCheck, Policy, PolicyChange, Rebalance, Release, Remove,
        RemoveMember, ReplicaCheck, Restart, RingPlan, RingPlanQuery, RingStatus, Scrub, ScrubFailure, Scrubbing,
        SetAddress, Transfer,
    };
}

pub mod api {
    pub use ringmaster_protocol::api::{
        AccessAnswer, AccessMode, AccessRequest, Account, BreakLock, Checking, Cluster, Delete, FileAtRisk, FileName,
        HeldLock, HeldLocks, IDEMPOTENCY_KEY, Kind, LOCK_TOKEN, Listing, Lock, LockDepth, LockInfo, Locked, Login,
        MAX_JSON_BYTES, MTIME, Mkdir, Move, NodeInfo, NodeRole, NodeRoom, PermissionName, REQUEST_ID, ROUTING, Renew,
        ReplicaInfo, ReplicaRole, Replication, Ring, SecretChange, ServerInfo, ServerState, Stat, SweepInfo, SweepName,
        SweepState, ToDelete, Unlock, parse_time, time,
    };
    pub use ringmaster_protocol::sharing::{Granted, Share, SharePermission, Unshare};
}

pub mod batch {
    pub use ringmaster_protocol::batch::{
        BACKGROUND, BatchAnswer, BatchDeleted, BatchFailure, BatchRead, BatchedCopy, ENOUGH_BYTES, MAX_BYTES,
        MAX_COPIES, MAX_COPY_BYTES, Part, REQUEST_IDS, Stored, read, read_answer, read_deletions, read_parts, write,
        write_answer, write_deletions, write_parts,
    };
}

pub mod blob {
    pub use ringmaster_protocol::blob::{
        CopyQuery, CopyRequest, InventoryCopy, InventoryItem, InventoryPage, InventoryQuery, MAX_INVENTORY_ITEMS,
        Receipt, VerifyQuery,
    };

    pub mod headers {
        pub use ringmaster_protocol::blob::headers::{CLUSTER_ID, CODE, COPY_ID, EPOCH, REFUSAL, SERVER_ID, SHA256};
    }
}

pub mod capability {
    pub use ringmaster_protocol::capability::{Bearer, Capability, CapabilityError, Demand, Method};
}

pub mod cluster_health {
    pub use ringmaster_protocol::cluster_health::{ClusterHealth, DataHealth, HealthLevel};
}

pub mod groups {
    pub use ringmaster_protocol::groups::{
        GroupInfo, GroupMember, GroupMembers, GroupName, Groups, MembersQuery, RemoveGroupMember, SetGroupMember,
    };
}

pub mod health {
    pub use ringmaster_protocol::health::{Health, MAX_HEALTH_BYTES};
}

pub mod inventory {
    pub use ringmaster_protocol::inventory::{InventoryAgreement, InventoryAnswer, InventoryReport, InventorySum};
}

pub mod join {
    pub use ringmaster_protocol::join::{JoinAnswer, JoinRequest, JoinToken, MAX_JOIN_BYTES, SignedToken, TokenError};
}

pub mod key_ring {
    pub use ringmaster_protocol::key_ring::{KeyRing, MOST_KEYS};
}

pub mod keys {
    pub use ringmaster_protocol::keys::{
        KeyDetails, KeyInfo, KeyList, KeyRequest, Keys, LinkQuery, MadeKey, MakeKey, Visit, key_of, link_of,
    };
}

pub mod links {
    pub use ringmaster_protocol::links::{
        GivenShare, GivenShares, LinkInfo, LinkKind, Links, MakeUploadLink, UploadLimits, UploadReceipt,
    };
}

pub mod problem {
    pub use ringmaster_protocol::problem::{Code, MEDIA_TYPE, Problem};
}

pub mod properties {
    pub use ringmaster_protocol::properties::{Properties, Property, SetProperties};
}

pub mod registration {
    pub use ringmaster_protocol::registration::{
        DEFAULT_INVENTORY_MS, HeartbeatAnswer, HeartbeatRequest, RegisterAnswer, RegisterRequest, ScrubPass,
        ServerEntry,
    };
}

pub mod restore {
    pub use ringmaster_protocol::restore::{Came, Content, Contents, DataKey, Done, Row, Rows, State, Status};
}

pub mod retention {
    pub use ringmaster_protocol::retention::{OwnRetention, Retained, Retention, Retentions, SetRetention};
}

pub mod safe_mode {
    pub use ringmaster_protocol::safe_mode::{LogPosition, SafeMode, SafeModeCause, SafeModeChange};
}

pub mod sealed {
    pub use ringmaster_protocol::sealed::{SEAL_BYTES, seal, unseal, unwrap, wrap};
}

pub mod secret {
    pub use ringmaster_protocol::secret::ClusterSecret;
}

pub mod setup {
    pub use ringmaster_protocol::setup::SetupCode;
}

pub mod sharing {
    pub use ringmaster_protocol::sharing::{
        AnswerShare, Granted, Share, ShareInfo, SharePermission, Shares, Unshare, WaitingShare, WaitingShares,
    };
}

pub mod shown {
    pub use ringmaster_protocol::shown::{shown, shown_json, shown_lines};
}

pub mod sign_in {
    pub use ringmaster_protocol::sign_in::{COOKIE, Came, LIFETIME_MS, LONGEST_CODE, SEAL_BYTES, SignIn};
}

pub mod signature {
    pub use ringmaster_protocol::signature::{SIGNATURE_BYTES, SigningKey, verify};
}

pub mod ticket {
    pub use ringmaster_protocol::ticket::{
        CLOCK_TOLERANCE_MS, LIFETIME_MS, PARAMETER, Ticket, TicketError, TicketHolder, TicketScope,
    };
}

pub mod uploads {
    pub use ringmaster_protocol::uploads::{
        BeginParts, CompleteParts, DEFER_LENGTH, EXPIRES, EXTENSIONS, ExtentInfo, Extents, FILE_ID, Finish, LENGTH,
        MAX_SIZE, METADATA, NamedPart, OFFSET, OFFSET_OCTETS, PartInfo, PartsInfo, PartsPage, RESUMABLE, SUPPORTED,
        Target, UploadInfo, Uploads, VERSION,
    };
}

pub mod versions {
    pub use ringmaster_protocol::versions::{
        Copy, Emptied, EmptyTrash, Quota, ReadName, ReadTicket, RestoreTrashed, RestoreVersion, TicketFor, Trash,
        TrashEntry, Usage, UserInfo, Users, VersionInfo, Versions, ZipName,
    };
}

pub mod visit {
    pub use ringmaster_protocol::visit::{COOKIE, LIFETIME_MS, is_pass, pass};
}
