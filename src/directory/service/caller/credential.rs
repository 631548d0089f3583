//! The credentials of a request, and their verification against the state.

use std::sync::Arc;

use subtle::ConstantTimeEq as _;

use super::CommandActor;
use ringmaster_domain::query::{self, LoginSession, QueryResult, ValidAccessKey};
use ringmaster_domain::{
    AccessKey, AccessScope, ClientInfo, ClusterTime, Fault, Permit, ReadStore, Sha256, UserId, WallTime,
};
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::sealed::unseal;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::ticket::CLOCK_TOLERANCE_MS;

/// The credential that a request presents.
#[derive(Clone, Debug)]
pub enum CallerCredential {
    /// SHA-256 of a login token.
    Token(Sha256),
    /// A ticket from a node that has checked the session. Its signature is already verified.
    Ticket { user: UserId, session: [u8; 16] },
    /// An access key, whose secret was sent or used to sign the request.
    Key(AccessKey, SecretKey),
    /// A public link, whose URL contains the id and the secret of an access key.
    Link(AccessKey, SecretKey),
    /// An unsigned S3 request.
    Anonymous,
}

/// The secret of an access key. `Debug` hides it from logs.
#[derive(Clone)]
pub struct SecretKey(pub Arc<str>);

impl std::fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SecretKey")
    }
}

/// The identity that results from a verified credential.
#[derive(Clone, Debug)]
pub(crate) struct AuthenticatedUser {
    /// The user as whom the request runs. This is the bucket's owner if a bucket policy or ACL grants the access on the
    /// owner's behalf.
    pub(crate) user: UserId,
    /// Always false for an access key.
    pub(crate) admin: bool,
    pub(super) method: AuthMethod,
    /// The permit of an S3 request, which lists the actions that it needs on its bucket, and the access scope that
    /// results from it.
    permitted: Option<(Arc<Permit>, AccessScope)>,
    pub(super) client: Option<Arc<ClientInfo>>,
}

#[derive(Clone, Debug)]
pub(super) enum AuthMethod {
    Login(LoginSession),
    Key(ValidAccessKey),
    Anonymous,
}

impl AuthenticatedUser {
    const fn new(user: UserId, admin: bool, method: AuthMethod) -> Self {
        Self { user, admin, method, permitted: None, client: None }
    }

    /// The user, with the credentials and the permit that every proposal for the user carries.
    pub(crate) fn actor(&self) -> CommandActor {
        let (key, session) = match &self.method {
            AuthMethod::Login(session) => (None, Some(session.token_hash)),
            AuthMethod::Key(key) => (Some(key.scope.key), None),
            AuthMethod::Anonymous => (None, None),
        };
        CommandActor {
            user: self.user,
            key,
            session,
            permit: self.permitted.as_ref().map(|(permit, _)| permit.clone()),
            client: self.client.clone(),
        }
    }

    /// The user against whose limits the request counts. All anonymous clients are user 0.
    pub(crate) fn sender(&self) -> UserId {
        self.scope().map_or(self.user, |scope| scope.author)
    }

    /// An anonymous client keeps the limits of an unauthenticated connection until it has been authorised.
    pub(super) const fn is_unauthorized_anonymous(&self) -> bool {
        matches!(self.method, AuthMethod::Anonymous) && self.permitted.is_none()
    }

    /// Checks the request's permit, if it has one, and enters the scope that results.
    pub(super) fn with_permit(
        self,
        store: &dyn ReadStore,
        permit: Option<Arc<Permit>>,
        now: AuthTime,
    ) -> QueryResult<Self> {
        let (Some(permit), Some(own)) = (permit, self.scope()) else { return Ok(Ok(self)) };
        let scope = query::permitted_scope(store, own, &permit, WallTime(now.wall_ms))?;
        Ok(scope.map(|scope| Self { user: scope.user, permitted: Some((permit, scope)), ..self }))
    }

    /// Whether this is an access key with a link's password, download limit or upload limits. Such a key is valid only
    /// as a link.
    const fn is_link_only(&self) -> bool {
        matches!(&self.method, AuthMethod::Key(ValidAccessKey { terms: Some(_), .. }))
    }

