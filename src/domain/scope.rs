//! The restrictions under which an access key acts for its user.
//!
//! The store of a command or query supplies the scope (`ReadStore::scope`), and the rules apply it together with all
//! other permissions. New commands and queries therefore obey it automatically, whereas a path check in each handler
//! could be forgotten.

use super::response::AccessLevel;
use super::store::{CommandWork, Row};
use super::{AccessKey, ClientRequest, Fault, FileId, Permission, ReadStore, RequestOrigin, Table, UserId};

/// The permissions of a request that is made with an access key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessScope {
    pub key: AccessKey,
    /// The key's user. The key never has more access than this user.
    pub user: UserId,
    /// The file or subtree to which the key is restricted, wherever it is moved. `None` if the key covers everything
    /// that its user can access.
    pub bound_to: Option<FileId>,
    pub permission: Permission,
    /// The key is an upload link: it creates files in `bound_to` within the link's limits, and changes nothing else.
    pub upload_only: bool,
    /// The key may change bucket settings, publish, delete versions and bypass governance.
    pub manage: bool,
    /// Who sent the request; user 0 if it is anonymous. It differs from `user` if the request is *delegated*: a bucket
    /// policy or an ACL admits it, and it runs as the bucket's owner.
    pub author: UserId,
    /// The bucket whose policy has been evaluated for this request, with the full context that S3 provides.
    pub authorized_in: Option<FileId>,
}

impl AccessScope {
    /// The scope of a request without credentials. User 0 has no account, so the request can access nothing unless a
    /// bucket policy or an ACL admits it.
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

    /// Whether the scope belongs to `user` and covers an entry with these ancestors.
    pub(crate) fn covers(&self, user: UserId, ancestors: &[FileId]) -> bool {
        self.user == user && self.bound_to.is_none_or(|top| ancestors.contains(&top))
    }

    /// Caps the user's access at the key's permission. A key never has owner access.
    pub(crate) fn limit(&self, access: AccessLevel) -> AccessLevel {
        match self.permission {
            Permission::Read => AccessLevel::Read,
            Permission::Write => access.min(AccessLevel::Write),
        }
    }
}

/// A store that carries the scope and origin of a request.
pub struct ScopedStore<'a> {
    store: &'a dyn ReadStore,
    scope: Option<AccessScope>,
    origin: RequestOrigin<'a>,
}

impl<'a> ScopedStore<'a> {
    pub fn new(store: &'a dyn ReadStore, scope: AccessScope) -> Self {
        Self { store, scope: Some(scope), origin: store.origin() }
    }

    /// The store as one request sees it. A logged-in user has no scope, and an S3 request has no `client`.
    #[doc(hidden)]
    pub fn for_request(
        store: &'a dyn ReadStore,
        scope: Option<AccessScope>,
        client: Option<&'a ClientRequest<'a>>,
    ) -> Self {
        Self { store, scope, origin: client.map_or(RequestOrigin::Unknown, RequestOrigin::Client) }
    }

    /// A view for checking the rights of a user who did not send this request, independently of any connection.
    pub(crate) fn for_absent_user(store: &'a dyn ReadStore) -> Self {
        Self { store, scope: None, origin: RequestOrigin::Absent }
    }

    /// A view without a scope, for checking the rights of other users, or the full rights of the key's user.
    pub(crate) fn unscoped(store: &'a dyn ReadStore) -> Self {
        Self { store, scope: None, origin: store.origin() }
    }
}

impl ReadStore for ScopedStore<'_> {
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

    fn scope(&self) -> Option<&AccessScope> {
        self.scope.as_ref()
    }
}
