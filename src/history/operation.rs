//! The calls and responses of a history.

use std::fmt::{self, Debug, Display, Formatter};
use std::time::Duration;

use ringmaster_protocol::problem::Code;

/// The folder of each user that holds the checked tree. It is never moved or deleted.
pub const BASE: &str = "/w";
pub const FOLDERS: [&str; 3] = ["d", "e", "f"];
pub const FILES: [&str; 4] = ["a", "b", "c", "z"];

/// The base folder, a folder in it, or a file in either. A name determines the kind of its item.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ModelPath {
    /// An index into [`FOLDERS`].
    pub folder: Option<u8>,
    /// An index into [`FILES`].
    pub file: Option<u8>,
}

impl ModelPath {
    pub const BASE: Self = Self { folder: None, file: None };

    pub fn parse(text: &str) -> Option<Self> {
        let index = |names: &[&str], name| names.iter().position(|it| *it == name).map(|index| index as u8);
        let mut path = Self::BASE;
        for name in text.strip_prefix(BASE)?.split('/').skip(1) {
            match index(&FOLDERS, name) {
                Some(folder) if path == Self::BASE => path.folder = Some(folder),
                None if !path.is_file() => path.file = Some(index(&FILES, name)?),
                _ => return None,
            }
        }
        Some(path)
    }

    pub const fn is_file(self) -> bool {
        self.file.is_some()
    }

    pub fn parent(self) -> Option<Self> {
        match self {
            Self::BASE => None,
            Self { folder, file: Some(_) } => Some(Self { folder, file: None }),
            _ => Some(Self::BASE),
        }
    }

    /// This path and its ancestors, the nearest first.
    pub fn ancestors(self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self), |path| path.parent())
    }

    /// Whether `other` is this path or below it.
    pub fn contains(self, other: Self) -> bool {
        other.ancestors().any(|path| path == self)
    }
}

impl Display for ModelPath {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(BASE)?;
        let names = [self.folder.map(|it| FOLDERS[usize::from(it)]), self.file.map(|it| FILES[usize::from(it)])];
        names.into_iter().flatten().try_for_each(|name| write!(f, "/{name}"))
    }
}

impl Debug for ModelPath {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

macro_rules! numbers {
    ($($(#[$doc:meta])* $name:ident $prefix:literal;)+) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u32);

        impl Debug for $name {
            fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
                write!(f, "{}{}", $prefix, self.0)
            }
        }
    )+};
}

numbers! {
    /// Its debug text is its username.
    User "user";
    /// A session that is ended during the run.
    Session "session";
    /// A sequence of bytes.
    Content "content";
    /// One request for a lock, and the token that it was given.
    Token "token";
}

/// One version of one file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ModelETag {
    pub id: u64,
    pub version: u64,
}

impl Debug for ModelETag {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}-{}\"", self.id, self.version)
    }
}

/// The item that a change applies to, with the request's `If-Match` and `Lock-Token`.
#[derive(Clone, Copy)]
pub struct ModelTarget {
    pub path: ModelPath,
    pub if_match: Option<ModelETag>,
    pub token: Option<Token>,
}

impl From<ModelPath> for ModelTarget {
    fn from(path: ModelPath) -> Self {
        Self { path, if_match: None, token: None }
    }
}

