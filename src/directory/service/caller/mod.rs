//! The caller of a request, in any API: its credentials, its connection and its idempotency key.
//!
//! Each API builds a [`Caller`] per request, and calls the service operations on it. Credentials are checked in the
//! same linearizable read as the query, so authentication costs no extra round trip.

mod actor;
mod admin;
mod attempt;
mod credential;
mod operation;
mod permits;
mod reads;
mod signing;

pub(crate) use actor::CommandActor;
pub use credential::{CallerCredential, SecretKey};
pub(super) use operation::{IdempotencyNamespace, OperationKey, check_idempotency_key, entry, fingerprint};

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use super::logins::UsedCredential;
use super::shedding::{InFlightRequest, RequestSlotClaim};
use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use attempt::SecretAttempt;
pub(super) use credential::AuthenticatedUser;
use credential::{AuthMethod, AuthTime};
use permits::AdoptedPermit;
use ringmaster_domain::query::{LoginSession, ValidAccessKey};
use ringmaster_domain::terms::LockProof;
use ringmaster_domain::{ClientInfo, UserId, restored};
use ringmaster_listener::{ClientKind, ConnectionLease, ConnectionLimitError};
use ringmaster_platform::task;
use ringmaster_protocol::problem::Code;

/// How often the last use of a session is recorded: rarely enough to cost almost nothing.
const SESSION_TOUCH_INTERVAL_MS: u64 = 60 * 60 * 1000;
/// How often the last use of an access key is recorded.
const KEY_TOUCH_INTERVAL_MS: u64 = 24 * 60 * 60 * 1000;

/// The sender of a request, with credentials that are not yet verified.
#[derive(Clone)]
pub struct Caller {
    node: SharedNode,
    credential: CallerCredential,
    connection: ClientConnection,
    /// The idempotency key that the client sent, if any.
    idempotency_key: Option<String>,
    /// The lock tokens sent with the request. They permit changes under their locks, and are not preconditions.
    lock_tokens: Vec<LockProof>,
    /// The request came through the S3 API.
    is_s3: bool,
    /// The request claims to be signed with an access key that was imported from another store.
    signs_with_imported: bool,
    attempt: SecretAttempt,
    /// Set by the first successful authentication, and reused by later steps of the request.
    cached_actor: Arc<OnceLock<CommandActor>>,
    /// Set once an S3 request has been authorised. Its *permit* lists the actions that the request needs on its bucket.
    permitted: Arc<OnceLock<AdoptedPermit>>,
}

/// The connection on which a request arrived.
#[derive(Clone, Default)]
pub struct ClientConnection {
    /// The connection's slot in the listener, which counts against the user after authentication.
    pub lease: Option<ConnectionLease>,
    /// The client's address, for the audit log.
    pub address: Option<IpAddr>,
    /// The request's load shedding slot, which counts against the user after authentication.
    pub in_flight: Arc<OnceLock<RequestSlotClaim>>,
    /// The client attributes that bucket policies can test. `None` for an S3 request, whose permit carries these and
    /// further attributes.
    pub client: Option<Arc<ClientInfo>>,
}

impl ClientConnection {
    /// The address as text; empty if it is unknown.
    pub(crate) fn address_text(&self) -> String {
        self.address.map(|address| address.to_string()).unwrap_or_default()
    }
}

impl Caller {
    pub fn new(node: SharedNode, credential: CallerCredential, connection: ClientConnection) -> Self {
        let (cached_actor, permitted) = Default::default();
        Self {
            node,
            credential,
            connection,
            idempotency_key: None,
            lock_tokens: Vec::new(),
            is_s3: false,
            signs_with_imported: false,
            attempt: SecretAttempt::default(),
            cached_actor,
            permitted,
        }
    }

    /// The cache for the actor, on whose behalf changes are proposed. A permit can make the request run as the bucket's
    /// owner, so an actor that was cached before the permit was adopted is not reused.
    fn cached_actor(&self) -> &OnceLock<CommandActor> {
        self.permitted.get().map_or(&self.cached_actor, |permitted| &permitted.actor)
    }

    /// Adds lock tokens, so that their locks do not block the caller's changes. Once one of these locks has ended, the
    /// caller can no longer write, create or move.
    pub fn with_lock_tokens(mut self, locks: impl IntoIterator<Item = LockProof>) -> Self {
        self.lock_tokens.extend(locks);
        self
    }

    /// Attaches the request's load shedding slot, for an API that acquires it after building the caller.
    pub fn set_in_flight(&self, in_flight: &InFlightRequest) {
        let _ = self.connection.in_flight.set(in_flight.claim());
    }

    pub(crate) fn lock_tokens(&self) -> &[LockProof] {
        &self.lock_tokens
    }

    /// The node that handles the request.
    pub const fn node(&self) -> &SharedNode {
        &self.node
    }

    pub(crate) const fn connection(&self) -> &ClientConnection {
        &self.connection
    }

