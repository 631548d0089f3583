//! The credentials of a request, and their verification against the state.

use std::sync::Arc;

use subtle::ConstantTimeEq as _;

use super::Actor;
use ringmaster_domain::query::{self, Asked, Session, StandingKey};
use ringmaster_domain::{
    AccessKey, ClientInfo, ClusterTime, Fault, Permit, ReadStore, Scope, Sha256, UserId, WallTime,
};
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::sealed::unseal;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::ticket::CLOCK_TOLERANCE_MS;

/// The credential that a request presents.
#[derive(Clone, Debug)]
pub enum Proof {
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
pub(crate) struct Known {
    /// The user as whom the request runs: the bucket's owner for a delegated request.
    pub(crate) user: UserId,
    /// Always false for an access key.
    pub(crate) admin: bool,
    pub(super) by: By,
    /// The permit of an S3 request, and the scope that results from it.
    permitted: Option<(Arc<Permit>, Scope)>,
    pub(super) client: Option<Arc<ClientInfo>>,
}

#[derive(Clone, Debug)]
pub(super) enum By {
    Login(Session),
    Program(StandingKey),
    Anonymous,
}

impl Known {
    const fn new(user: UserId, admin: bool, by: By) -> Self {
        Self { user, admin, by, permitted: None, client: None }
    }

    /// The user, with the credentials and the permit that every proposal for the user carries.
    pub(crate) fn actor(&self) -> Actor {
        let (key, session) = match &self.by {
            By::Login(session) => (None, Some(session.token_hash)),
            By::Program(key) => (Some(key.scope.key), None),
            By::Anonymous => (None, None),
        };
        Actor {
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
    pub(super) const fn is_stranger(&self) -> bool {
        matches!(self.by, By::Anonymous) && self.permitted.is_none()
    }

    /// Checks the request's permit, if it has one, and enters the scope that results.
    pub(super) fn under(self, store: &dyn ReadStore, permit: Option<Arc<Permit>>, now: Now) -> Asked<Self> {
        let (Some(permit), Some(own)) = (permit, self.scope()) else { return Ok(Ok(self)) };
        let scope = query::permitted_scope(store, own, &permit, WallTime(now.wall_ms))?;
        Ok(scope.map(|scope| Self { user: scope.user, permitted: Some((permit, scope)), ..self }))
    }

    /// Whether this is a key with link terms, which is valid only as a link.
    const fn is_bare_link(&self) -> bool {
        matches!(&self.by, By::Program(StandingKey { terms: Some(_), .. }))
    }

    /// The scope that restricts the request; `None` for a login session.
    pub(crate) const fn scope(&self) -> Option<Scope> {
        match (&self.permitted, &self.by) {
            (Some((_, scope)), _) => Some(*scope),
            (None, By::Login(_)) => None,
            (None, By::Program(key)) => Some(key.scope),
            (None, By::Anonymous) => Some(Scope::ANONYMOUS),
        }
    }
}

/// The times against which a credential is checked. The wall time may be a few minutes off, if only a minority of the
/// nodes' clocks could be polled.
#[derive(Clone, Copy)]
pub(super) struct Now {
    pub(super) cluster: ClusterTime,
    pub(super) wall_ms: u64,
}

impl Now {
    /// Checks a deadline against the agreed wall time. Callers also check cluster time, so neither a stopped cluster
    /// nor a clock set back keeps an expired credential valid.
    const fn is_before(self, end: WallTime) -> bool {
        self.wall_ms < end.0.saturating_add(CLOCK_TOLERANCE_MS)
    }
}

impl Proof {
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
        now: Now,
        on_imported: impl FnOnce(AccessKey, bool),
    ) -> Result<Option<Known>, Fault> {
        let hash = match self {
            Self::Anonymous => return Ok(Some(Known::new(Scope::ANONYMOUS.user, false, By::Anonymous))),
            Self::Token(hash) => Some(*hash),
            Self::Ticket { user, session } => query::session_called(store, *user, session, now.cluster)?,
            Self::Link(key, shown) => {
                // Anybody who has the URL of a revoked link could import the ID and the secret in it.
                let standing = query::access_key(store, *key, now.cluster)?.filter(|standing| !standing.is_imported);
                return Ok(program(standing, secret, now, shown));
            }
            Self::Key(key, shown) => {
                let standing = query::access_key(store, *key, now.cluster)?;
                let is_imported = standing.as_ref().is_some_and(|standing| standing.is_imported);
                let known = program(standing, secret, now, shown);
                if is_imported {
                    on_imported(*key, known.is_none());
                }
                // Only the link API enforces a link's terms, so such a key is invalid elsewhere.
                return Ok(known.filter(|known| !known.is_bare_link()));
            }
        };
        let Some(hash) = hash else { return Ok(None) };
        let session = query::session(store, &hash, now.cluster)?;
        let holds = session.filter(|session| now.is_before(session.wall_expires_at));
        Ok(holds.map(|session| Known::new(session.user, session.admin, By::Login(session))))
    }
}

fn program(standing: Option<StandingKey>, secret: &ClusterSecret, now: Now, shown: &SecretKey) -> Option<Known> {
    let holds = standing.filter(|standing| {
        standing.wall_expires_at.is_none_or(|end| now.is_before(end))
            && unseal(secret, standing.scope.key, &standing.sealed)
                .is_some_and(|right| bool::from(right.as_bytes().ct_eq(shown.0.as_bytes())))
    });
    holds.map(|standing| Known::new(standing.scope.user, false, By::Program(standing)))
}
