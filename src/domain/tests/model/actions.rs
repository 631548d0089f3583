//! The actions from which random test sequences are generated.

use proptest::prelude::*;

use ringmaster_domain::Permission;

use crate::model::parts;

/// A path of at most three components, each one of three names, so that actions often hit the same paths.
pub(crate) type PathNames = Vec<String>;

/// The way in which an action refers to a file.
#[derive(Clone, Debug)]
pub(crate) enum Target {
    Path {
        owner: usize,
        names: PathNames,
    },
    /// One of the file ids that were returned so far, including those of deleted files.
    Seen(usize),
}

/// The lock token that an action presents.
#[derive(Clone, Debug)]
pub(crate) enum Token {
    None,
    /// The most recently issued token.
    Newest,
    /// Any issued token.
    Any(usize),
    /// A token that was never issued.
    Forged(u64),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Condition {
    None,
    Exists,
    /// The file's current version if true, otherwise a wrong version.
    Version(bool),
}

/// The kind of receipts that a commit carries.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Copies {
    Good,
    /// Receipts from an epoch that never existed.
    WrongEpoch,
    TooOld,
    /// A blob that was committed before.
    UsedBlob,
}

/// The property names to set, with the lengths of their values, and the names to remove.
#[derive(Clone, Debug)]
pub(crate) struct PropertyChange {
    pub(crate) set: Vec<(char, usize)>,
    pub(crate) remove: Vec<char>,
    pub(crate) token: Token,
    pub(crate) condition: Condition,
}

/// A directory's `versions_keep`, `versions_ms` and `trash_ms`.
pub(crate) type RetentionValues = (Option<u32>, Option<u64>, Option<u64>);

/// The file that an upload creates or updates.
#[derive(Clone, Debug)]
pub(crate) enum UploadTarget {
    Write { owner: usize, names: PathNames },
    Update { target: Target, token: Token, condition: Condition },
}

/// A request for an S3 folder object.
#[derive(Clone, Debug)]
pub(crate) enum FolderAction {
    Put { owner: usize, names: PathNames, content_type: &'static str, exists: Option<bool> },
    Tag { target: Target, tag: Option<char> },
    Delete { target: Target },
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Folder(FolderAction),
    Mkdir {
        owner: usize,
        names: PathNames,
    },
    Write {
        owner: usize,
        names: PathNames,
        copies: Copies,
    },
    Update {
        target: Target,
        token: Token,
        condition: Condition,
        copies: Copies,
    },
    Move {
        target: Target,
        owner: usize,
        names: PathNames,
        token: Token,
    },
    Delete {
        target: Target,
        recursive: bool,
        token: Token,
        condition: Condition,
        permanently: bool,
    },
    Copy {
        target: Target,
        owner: usize,
        names: PathNames,
    },
    /// Restores the version that is `by` versions older than the current one.
    RestoreVersion {
        target: Target,
        by: u64,
        token: Token,
        condition: Condition,
    },
    /// Restores a known id from the trash, to its original path or to `names`.
    RestoreTrashed {
        seen: usize,
        names: Option<PathNames>,
    },
    /// Purges one entry, or the whole trash.
    EmptyTrash {
        seen: Option<usize>,
    },
    SetProperties {
        target: Target,
        change: PropertyChange,
    },
    SetRetention {
        target: Target,
        values: RetentionValues,
    },
    Begin {
        aim: UploadTarget,
    },
    BeginAgain {
        sent: usize,
    },
    /// Adds extents of these sizes and a tail, at the correct offset if `right` is set.
    Add {
        sent: usize,
        extents: Vec<u64>,
        tail: u64,
        right: bool,
        copies: Copies,
    },
    AddAgain {
        sent: usize,
    },
    /// Finishes an upload with its original target or with `aim`. The flags select a correct or wrong loss counter and
    /// size.
    Finish {
        sent: usize,
        aim: Option<UploadTarget>,
        losses_current: bool,
        size_matches: bool,
    },
    Abort {
        sent: usize,
    },
    Pin {
        sent: usize,
    },
    Parts(parts::PartAction),
    Share {
        target: Target,
        with: usize,
        permission: Permission,
    },
    Unshare {
        target: Target,
        with: usize,
    },
    LeaveShare {
        target: Target,
    },
    JoinGroup {
        group: usize,
        member: usize,
        manager: bool,
    },
    LeaveGroup {
        group: usize,
        member: usize,
    },
    Lock {
        target: Target,
        ttl_ms: u64,
        /// Whether a directory's lock covers its whole subtree.
        deep: bool,
    },
    Renew {
        token: Token,
        ttl_ms: u64,
    },
    Unlock {
        token: Token,
    },
    BreakLock {
        target: Target,
    },
    Wait {
        ms: u64,
    },
    Expire {
        limit: u32,
    },
    Reap {
        limit: u32,
    },
    Server {
        name: usize,
    },
    Down {
        name: usize,
    },
    Full {
        name: usize,
        full: bool,
    },
    Copies {
        copies: u32,
    },
}

/// An action, its user, and optionally one of a few operation ids.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) user: usize,
    pub(crate) act: Action,
    pub(crate) operation: Option<(usize, u8)>,
    /// See `Operation::keeps_parents`. Without an operation it has no effect.
    pub(crate) keeps_parents: bool,
}