impl Debug for ModelTarget {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path)?;
        self.if_match.iter().try_for_each(|etag| write!(f, " if {etag:?}"))?;
        self.token.iter().try_for_each(|token| write!(f, " with {token:?}"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelWriteMode {
    Create,
    Update,
    CreateOrUpdate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ModelPermission {
    Read,
    Write,
}

#[derive(Clone, Copy, Debug)]
pub enum ModelCall {
    /// A write, an update, or the commit of an upload.
    Write(ModelTarget, ModelWriteMode, Content),
    /// Is refused like the write, but changes no file.
    BeginUpload(ModelTarget, ModelWriteMode),
    /// The current version, or the given one.
    Read(ModelPath, Option<u64>),
    Stat(ModelPath),
    List(ModelPath),
    MakeFolder(ModelPath),
    Move {
        from: ModelTarget,
        to: ModelPath,
    },
    Copy {
        from: ModelTarget,
        to: ModelPath,
        replace: bool,
    },
    Delete {
        target: ModelTarget,
        recursive: bool,
        permanently: bool,
    },
    ListVersions(ModelPath),
    RestoreVersion(ModelTarget, u64),
    ListTrash,
    RestoreTrashed {
        id: u64,
        to: Option<ModelPath>,
    },
    /// One item, or all.
    EmptyTrash(Option<u64>),
    Lock {
        path: ModelPath,
        token: Token,
        ttl: Duration,
        deep: bool,
    },
    Renew(Token, Duration),
    Unlock(Token),
    BreakLock(ModelPath),
    Share(ModelPath, User, ModelPermission),
    Unshare(ModelPath, User),
    /// Ends the operation's session.
    LogOut,
    /// Not a request: the state to which `RollBack` returns.
    Checkpoint,
    RollBack,
    /// Not a request: from now on, new versions of the existing files have numbers above this one.
    RaiseFloor(u64),
}

impl ModelCall {
    pub const fn is_change(&self) -> bool {
        use ModelCall::*;
        !matches!(self, BeginUpload(..) | Read(..) | Stat(_) | List(_) | ListVersions(_) | ListTrash)
    }
}

/// An item as a response describes it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ObservedItem {
    pub path: ModelPath,
    pub id: u64,
    /// `None` for a folder.
    pub version: Option<(u64, Content)>,
    /// The holder of its lock. Locks are compared only for `Stat` and `List`.
    pub locked_by: Option<User>,
    /// The fence of its lock.
    pub fence: Option<u64>,
}

impl Debug for ObservedItem {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} id {}", self.path, self.id)?;
        self.version.iter().try_for_each(|(version, content)| write!(f, " v{version} {content:?}"))?;
        self.locked_by.iter().try_for_each(|user| write!(f, " locked by {user:?}"))?;
        self.fence.iter().try_for_each(|fence| write!(f, " with fence {fence}"))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModelReply {
    Done,
    Item(ObservedItem),
    /// The current content, from a protocol that reports neither the file id nor the version.
    Content(Content),
    /// In the order of their paths.
    Items(Vec<ObservedItem>),
    /// The newest first.
    Versions(Vec<(u64, Content)>),
    /// Ids and former paths.
    Trash(Vec<(u64, ModelPath)>),
    Emptied(u64),
    Fence(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallOutcome {
    Success(ModelReply),
    /// Refused because of the state of the tree.
    Refused(Code),
    /// Nothing was changed, for a reason that says nothing about the tree.
    NoEffect,
    /// It takes effect once, at any time after its invocation, or never.
    Unknown,
}

/// A point in time since the run began. `order` distinguishes events with the same `time`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventTime {
    pub time: Duration,
    pub order: u32,
}

/// One request, or all attempts with one idempotency key.
#[derive(Clone, Debug)]
pub struct RecordedOperation {
    pub client: u32,
    pub user: User,
    /// `None` for a session that lasts the whole run.
    pub session: Option<Session>,
    pub call: ModelCall,
    pub invoked: EventTime,
    /// For an unknown outcome, when the client stopped trying.
    pub returned: EventTime,
    pub outcome: CallOutcome,
}

impl RecordedOperation {
    /// Whether it may have changed the tree, or reports something about it.
    pub(super) fn is_relevant(&self) -> bool {
        match self.outcome {
            CallOutcome::Success(_) | CallOutcome::Refused(_) => true,
            CallOutcome::NoEffect => false,
            CallOutcome::Unknown => self.call.is_change(),
        }
    }
}

impl Display for RecordedOperation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { client, user, session, call, invoked, returned, outcome } = self;
        let (invoked, returned) = (invoked.time.as_secs_f64(), returned.time.as_secs_f64());
        write!(f, "{invoked:.3}..{returned:.3} client-{client} {user:?} ")?;
        session.iter().try_for_each(|session| write!(f, "{session:?} "))?;
        write!(f, "{call:?} -> {outcome:?}")
    }
}