    /// The scope that restricts the request; `None` for a login session.
    pub(crate) const fn scope(&self) -> Option<AccessScope> {
        match (&self.permitted, &self.method) {
            (Some((_, scope)), _) => Some(*scope),
            (None, AuthMethod::Login(_)) => None,
            (None, AuthMethod::Key(key)) => Some(key.scope),
            (None, AuthMethod::Anonymous) => Some(AccessScope::ANONYMOUS),
        }
    }
}

/// The times against which a credential is checked. The wall time may be a few minutes off, if only a minority of the
/// nodes' clocks could be polled.
#[derive(Clone, Copy)]
pub(super) struct AuthTime {
    pub(super) cluster: ClusterTime,
    pub(super) wall_ms: u64,
}

impl AuthTime {
    /// Checks a deadline against the agreed wall time. Callers also check cluster time, so neither a stopped cluster
    /// nor a clock set back keeps an expired credential valid.
    const fn is_before(self, end: WallTime) -> bool {
        self.wall_ms < end.0.saturating_add(CLOCK_TOLERANCE_MS)
    }
}

impl CallerCredential {
    /// The credential for a plaintext login token.
    pub fn token(text: &str) -> Self {
        Self::Token(sha256(text))
    }

    pub(super) const fn key(&self) -> Option<AccessKey> {
        match self {
            Self::Key(key, _) | Self::Link(key, _) => Some(*key),
            Self::Token(_) | Self::Ticket { .. } | Self::Anonymous => None,
        }
    }

    /// Verifies the credential; `None` if it is invalid. `on_imported` is called for each comparison with an imported
    /// secret, with true if it failed.
    pub(super) fn check(
        &self,
        store: &dyn ReadStore,
        secret: &ClusterSecret,
        now: AuthTime,
        on_imported: impl FnOnce(AccessKey, bool),
    ) -> Result<Option<AuthenticatedUser>, Fault> {
        let hash = match self {
            Self::Anonymous => {
                return Ok(Some(AuthenticatedUser::new(AccessScope::ANONYMOUS.user, false, AuthMethod::Anonymous)));
            }
            Self::Token(hash) => Some(*hash),
            Self::Ticket { user, session } => query::session_by_id(store, *user, session, now.cluster)?,
            Self::Link(key, presented) => {
                // An imported key is never valid as a link. Otherwise anybody with the URL of a revoked link could take
                // that URL over by importing the ID and the secret in it.
                let active_key =
                    query::access_key(store, *key, now.cluster)?.filter(|active_key| !active_key.is_imported);
                return Ok(verify_access_key(active_key, secret, now, presented));
            }
            Self::Key(key, presented) => {
                let active_key = query::access_key(store, *key, now.cluster)?;
                let is_imported = active_key.as_ref().is_some_and(|active_key| active_key.is_imported);
                let principal = verify_access_key(active_key, secret, now, presented);
                if is_imported {
                    on_imported(*key, principal.is_none());
                }
                // Only the link API enforces a link's terms, so such a key is invalid elsewhere.
                return Ok(principal.filter(|principal| !principal.is_link_only()));
            }
        };
        let Some(hash) = hash else { return Ok(None) };
        let session = query::session(store, &hash, now.cluster)?;
        let valid = session.filter(|session| now.is_before(session.wall_expires_at));
        Ok(valid.map(|session| AuthenticatedUser::new(session.user, session.admin, AuthMethod::Login(session))))
    }
}

fn verify_access_key(
    active_key: Option<ValidAccessKey>,
    secret: &ClusterSecret,
    now: AuthTime,
    presented: &SecretKey,
) -> Option<AuthenticatedUser> {
    let valid = active_key.filter(|active_key| {
        active_key.wall_expires_at.is_none_or(|end| now.is_before(end))
            && unseal(secret, active_key.scope.key, &active_key.sealed)
                .is_some_and(|expected| bool::from(expected.as_bytes().ct_eq(presented.0.as_bytes())))
    });
    valid.map(|active_key| AuthenticatedUser::new(active_key.scope.user, false, AuthMethod::Key(active_key)))
}
