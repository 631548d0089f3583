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
pub struct Path {
    /// An index into [`FOLDERS`].
    pub folder: Option<u8>,
    /// An index into [`FILES`].
    pub file: Option<u8>,
}

impl Path {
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
    pub fn upwards(self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self), |path| path.parent())
    }

    /// Whether `other` is this path or below it.
    pub fn contains(self, other: Self) -> bool {
        other.upwards().any(|path| path == self)
    }
}

impl Display for Path {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(BASE)?;
        let names = [self.folder.map(|it| FOLDERS[usize::from(it)]), self.file.map(|it| FILES[usize::from(it)])];
        names.into_iter().flatten().try_for_each(|name| write!(f, "/{name}"))
    }
}

impl Debug for Path {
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
pub struct ETag {
    pub id: u64,
    pub version: u64,
}

impl Debug for ETag {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}-{}\"", self.id, self.version)
    }
}

/// The item that a change applies to, with the request's `If-Match` and `Lock-Token`.
#[derive(Clone, Copy)]
pub struct Target {
    pub path: Path,
    pub if_match: Option<ETag>,
    pub token: Option<Token>,
}

impl From<Path> for Target {
    fn from(path: Path) -> Self {
        Self { path, if_match: None, token: None }
    }
}

impl Debug for Target {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path)?;
        self.if_match.iter().try_for_each(|etag| write!(f, " if {etag:?}"))?;
        self.token.iter().try_for_each(|token| write!(f, " with {token:?}"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Create,
    Update,
    CreateOrUpdate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Permission {
    Read,
    Write,
}

#[derive(Clone, Copy, Debug)]
pub enum Call {
    /// A write, an update, or the commit of an upload.
    Write(Target, Mode, Content),
    /// Is refused like the write, but changes no file.
    BeginUpload(Target, Mode),
    /// The current version, or the given one.
    Read(Path, Option<u64>),
    Stat(Path),
    List(Path),
    MakeFolder(Path),
    Move {
        from: Target,
        to: Path,
    },
    Copy {
        from: Target,
        to: Path,
        replace: bool,
    },
    Delete {
        target: Target,
        recursive: bool,
        permanently: bool,
    },
    ListVersions(Path),
    RestoreVersion(Target, u64),
    ListTrash,
    RestoreTrashed {
        id: u64,
        to: Option<Path>,
    },
    /// One item, or all.
    EmptyTrash(Option<u64>),
    Lock {
        path: Path,
        token: Token,
        ttl: Duration,
        deep: bool,
    },
    Renew(Token, Duration),
    Unlock(Token),
    BreakLock(Path),
    Share(Path, User, Permission),
    Unshare(Path, User),
    /// Ends the operation's session.
    LogOut,
    /// Not a request: the state to which `RollBack` returns.
    Checkpoint,
    RollBack,
    /// Not a request: from now on, new versions of the existing files have numbers above this one.
    RaiseFloor(u64),
}

impl Call {
    pub const fn is_change(&self) -> bool {
        use Call::*;
        !matches!(self, BeginUpload(..) | Read(..) | Stat(_) | List(_) | ListVersions(_) | ListTrash)
    }
}

/// An item as a response describes it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Seen {
    pub path: Path,
    pub id: u64,
    /// `None` for a folder.
    pub version: Option<(u64, Content)>,
    /// The holder of its lock. Locks are compared only for `Stat` and `List`.
    pub locked_by: Option<User>,
    /// The fence of its lock.
    pub fence: Option<u64>,
}

impl Debug for Seen {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} id {}", self.path, self.id)?;
        self.version.iter().try_for_each(|(version, content)| write!(f, " v{version} {content:?}"))?;
        self.locked_by.iter().try_for_each(|user| write!(f, " locked by {user:?}"))?;
        self.fence.iter().try_for_each(|fence| write!(f, " with fence {fence}"))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Done,
    Item(Seen),
    /// The current content, from a protocol that reports neither the file id nor the version.
    Content(Content),
    /// In the order of their paths.
    Items(Vec<Seen>),
    /// The newest first.
    Versions(Vec<(u64, Content)>),
    /// Ids and former paths.
    Trash(Vec<(u64, Path)>),
    Emptied(u64),
    Fence(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success(Reply),
    /// Refused because of the state of the tree.
    Refused(Code),
    /// Nothing was changed, for a reason that says nothing about the tree.
    NoEffect,
    /// It takes effect once, at any time after its invocation, or never.
    Unknown,
}

/// A point in time since the run began. `order` distinguishes events with the same `time`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    pub time: Duration,
    pub order: u32,
}

/// One request, or all attempts with one idempotency key.
#[derive(Clone, Debug)]
pub struct Operation {
    pub client: u32,
    pub user: User,
    /// `None` for a session that lasts the whole run.
    pub session: Option<Session>,
    pub call: Call,
    pub invoked: Moment,
    /// For an unknown outcome, when the client stopped trying.
    pub returned: Moment,
    pub outcome: Outcome,
}

impl Operation {
    /// Whether it may have changed the tree, or reports something about it.
    pub(super) fn is_relevant(&self) -> bool {
        match self.outcome {
            Outcome::Success(_) | Outcome::Refused(_) => true,
            Outcome::NoEffect => false,
            Outcome::Unknown => self.call.is_change(),
        }
    }
}

impl Display for Operation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { client, user, session, call, invoked, returned, outcome } = self;
        let (invoked, returned) = (invoked.time.as_secs_f64(), returned.time.as_secs_f64());
        write!(f, "{invoked:.3}..{returned:.3} client-{client} {user:?} ")?;
        session.iter().try_for_each(|session| write!(f, "{session:?} "))?;
        write!(f, "{call:?} -> {outcome:?}")
    }
}
