//! Within what bounds a program acts for its user.
//!
//! The store that a command or a query runs over tells them (`ReadStore::scope`), and the rules judge by them where they
//! judge everybody's rights. So whatever is added here is within the bounds without a word of its own. Each handler could
//! compare paths instead; the next one would forget to.

use super::response::Access;
use super::store::{CommandWork, Row};
use super::{AccessKey, ClientRequest, Fault, FileId, Permission, ReadStore, RequestOrigin, Table, UserId};

/// What an access key lets a program do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope {
    pub key: AccessKey,
    /// Whose it is. It reaches nothing that this user does not.
    pub user: UserId,
    /// It reaches this file, or this directory and what is below it, wherever it is moved; nothing where it reaches all that
    /// its user does.
    pub bound_to: Option<FileId>,
    pub permission: Permission,
    /// The key is an upload link: it creates files in `bound_to` within the link's limits, and changes nothing else.
    pub upload_only: bool,
    /// The key may change bucket settings, publish, delete versions and bypass governance.
    pub manage: bool,
    /// Who sent the request. It differs from `user` if the request is delegated, and is user 0 if it is anonymous.
    pub author: UserId,
    /// The bucket whose policy has been evaluated for this request, with the full context that S3 provides.
    pub authorized_in: Option<FileId>,
}

impl Scope {
    /// The scope of a request without credentials. User 0 has no account, so it reaches nothing unless a permit delegates it.
    pub const ANONYMOUS: Self = Self {
        key: AccessKey(0),
        user: UserId(0),
        bound_to: None,
        permission: Permission::Write,
        upload_only: false,
        manage: false,
        author: UserId(0),
        authorized_in: None,
    };

    /// The user who sent the request; `None` if it is anonymous.
    pub fn requester(&self) -> Option<UserId> {
        (self.author != Self::ANONYMOUS.author).then_some(self.author)
    }

    /// Whether the request runs as a bucket's owner on behalf of somebody else.
    pub fn is_delegated(&self) -> bool {
        self.author != self.user
    }

    /// Whether it reaches, for this user, what is in all of these directories.
    pub(crate) fn holds(&self, user: UserId, above: &[FileId]) -> bool {
        self.user == user && self.bound_to.is_none_or(|top| above.contains(&top))
    }

    /// What it leaves of its user's right. It never is the owner's own.
    pub(crate) fn limit(&self, access: Access) -> Access {
        match self.permission {
            Permission::Read => Access::Read,
            Permission::Write => access.min(Access::Write),
        }
    }
}

/// A store as it is to whoever acts within a scope.
pub struct Scoped<'a> {
    store: &'a dyn ReadStore,
    scope: Option<Scope>,
    origin: RequestOrigin<'a>,
}

impl<'a> Scoped<'a> {
    pub fn new(store: &'a dyn ReadStore, scope: Scope) -> Self {
        Self { store, scope: Some(scope), origin: store.origin() }
    }

    /// The store as one request sees it. A logged-in user has no scope, and an S3 request has no `client`.
    #[doc(hidden)]
    pub fn for_request(store: &'a dyn ReadStore, scope: Option<Scope>, client: Option<&'a ClientRequest<'a>>) -> Self {
        Self { store, scope, origin: client.map_or(RequestOrigin::Unknown, RequestOrigin::Client) }
    }

    /// To judge what a user who did not send this request may do from somewhere.
    pub(crate) fn for_absent_user(store: &'a dyn ReadStore) -> Self {
        Self { store, scope: None, origin: RequestOrigin::Absent }
    }

    /// Without any bounds: to judge what others may do, or the user of a key in person.
    pub(crate) fn whole(store: &'a dyn ReadStore) -> Self {
        Self { store, scope: None, origin: store.origin() }
    }
}

impl ReadStore for Scoped<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.store.get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        self.store.scan(table, from, to, limit)
    }

    fn origin(&self) -> RequestOrigin<'_> {
        self.origin
    }

    fn work(&self) -> Option<&CommandWork> {
        self.store.work()
    }

    fn scope(&self) -> Option<&Scope> {
        self.scope.as_ref()
    }
}
