//! The caller of a request, in any API: its credentials, its connection and its idempotency key.
//!
//! Each API builds a [`Caller`] per request, and calls the service operations on it. Credentials are checked in the
//! same linearizable read as the query, so authentication costs no extra round trip.

mod actor;
mod admin;
mod attempt;
mod operation;
mod permits;
mod proof;
mod reads;
mod signing;

pub(crate) use actor::Actor;
pub(super) use operation::{KeySpace, OperationName, check_key, entry, fingerprint};
pub use proof::{Proof, SecretKey};

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use super::logins::InUse;
use super::shedding::{Claim, InFlightRequest};
use crate::error::{ApiError, ApiResult};
use crate::node::App;
use attempt::SecretAttempt;
use permits::Permitted;
pub(super) use proof::Known;
use proof::{By, Now};
use ringmaster_domain::query::{Session, StandingKey};
use ringmaster_domain::terms::LockProof;
use ringmaster_domain::{ClientInfo, UserId, restored};
use ringmaster_listener::{Crowded, Lease, Who};
use ringmaster_platform::task;
use ringmaster_protocol::problem::Code;

/// How often the last use of a session is recorded: rarely enough to cost almost nothing.
const SESSION_TOUCHED_EVERY_MS: u64 = 60 * 60 * 1000;
/// How often the last use of an access key is recorded.
const KEY_TOUCHED_EVERY_MS: u64 = 24 * 60 * 60 * 1000;

/// The sender of a request, with credentials that are not yet verified.
#[derive(Clone)]
pub struct Caller {
    node: App,
    proof: Proof,
    by: Connection,
    /// The idempotency key that the client sent, if any.
    change_name: Option<String>,
    /// The lock tokens sent with the request. They permit changes under their locks, and are not preconditions.
    shown: Vec<LockProof>,
    /// The request came through the S3 API.
    is_s3: bool,
    /// The request claims to be signed with an imported key.
    signs_with_imported: bool,
    attempt: SecretAttempt,
    /// Set by the first successful authentication, and reused by later steps of the request.
    known: Arc<OnceLock<Actor>>,
    /// Set once an S3 request has been authorised.
    permitted: Arc<OnceLock<Permitted>>,
}

/// The connection on which a request arrived.
#[derive(Clone, Default)]
pub struct Connection {
    /// The connection's slot in the listener, which counts against the user after authentication.
    pub lease: Option<Lease>,
    /// The client's address, for the audit log.
    pub address: Option<IpAddr>,
    /// The request's load shedding slot, which counts against the user after authentication.
    pub in_hand: Arc<OnceLock<Claim>>,
    /// The client attributes that bucket policies can test. `None` for S3, whose permits carry more.
    pub client: Option<Arc<ClientInfo>>,
}

impl Connection {
    /// The address as text; empty if it is unknown.
    pub(crate) fn from(&self) -> String {
        self.address.map(|address| address.to_string()).unwrap_or_default()
    }
}

impl Caller {
    pub fn new(node: App, proof: Proof, by: Connection) -> Self {
        let (known, permitted) = Default::default();
        Self {
            node,
            proof,
            by,
            change_name: None,
            shown: Vec::new(),
            is_s3: false,
            signs_with_imported: false,
            attempt: SecretAttempt::default(),
            known,
            permitted,
        }
    }

    /// The actor, once it is known. A permit can change it, so one that was found before the permit does not count.
    fn known(&self) -> &OnceLock<Actor> {
        self.permitted.get().map_or(&self.known, |permitted| &permitted.actor)
    }

    /// Adds lock tokens, so that their locks do not block the caller's changes. Once one of these locks has ended, the
    /// caller can no longer write, create or move.
    pub fn showing(mut self, locks: impl IntoIterator<Item = LockProof>) -> Self {
        self.shown.extend(locks);
        self
    }

    /// Attaches the request's load shedding slot, for an API that acquires it after building the caller.
    pub fn has_in_hand(&self, in_hand: &InFlightRequest) {
        let _ = self.by.in_hand.set(in_hand.claim());
    }

    pub(crate) fn shown_locks(&self) -> &[LockProof] {
        &self.shown
    }

    /// The node that handles the request.
    pub const fn node(&self) -> &App {
        &self.node
    }

    pub(crate) const fn connection(&self) -> &Connection {
        &self.by
    }

