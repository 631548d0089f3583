//! By what a request says whose it is, and what the state says of that.

use std::sync::Arc;

use subtle::ConstantTimeEq as _;

use super::Actor;
use ringmaster_domain::query::{self, Session, StandingKey};
use ringmaster_domain::{AccessKey, ClusterTime, Fault, ReadStore, Scope, Sha256, UserId, WallTime};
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
    pub(crate) user: UserId,
    /// Never where a program asks.
    pub(crate) admin: bool,
    pub(super) by: By,
}

#[derive(Clone, Debug)]
pub(super) enum By {
    Login(Session),
    Program(StandingKey),
}

impl Known {
    /// The user, with the session or the key that every proposal for the user names.
    pub(crate) const fn actor(&self) -> Actor {
        match &self.by {
            By::Login(session) => Actor { user: self.user, key: None, session: Some(session.token_hash) },
            By::Program(key) => Actor { user: self.user, key: Some(key.scope.key), session: None },
        }
    }

    /// Whether it is a key that opens nothing but its link.
    const fn is_bare_link(&self) -> bool {
        matches!(&self.by, By::Program(StandingKey { terms: Some(_), .. }))
    }

    /// Within what bounds its requests are.
    pub(super) const fn scope(&self) -> Option<Scope> {
        match &self.by {
            By::Login(_) => None,
            By::Program(key) => Some(key.scope),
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
            Self::Token(_) | Self::Ticket { .. } => None,
        }
    }

    /// Who has shown it, if it holds.
    pub(super) fn check(
        &self,
        store: &dyn ReadStore,
        secret: &ClusterSecret,
        now: Now,
    ) -> Result<Option<Known>, Fault> {
        let hash = match self {
            Self::Token(hash) => Some(*hash),
            Self::Ticket { user, session } => query::session_called(store, *user, session, now.cluster)?,
            Self::Link(key, shown) => return program(store, secret, now, *key, shown),
            Self::Key(key, shown) => {
                // What a link asks for is asked at its own door alone.
                let known = program(store, secret, now, *key, shown)?;
                return Ok(known.filter(|known| !known.is_bare_link()));
            }
        };
        let Some(hash) = hash else { return Ok(None) };
        let session = query::session(store, &hash, now.cluster)?;
        let holds = session.filter(|session| now.is_before(session.wall_expires_at));
        Ok(holds.map(|session| Known { user: session.user, admin: session.admin, by: By::Login(session) }))
    }
}

fn program(
    store: &dyn ReadStore,
    secret: &ClusterSecret,
    now: Now,
    key: AccessKey,
    shown: &SecretKey,
) -> Result<Option<Known>, Fault> {
    let standing = query::access_key(store, key, now.cluster)?;
    let holds = standing.filter(|standing| {
        standing.wall_expires_at.is_none_or(|end| now.is_before(end))
            && unseal(secret, key, &standing.sealed)
                .is_some_and(|right| bool::from(right.as_bytes().ct_eq(shown.0.as_bytes())))
    });
    Ok(holds.map(|standing| Known { user: standing.scope.user, admin: false, by: By::Program(standing) }))
}