impl Step {
    pub(crate) fn uses_old_blob(&self) -> bool {
        let copies = match &self.act {
            Action::Write { copies, .. } | Action::Update { copies, .. } | Action::Add { copies, .. } => Some(copies),
            _ => None,
        };
        matches!(copies, Some(Copies::UsedBlob))
    }
}

pub(crate) const USERS: usize = 3;
/// Groups are numbered after the users.
pub(crate) const GROUPS: usize = 2;
pub(crate) const SERVERS: usize = 4;

fn names(min: usize) -> impl Strategy<Value = PathNames> {
    proptest::collection::vec(prop_oneof![Just("a"), Just("b"), Just("a-b")].prop_map(str::to_owned), min..=3)
}

fn target() -> impl Strategy<Value = Target> {
    prop_oneof![
        3 => (0..USERS, names(0)).prop_map(|(owner, names)| Target::Path { owner, names }),
        2 => (0..1000_usize).prop_map(Target::Seen),
    ]
}

fn token() -> impl Strategy<Value = Token> {
    prop_oneof![
        4 => Just(Token::None),
        3 => Just(Token::Newest),
        1 => (0..1000_usize).prop_map(Token::Any),
        1 => (0..5_u64).prop_map(Token::Forged),
    ]
}

fn condition() -> impl Strategy<Value = Condition> {
    prop_oneof![
        4 => Just(Condition::None),
        1 => Just(Condition::Exists),
        1 => any::<bool>().prop_map(Condition::Version),
    ]
}

fn copies() -> impl Strategy<Value = Copies> {
    prop_oneof![
        9 => Just(Copies::Good),
        1 => Just(Copies::WrongEpoch),
        1 => Just(Copies::TooOld),
        1 => Just(Copies::UsedBlob),
    ]
}

fn property_change() -> impl Strategy<Value = PropertyChange> {
    let name = || prop_oneof![Just('p'), Just('q'), Just('r')];
    // Two of the longest values together exceed the limit.
    let length = prop_oneof![3 => 0..5_usize, 1 => Just(40_000)];
    let set = proptest::collection::vec((name(), length), 0..3);
    (set, proptest::collection::vec(name(), 0..2), token(), condition())
        .prop_map(|(set, remove, token, condition)| PropertyChange { set, remove, token, condition })
}

fn values() -> impl Strategy<Value = RetentionValues> {
    let time = || proptest::option::of(prop_oneof![Just(0), Just(5000), Just(30_000)]);
    (proptest::option::of(0..4_u32), time(), time())
}

fn permission() -> impl Strategy<Value = Permission> {
    prop_oneof![Just(Permission::Read), Just(Permission::Write)]
}

fn group() -> impl Strategy<Value = usize> {
    USERS..USERS + GROUPS
}

pub(crate) fn aim() -> impl Strategy<Value = UploadTarget> {
    prop_oneof![
        3 => (0..USERS, names(1)).prop_map(|(owner, names)| UploadTarget::Write { owner, names }),
        2 => (target(), token(), condition())
            .prop_map(|(target, token, condition)| UploadTarget::Update { target, token, condition }),
    ]
}

/// Selects one of the uploads that were begun. The newest are usually still open.
fn sent() -> impl Strategy<Value = usize> {
    0..12_usize
}

fn uploads() -> impl Strategy<Value = Action> {
    let size = prop_oneof![8 => (1..4_u64).prop_map(|units| 64 * units), 1 => 0..200_u64];
    let tail = prop_oneof![4 => Just(0_u64), 1 => 0..64_u64];
    let usually_true = || proptest::bool::weighted(0.9);
    prop_oneof![
        4 => aim().prop_map(|aim| Action::Begin { aim }),
        1 => sent().prop_map(|sent| Action::BeginAgain { sent }),
        6 => (sent(), proptest::collection::vec(size, 0..4), tail, usually_true(), copies())
            .prop_map(|(sent, extents, tail, right, copies)| Action::Add { sent, extents, tail, right, copies }),
        1 => sent().prop_map(|sent| Action::AddAgain { sent }),
        4 => (sent(), proptest::option::weighted(0.3, aim()), usually_true(), usually_true())
            .prop_map(|(sent, aim, losses_current, size_matches)| Action::Finish { sent, aim, losses_current, size_matches }),
        1 => sent().prop_map(|sent| Action::Abort { sent }),
        1 => sent().prop_map(|sent| Action::Pin { sent }),
    ]
}