    /// Records the use of a session or key in the background. After a failure, a later request tries again.
    fn touch(&self, who: &Known, now: Now) {
        let (in_use, is_due) = match &who.by {
            By::Login(session) => {
                (InUse::Session(session.token_hash), session.seen_at.plus_ms(SESSION_TOUCHED_EVERY_MS) < now.cluster)
            }
            By::Program(key) => {
                let seen = key.wall_seen_at.map_or(0, |seen| seen.0.saturating_add(KEY_TOUCHED_EVERY_MS));
                (InUse::Key(key.scope.key), seen < now.wall_ms)
            }
            By::Anonymous => return,
        };
        if !is_due || !self.node.touches.begins(in_use) {
            return;
        }
        let handle = self.node.handle().clone();
        task::spawn(async move {
            if let Err(error) = handle.propose(Actor::NODE.proposal(None, in_use.command())).await {
                tracing::debug!(%error, "cannot record the last use of a session or an access key");
            }
        });
    }

    /// The authenticated user.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub async fn user(&self) -> ApiResult<UserId> {
        Ok(self.actor().await?.user)
    }

    /// The actor on whose behalf changes are proposed.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub(crate) async fn actor(&self) -> ApiResult<Actor> {
        match self.known().get() {
            Some(actor) => Ok(actor.clone()),
            None => self.read(|_, who| Ok(who.actor())).await,
        }
    }

    pub const fn is_program(&self) -> bool {
        self.proof.key().is_some()
    }

    /// The caller's login session.
    ///
    /// # Errors
    /// When the credentials are invalid, or are an access key.
    pub async fn session(&self) -> ApiResult<Session> {
        self.read_in_person(|_, session| Ok(session.clone())).await
    }

    /// The caller's access key, if it uses one.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub(crate) async fn access_key(&self) -> ApiResult<Option<StandingKey>> {
        let key = |who: &Known| match &who.by {
            By::Login(_) | By::Anonymous => None,
            By::Program(key) => Some(key.clone()),
        };
        self.read(move |_, who| Ok(key(who))).await
    }

    /// Authenticates against this node's applied state, which needs no leader.
    ///
    /// # Errors
    /// When the credentials are invalid in that state.
    pub async fn known_here(&self) -> ApiResult<UserId> {
        self.node.secrets.is_open()?;
        let (node, proof, now) = (self.node.clone(), self.proof.clone(), self.now());
        let (attempt, address) = (self.attempt.clone(), self.by.address);
        let known =
            self.node.handle().read_local(move |store| attempt.check(&node, &proof, address, store, now)).await??;
        let who = known.ok_or_else(|| not_proven(self.is_program()))?;
        place(&self.by, &who)?;
        Ok(who.user)
    }

    /// Authenticates the caller before more of the body is read than an unauthenticated client may send. Tries the
    /// local state first, then a linearizable read, which finds a session just opened at another node.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub async fn is_known(&self) -> ApiResult<()> {
        match self.known_here().await {
            Ok(_) => Ok(()),
            Err(_) => self.user().await.map(drop),
        }
    }

    fn now(&self) -> Now {
        Now { cluster: self.node.handle().cluster_time(), wall_ms: self.node.clock.agreed_ms() }
    }
}

fn place(by: &Connection, who: &Known) -> ApiResult<()> {
    if who.is_stranger() { Ok(()) } else { has_place(by, who.sender()) }
}

/// Counts the request and its connection against the user's limits, and fails if one is reached.
fn has_place(by: &Connection, user: UserId) -> ApiResult<()> {
    by.in_hand.get().map_or(Ok(()), |claim| claim.is_of(user))?;
    by.lease.as_ref().map_or(Ok(()), |lease| lease.is_of(Who::User(user))).map_err(|crowded| match crowded {
        Crowded::User => ApiError::new(
            Code::TooManyRequests,
            "you have reached this node's limit of concurrent requests per user: wait for some to finish, then try \
             again",
        ),
        Crowded::Users => ApiError::new(
            Code::TooManyRequests,
            "this node has no free connection slots: try again, or use another node",
        ),
    })
}

fn not_proven(by_key: bool) -> ApiError {
    let detail = if by_key {
        "the access key does not exist, was revoked or has expired, or its secret is wrong: check it, or create a new \
         access key"
    } else {
        "the session is not valid or has expired: log in again. If a new session also fails, ask an admin to compare \
         the clocks of the nodes"
    };
    ApiError::new(Code::Unauthenticated, detail)
}

/// A cluster that is being restored has no sessions.
pub(crate) fn restoring() -> ApiError {
    ApiError::new(Code::Restoring, restored::RESTORING)
}
