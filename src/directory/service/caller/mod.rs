//! The caller of a request, in any API: its credentials, its connection and its idempotency key.
//!
//! A door makes a [`Caller`] of each request, and everything that the service does it does for one. The proof is checked in
//! the same consistent read as what is asked, so it costs no round of its own.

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

/// How often it is noted that a session is in use: seldom enough to cost nothing.
const SESSION_TOUCHED_EVERY_MS: u64 = 60 * 60 * 1000;
/// The same for an access key.
const KEY_TOUCHED_EVERY_MS: u64 = 24 * 60 * 60 * 1000;

/// Who sent a request, not yet checked.
#[derive(Clone)]
pub struct Caller {
    node: App,
    proof: Proof,
    by: Connection,
    /// The client's own name for its change.
    change_name: Option<String>,
    /// Tokens of locks that come with the request. They open what they are of, and are no condition.
    shown: Vec<LockProof>,
    /// The request came through the S3 API.
    is_s3: bool,
    /// The request claims to be signed with an imported key.
    signs_with_imported: bool,
    attempt: SecretAttempt,
    /// Who it is, once the proof was checked: a request of several steps is checked in its first.
    known: Arc<OnceLock<Actor>>,
    /// Set once an S3 request has been authorised.
    permitted: Arc<OnceLock<Permitted>>,
}

/// What the listener knows of the connection that a request came by.
#[derive(Clone, Default)]
pub struct Connection {
    /// Its place, which is its user's once the proof is checked.
    pub lease: Option<Lease>,
    /// Where it comes from, for the audit.
    pub address: Option<IpAddr>,
    /// Its request's place among those in hand, which is its user's likewise.
    pub in_hand: Arc<OnceLock<Claim>>,
    /// What bucket policies can test. `None` for S3, whose permits carry more.
    pub client: Option<Arc<ClientInfo>>,
}

impl Connection {
    /// The address as texts have it; empty where it is not known.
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

    /// Shows the tokens of locks: what they are of is not in the way of the caller's changes. Once one of these locks has
    /// ended, the caller can no longer write, create or move.
    pub fn showing(mut self, locks: impl IntoIterator<Item = LockProof>) -> Self {
        self.shown.extend(locks);
        self
    }

    /// Says which place among the requests in hand this one has, where the door has found it after its caller.
    pub fn has_in_hand(&self, in_hand: &InFlightRequest) {
        let _ = self.by.in_hand.set(in_hand.claim());
    }

    pub(crate) fn shown_locks(&self) -> &[LockProof] {
        &self.shown
    }

    /// The node that is called.
    pub const fn node(&self) -> &App {
        &self.node
    }

    pub(crate) const fn connection(&self) -> &Connection {
        &self.by
    }

    /// Has the cluster know that a session or a key is in use. Nobody waits for it, and where it fails the next request tries
    /// again.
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

    /// Who it is.
    ///
    /// # Errors
    /// When the proof does not hold.
    pub async fn user(&self) -> ApiResult<UserId> {
        Ok(self.actor().await?.user)
    }

    /// On whose behalf a change is made.
    ///
    /// # Errors
    /// When the proof does not hold.
    pub(crate) async fn actor(&self) -> ApiResult<Actor> {
        match self.known().get() {
            Some(actor) => Ok(actor.clone()),
            None => self.read(|_, who| Ok(who.actor())).await,
        }
    }

    /// Whether a program asks, by an access key.
    pub const fn is_program(&self) -> bool {
        self.proof.key().is_some()
    }

    /// The login behind it.
    ///
    /// # Errors
    /// When the proof does not hold, or is that of a program.
    pub async fn session(&self) -> ApiResult<Session> {
        self.read_in_person(|_, session| Ok(session.clone())).await
    }

    /// The caller's access key; nothing where a person asks.
    ///
    /// # Errors
    /// When the proof does not hold.
    pub(crate) async fn access_key(&self) -> ApiResult<Option<StandingKey>> {
        let key = |who: &Known| match &who.by {
            By::Login(_) | By::Anonymous => None,
            By::Program(key) => Some(key.clone()),
        };
        self.read(move |_, who| Ok(key(who))).await
    }

    /// Who it is by what this node has applied, whether or not there is a leader.
    ///
    /// # Errors
    /// When the proof does not hold here.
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

    /// Checks who it is before more of a body is read than a stranger may send. What this node has applied mostly knows; a
    /// session that has just been opened at another node is asked for.
    ///
    /// # Errors
    /// When the proof does not hold.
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

/// The connection is this user's from now on, and so is the request, if there are places for them.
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