    /// Records the use of a session or key in the background. After a failure, a later request tries again.
    fn touch(&self, principal: &AuthenticatedUser, now: AuthTime) {
        let (used, is_due) = match &principal.method {
            AuthMethod::Login(session) => (
                UsedCredential::Session(session.token_hash),
                session.seen_at.plus_ms(SESSION_TOUCH_INTERVAL_MS) < now.cluster,
            ),
            AuthMethod::Key(key) => {
                let seen = key.wall_seen_at.map_or(0, |seen| seen.0.saturating_add(KEY_TOUCH_INTERVAL_MS));
                (UsedCredential::Key(key.scope.key), seen < now.wall_ms)
            }
            AuthMethod::Anonymous => return,
        };
        if !is_due || !self.node.touches.should_record(used) {
            return;
        }
        let handle = self.node.handle().clone();
        task::spawn(async move {
            if let Err(error) = handle.propose(CommandActor::NODE.proposal(None, used.command())).await {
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
    pub(crate) async fn actor(&self) -> ApiResult<CommandActor> {
        match self.cached_actor().get() {
            Some(actor) => Ok(actor.clone()),
            None => self.read(|_, principal| Ok(principal.actor())).await,
        }
    }

    pub const fn uses_access_key(&self) -> bool {
        self.credential.key().is_some()
    }

    /// The caller's login session.
    ///
    /// # Errors
    /// When the credentials are invalid, or are an access key.
    pub async fn session(&self) -> ApiResult<LoginSession> {
        self.read_with_session(|_, session| Ok(session.clone())).await
    }

    /// The caller's access key, if it uses one.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub(crate) async fn access_key(&self) -> ApiResult<Option<ValidAccessKey>> {
        let key = |principal: &AuthenticatedUser| match &principal.method {
            AuthMethod::Login(_) | AuthMethod::Anonymous => None,
            AuthMethod::Key(key) => Some(key.clone()),
        };
        self.read(move |_, principal| Ok(key(principal))).await
    }

    /// Authenticates against this node's applied state, which needs no leader.
    ///
    /// # Errors
    /// When the credentials are invalid in that state.
    pub async fn authenticate_locally(&self) -> ApiResult<UserId> {
        self.node.secrets.require_data_key()?;
        let (node, credential, now) = (self.node.clone(), self.credential.clone(), self.now());
        let (attempt, address) = (self.attempt.clone(), self.connection.address);
        let known = self
            .node
            .handle()
            .read_local(move |store| attempt.check(&node, &credential, address, store, now))
            .await??;
        let principal = known.ok_or_else(|| unauthenticated(self.uses_access_key()))?;
        claim_slots(&self.connection, &principal)?;
        Ok(principal.user)
    }

    /// Authenticates the caller before more of the body is read than an unauthenticated client may send. Tries the
    /// local state first, then a linearizable read, which finds a session just opened at another node.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub async fn authenticate(&self) -> ApiResult<()> {
        match self.authenticate_locally().await {
            Ok(_) => Ok(()),
            Err(_) => self.user().await.map(drop),
        }
    }

    fn now(&self) -> AuthTime {
        AuthTime { cluster: self.node.handle().cluster_time(), wall_ms: self.node.clock.agreed_ms() }
    }
}

fn claim_slots(connection: &ClientConnection, principal: &AuthenticatedUser) -> ApiResult<()> {
    if principal.is_unauthorized_anonymous() { Ok(()) } else { claim_user_slots(connection, principal.sender()) }
}

/// Counts the request and its connection against the user's limits, and fails if one is reached.
fn claim_user_slots(connection: &ClientConnection, user: UserId) -> ApiResult<()> {
    connection.in_flight.get().map_or(Ok(()), |claim| claim.assign_to(user))?;
    connection.lease.as_ref().map_or(Ok(()), |lease| lease.authenticate(ClientKind::User(user))).map_err(|crowded| {
        match crowded {
            ConnectionLimitError::User => ApiError::new(
                Code::TooManyRequests,
                "you have reached this node's limit of concurrent requests per user: wait for some to finish, then try \
             again",
            ),
            ConnectionLimitError::Users => ApiError::new(
                Code::TooManyRequests,
                "this node has no free connection slots: try again, or use another node",
            ),
        }
    })
}

fn unauthenticated(by_key: bool) -> ApiError {
    let detail = if by_key {
        "the access key does not exist, was revoked or has expired, or its secret is wrong: check it, or create a new \
         access key"
    } else {
        "the session is not valid or has expired: log in again. If a new session also fails, ask an admin to compare \
         the clocks of the nodes"
    };
    ApiError::new(Code::Unauthenticated, detail)
}

/// The error for a request that cannot be authenticated because the cluster is being restored and has no sessions yet.
pub(crate) fn restoring() -> ApiError {
    ApiError::new(Code::Restoring, restored::RESTORING)
}
