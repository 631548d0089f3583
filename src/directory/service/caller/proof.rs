//! By what a request says whose it is, and what the state says of that.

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

/// By what a request says whose it is.
#[derive(Clone, Debug)]
pub enum Proof {
    /// SHA-256 of a login token.
    Token(Sha256),
    /// Another node has checked the login, and vouches for it with a ticket, whose signature was looked at.
    Ticket { user: UserId, session: [u8; 16] },
    /// A program has the secret key, or has signed with it.
    Key(AccessKey, SecretKey),
    /// Somebody follows a link, which has both halves of a key in it.
    Link(AccessKey, SecretKey),
    /// An unsigned S3 request.
    Anonymous,
}

/// The secret of an access key. It is in no log.
#[derive(Clone)]
pub struct SecretKey(pub Arc<str>);

impl std::fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SecretKey")
    }
}

/// Who it is, once the proof was checked.
#[derive(Clone, Debug)]
pub(crate) struct Known {
    /// As whom the request runs: the bucket's owner if it is delegated.
    pub(crate) user: UserId,
    /// Never where a program asks.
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

    /// Whether it is a key that opens nothing but its link.
    const fn is_bare_link(&self) -> bool {
        matches!(&self.by, By::Program(StandingKey { terms: Some(_), .. }))
    }

    /// Within what bounds its requests are.
    pub(crate) const fn scope(&self) -> Option<Scope> {
        match (&self.permitted, &self.by) {
            (Some((_, scope)), _) => Some(*scope),
            (None, By::Login(_)) => None,
            (None, By::Program(key)) => Some(key.scope),
            (None, By::Anonymous) => Some(Scope::ANONYMOUS),
        }
    }
}

/// The times that a proof is checked against. The wall time may be a few minutes off, because the clocks of a minority may
/// have been all that the nodes could ask.
#[derive(Clone, Copy)]
pub(super) struct Now {
    pub(super) cluster: ClusterTime,
    pub(super) wall_ms: u64,
}

impl Now {
    /// A deadline is checked against cluster time and against the wall time that the nodes agree on, so that neither a
    /// stopped cluster nor a set-back clock keeps an old proof alive.
    const fn is_before(self, end: WallTime) -> bool {
        self.wall_ms < end.0.saturating_add(CLOCK_TOLERANCE_MS)
    }
}

impl Proof {
    /// A login token as its user has it.
    pub fn token(text: &str) -> Self {
        Self::Token(sha256(text))
    }

    /// The access key by which a program asks.
    pub(super) const fn key(&self) -> Option<AccessKey> {
        match self {
            Self::Key(key, _) | Self::Link(key, _) => Some(*key),
            Self::Token(_) | Self::Ticket { .. } | Self::Anonymous => None,
        }
    }

    /// Who has shown it, if it holds. `on_imported` learns of each comparison with an imported secret, and whether it failed.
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
                // What a link asks for is asked at its own door alone.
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
