//! The JSON types, error codes and tokens of the HTTP APIs.

pub use ringmaster_protocol::parse_sha256;

pub mod accounts {
    pub use ringmaster_protocol::accounts::{
        AddUserRequest as AddUser, AdminResetRequest as AdminReset, AuditEntry, AuditEntryList as Audit, AuditQuery,
        CallerInfo, ChangePasswordRequest as ChangePassword, CreateInviteRequest as MakeInvite,
        CreateInviteResponse as MadeInvite, EndSessionsRequest as EndSessions, InviteInfo, InviteList as Invites,
        LeaveShareRequest as LeaveShare, LoginMethodsResponse as WaysIn, LoginRequest as LogIn,
        OidcTokenRequest as IssuerToken, OneTimeCodeResponse as UserCode, RemoveUserRequest as RemoveUser,
        ResetUserRequest as ResetUser, RevokeInviteRequest as RevokeInvite, SessionInfo, SessionList as Sessions,
        SetAccountRequest as SetAccount, SetUserRequest as SetUser, SignupModeName as SignupMode,
        SignupRequest as Signup,
    };
}

pub mod admin {
    pub use ringmaster_protocol::admin::{
        AddMemberRequest as AddMember, BackupBlobQuery as BlobOfBackup, DrainRequest as Drain, FullPolicy,
        FullPolicyChange, HoldRequest as Hold, JoinTokenRequest as JoinTokenAsked, JoinTokenResponse as JoinTokenMade,
        MachineInfo as Machine, MemberProgress, MemberStage, MembersResponse as Members, NodeCheck, PolicyChange,
        PolicyResponse as Policy, RebalanceRequest as Rebalance, ReleaseHoldRequest as Release,
        RemoveMemberRequest as RemoveMember, RemoveServerRequest as Remove, ReplicaCheckResponse as ReplicaCheck,
        RestartRequest as Restart, RingPlan, RingPlanQuery, RingStatus, ScrubFailure, ScrubRequest as Scrub,
        ScrubResponse as Scrubbing, SetAddressRequest as SetAddress, TransferLeadershipRequest as Transfer,
    };
}

pub mod api {
    pub use ringmaster_protocol::api::{
        AccessModeName as AccessMode, AccessRequest, AccessResponse as AccessAnswer, AccountResponse as Account,
        BreakLockRequest as BreakLock, ClusterResponse as Cluster, DeleteRequest as Delete, EntryInfo as Stat,
        EntryKindName as Kind, EntryList as Listing, FileAtRisk, FileSelector as FileName, HeldLockInfo as HeldLock,
        HeldLockList as HeldLocks, IDEMPOTENCY_KEY, LOCK_TOKEN, LockDepth, LockInfo, LockRequest as Lock,
        LockResponse as Locked, LoginResponse as Login, MAX_JSON_BYTES, MTIME, MkdirRequest as Mkdir,
        MoveRequest as Move, NodeInfo, NodeRole, NodeSpaceLevel as NodeRoom, PendingDeletionInfo as ToDelete,
        PermissionName, REQUEST_ID, ROUTING, RenewLockRequest as Renew, ReplicaInfo, ReplicaRole,
        ReplicationResponse as Replication, RingInfo as Ring, ScrubProgressInfo as Checking,
        SecretRotationInfo as SecretChange, ServerInfo, ServerStateName as ServerState, SweepInfo, SweepName,
        SweepState, UnlockRequest as Unlock, format_time as time, parse_time,
    };
    pub use ringmaster_protocol::sharing::{
        SharePermission, ShareRequest as Share, ShareResponse as Granted, UnshareRequest as Unshare,
    };
}

pub mod batch {
    pub use ringmaster_protocol::batch::{
        BACKGROUND, BatchCopyReceipt as Stored, BatchDeleteResponse as BatchDeleted, BatchFailure,
        BatchReadRange as Part, BatchReadResponse as BatchRead, BatchWriteResponse as BatchAnswer, BatchedCopy,
        MAX_BYTES, MAX_COPIES, MAX_COPY_BYTES, REQUEST_IDS, TARGET_BYTES as ENOUGH_BYTES, read, read_deletions,
        read_parts, read_response as read_answer, write, write_deletions, write_parts, write_response as write_answer,
    };
}

pub mod blob {
    pub use ringmaster_protocol::blob::{
        BlobReceipt as Receipt, CopyBlobRequest as CopyRequest, CopyIdQuery as CopyQuery, InventoryCopy, InventoryItem,
        InventoryPage, InventoryQuery, MAX_INVENTORY_ITEMS, VerifyQuery,
    };

    pub mod headers {
        pub use ringmaster_protocol::blob::headers::{CLUSTER_ID, CODE, COPY_ID, EPOCH, REFUSAL, SERVER_ID, SHA256};
    }
}

pub mod capability {
    pub use ringmaster_protocol::capability::{
        Capability, CapabilityBearer as Bearer, CapabilityError, CapabilityMethod as Method,
        RequiredCapability as Demand,
    };
}

pub mod cluster_health {
    pub use ringmaster_protocol::cluster_health::{ClusterHealth, DataHealth, HealthLevel};
}