fn folders() -> impl Strategy<Value = FolderAction> {
    prop_oneof![
        2 => (0..USERS, names(1), prop_oneof![Just(""), Just("a/b")], any::<Option<bool>>())
            .prop_map(|(owner, names, content_type, exists)| FolderAction::Put { owner, names, content_type, exists }),
        1 => (target(), proptest::option::of(Just('t'))).prop_map(|(target, tag)| FolderAction::Tag { target, tag }),
        2 => target().prop_map(|target| FolderAction::Delete { target }),
    ]
}

fn act() -> impl Strategy<Value = Action> {
    let tree = prop_oneof![
        2 => (0..USERS, names(1)).prop_map(|(owner, names)| Action::Mkdir { owner, names }),
        6 => (0..USERS, names(0), copies())
            .prop_map(|(owner, names, copies)| Action::Write { owner, names, copies }),
        4 => (target(), token(), condition(), copies())
            .prop_map(|(target, token, condition, copies)| Action::Update { target, token, condition, copies }),
        4 => (target(), 0..USERS, names(0), token())
            .prop_map(|(target, owner, names, token)| Action::Move { target, owner, names, token }),
        4 => (target(), any::<bool>(), token(), condition(), any::<bool>()).prop_map(
            |(target, recursive, token, condition, permanently)| {
                Action::Delete { target, recursive, token, condition, permanently }
            }
        ),
        3 => (target(), 0..USERS, names(1)).prop_map(|(target, owner, names)| Action::Copy { target, owner, names }),
        3 => (target(), 0..4_u64, token(), condition())
            .prop_map(|(target, by, token, condition)| Action::RestoreVersion { target, by, token, condition }),
        3 => (0..1000_usize, proptest::option::weighted(0.3, names(1)))
            .prop_map(|(seen, names)| Action::RestoreTrashed { seen, names }),
        1 => proptest::option::weighted(0.8, 0..1000_usize).prop_map(|seen| Action::EmptyTrash { seen }),
        2 => (target(), property_change()).prop_map(|(target, change)| Action::SetProperties { target, change }),
        2 => (target(), values()).prop_map(|(target, values)| Action::SetRetention { target, values }),
        5 => (target(), 0..USERS + GROUPS, permission())
            .prop_map(|(target, with, permission)| Action::Share { target, with, permission }),
        1 => (target(), 0..USERS + GROUPS).prop_map(|(target, with)| Action::Unshare { target, with }),
        1 => target().prop_map(|target| Action::LeaveShare { target }),
        4 => folders().prop_map(Action::Folder),
        3 => (group(), 0..USERS, any::<bool>())
            .prop_map(|(group, member, manager)| Action::JoinGroup { group, member, manager }),
        1 => (group(), 0..USERS).prop_map(|(group, member)| Action::LeaveGroup { group, member }),
    ];
    let locks = prop_oneof![
        4 => (target(), 900..5000_u64, any::<bool>())
            .prop_map(|(target, ttl_ms, deep)| Action::Lock { target, ttl_ms, deep }),
        1 => (token(), 1000..5000_u64).prop_map(|(token, ttl_ms)| Action::Renew { token, ttl_ms }),
        1 => token().prop_map(|token| Action::Unlock { token }),
        1 => target().prop_map(|target| Action::BreakLock { target }),
    ];
    let jobs = prop_oneof![
        3 => (0..4000_u64).prop_map(|ms| Action::Wait { ms }),
        2 => (0..5_u32).prop_map(|limit| Action::Expire { limit }),
        3 => (0..80_u32).prop_map(|limit| Action::Reap { limit }),
        2 => (0..SERVERS).prop_map(|name| Action::Server { name }),
        2 => (0..SERVERS).prop_map(|name| Action::Down { name }),
        1 => (0..SERVERS, any::<bool>()).prop_map(|(name, full)| Action::Full { name, full }),
        1 => (0..7_u32).prop_map(|copies| Action::Copies { copies }),
    ];
    prop_oneof![6 => tree, 2 => locks, 3 => jobs, 4 => uploads(), 4 => parts::act().prop_map(Action::Parts)]
}

fn step() -> impl Strategy<Value = Step> {
    let operation = proptest::option::weighted(0.3, (0..6_usize, 0..2_u8));
    (0..USERS, act(), operation, proptest::bool::weighted(0.1)).prop_map(|(user, act, operation, keeps_parents)| Step {
        user,
        act,
        operation,
        keeps_parents,
    })
}

/// A sequence of steps by random users.
pub(crate) fn step_sequence() -> impl Strategy<Value = Vec<Step>> {
    proptest::collection::vec(step(), 1..120)
}
