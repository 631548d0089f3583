//! The identity on whose behalf changes are proposed.

use std::sync::Arc;

use crate::hooks::DirectoryBug;
use ringmaster_domain::terms::Operation;
use ringmaster_domain::{AccessKey, ClientInfo, Command, Permit, Proposal, Sha256, UserId};

/// A user, with the credentials that each proposal carries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommandActor {
    pub(crate) user: UserId,
    /// The access key, if any. `apply` restricts each change to its scope.
    pub(super) key: Option<AccessKey>,
    /// The user's session, which `apply` checks again for each change. `None` for an access key.
    pub(super) session: Option<Sha256>,
    /// The actions that an S3 request needs on its bucket, which each commit authorises again.
    pub(super) permit: Option<Arc<Permit>>,
    /// The client of a request outside S3.
    pub(super) client: Option<Arc<ClientInfo>>,
}

impl CommandActor {
    /// The cluster itself.
    pub(crate) const NODE: Self = Self { user: UserId(0), key: None, session: None, permit: None, client: None };

    /// The actor for a commit that happens long after the credentials were checked. Returns the actor unchanged, unless
    /// a test has injected the bug that omits the session.
    pub(crate) fn for_commit(self) -> Self {
        Self { session: self.session.filter(|_| !DirectoryBug::SessionNotInCommit.is_injected()), ..self }
    }

    /// Builds a proposal. Without an `operation`, the command must be idempotent.
    pub(crate) fn proposal(&self, operation: Option<Operation>, command: impl Into<Command>) -> Proposal {
        let permit = self.permit.as_deref().cloned().map(Box::new);
        let client = self.client.as_deref().cloned().map(Box::new);
        Proposal { operation, key: self.key, session: self.session, permit, client, command: command.into() }
    }
}