pub mod groups {
    pub use ringmaster_protocol::groups::{
        GroupInfo, GroupMemberInfo as GroupMember, GroupMemberList as GroupMembers, GroupMembersQuery as MembersQuery,
        GroupNameRequest as GroupName, GroupsResponse as Groups, RemoveGroupMemberRequest as RemoveGroupMember,
        SetGroupMemberRequest as SetGroupMember,
    };
}

pub mod health {
    pub use ringmaster_protocol::health::{FileServerHealth as Health, MAX_HEALTH_BYTES};
}

pub mod inventory {
    pub use ringmaster_protocol::inventory::{
        InventoryReport, InventoryResponse as InventoryAnswer, InventorySum, InventorySumResponse as InventoryAgreement,
    };
}

pub mod join {
    pub use ringmaster_protocol::join::{
        JoinRequest, JoinResponse as JoinAnswer, JoinToken, JoinTokenError as TokenError, MAX_JOIN_BYTES,
        SignedJoinToken as SignedToken,
    };
}

pub mod key_ring {
    pub use ringmaster_protocol::key_ring::{KeyRing, MAX_KEYS as MOST_KEYS};
}

pub mod keys {
    pub use ringmaster_protocol::keys::{
        CreateKeyRequest as MakeKey, CreateKeyResponse as MadeKey, KeyDetails, KeyInfo, KeyInfoList as Keys, KeyList,
        KeyRequest, LinkQuery, LinkVisitForm as Visit, decode_link as key_of, encode_link as link_of,
    };
}

pub mod links {
    pub use ringmaster_protocol::links::{
        CreateUploadLinkRequest as MakeUploadLink, LinkInfo, LinkKind, LinkList as Links,
        OutgoingShareInfo as GivenShare, OutgoingShareList as GivenShares, UploadLimits, UploadReceipt,
    };
}

pub mod problem {
    pub use ringmaster_protocol::problem::{Code, MEDIA_TYPE, Problem};
}

pub mod properties {
    pub use ringmaster_protocol::properties::{
        PropertiesResponse as Properties, PropertyInfo as Property, SetPropertiesRequest as SetProperties,
    };
}

pub mod registration {
    pub use ringmaster_protocol::registration::{
        DEFAULT_INVENTORY_MS, HeartbeatRequest, HeartbeatResponse as HeartbeatAnswer, RegisterRequest,
        RegisterResponse as RegisterAnswer, ScrubPass, ServerEntry,
    };
}

pub mod restore {
    pub use ringmaster_protocol::restore::{
        ContentIdList as Contents, EncodedRow as Row, RestoreContentQuery as Content, RestoreDoneRequest as Done,
        RestoreRowsRequest as Rows, RestoreStateName as State, RestoreStatusResponse as Status,
        RestoredRowCounts as Came, WrappedKeyInfo as DataKey,
    };
}

pub mod retention {
    pub use ringmaster_protocol::retention::{
        EffectiveRetentionInfo as Retained, OwnRetention, RetentionInfo as Retention, RetentionList as Retentions,
        SetRetentionRequest as SetRetention,
    };
}

pub mod safe_mode {
    pub use ringmaster_protocol::safe_mode::{
        LogPosition, SafeModeCause, SafeModeChange, SafeModeResponse as SafeMode,
    };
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
        PendingShareInfo as WaitingShare, PendingShareList as WaitingShares, ShareDecisionRequest as AnswerShare,
        ShareInfo, ShareList as Shares, SharePermission, ShareRequest as Share, ShareResponse as Granted,
        UnshareRequest as Unshare,
    };
}

pub mod shown {
    pub use ringmaster_protocol::escape::{
        escape_json as shown_json, escape_lines as shown_lines, escape_name as shown,
    };
}

pub mod sign_in {
    pub use ringmaster_protocol::sign_in::{
        COOKIE, LIFETIME_MS, MAX_CODE_BYTES as LONGEST_CODE, ProviderCallback as Came, SEAL_BYTES,
        SignInCookie as SignIn,
    };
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
        BeginPartsRequest as BeginParts, CompletePartsRequest as CompleteParts, DEFER_LENGTH, EXPIRES, EXTENSIONS,
        ExtentInfo, ExtentList as Extents, FILE_ID, FinishUploadRequest as Finish, LENGTH, MAX_SIZE, METADATA,
        MultipartUploadInfo as PartsInfo, OFFSET, OFFSET_OCTETS, PartInfo, PartListResponse as PartsPage,
        PartReference as NamedPart, RESUMABLE, SUPPORTED, UploadInfo, UploadList as Uploads,
        UploadTargetQuery as Target, VERSION,
    };
}

pub mod versions {
    pub use ringmaster_protocol::versions::{
        CopyFileRequest as Copy, EmptyTrashRequest as EmptyTrash, EmptyTrashResponse as Emptied,
        ReadFileQuery as ReadName, ReadTicket, RestoreTrashedRequest as RestoreTrashed,
        RestoreVersionRequest as RestoreVersion, SetQuotaRequest as Quota, TicketRequest as TicketFor, TrashEntry,
        TrashList as Trash, UsageInfo as Usage, UserInfo, UserList as Users, VersionInfo, VersionList as Versions,
        ZipQuery as ZipName,
    };
}

pub mod visit {
    pub use ringmaster_protocol::link_pass::{COOKIE, LIFETIME_MS, issue_pass as pass, verify_pass as is_pass};
}
