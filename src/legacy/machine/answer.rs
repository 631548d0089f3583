use super::{Epoch, Fence, FileId, Permission, ServerId, UserId, WallTime};

pub(crate) type Answer = Result<Outcome, Rejection>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Done,
    User { user_id: UserId, username: String, admin: bool },
    Session { expires_at: WallTime },
    Granted { file_id: FileId, username: String, permission: Permission },
    Locked { file_id: FileId, fence: Fence, expires_at: WallTime },
    Server { server_id: ServerId, epoch: Epoch },
    Progress { rows: u32, more: bool },
    Rehomed { refused: Vec<u32> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub kind: RejectionKind,
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum RejectionKind {
    InvalidRequest,
    InvalidPath,
    Unauthenticated,
    Forbidden,
    NotFound,
    AlreadyExists,
    NotEmpty,
    VersionConflict,
    IdempotencyKeyReused,
    Locked,
    TooManyRequests,
    NoFileServer,
    StorageFull,
    StaleReceipt,
    StaleState,
    Restoring,
}

impl RejectionKind {
    pub(crate) const fn is_final(self) -> bool {
        !matches!(
            self,
            Self::StaleReceipt | Self::StaleState | Self::NoFileServer | Self::StorageFull | Self::Restoring
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Access {
    Read,
    Write,
    Owner,
}
