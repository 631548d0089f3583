//! Authorisation of S3 requests. A *permit* lists the actions that a request needs on its bucket. Once a caller holds a
//! permit, each of its reads and commits checks again that those actions are allowed.

use std::sync::{Arc, OnceLock};

use super::{AuthenticatedUser, Caller, CallerCredential, ClientConnection, CommandActor, claim_user_slots};
use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use ringmaster_domain::query::{self, QueryResult, ResolvedBucket};
use ringmaster_domain::{
    ACCESS_KEY_NOT_ALLOWED, Permit, ReadStore, Rejection, RejectionKind, Schema, UserId, WallTime,
};
use ringmaster_protocol::problem::Code;

/// A caller's permit, and the actor that results from it.
pub(super) struct AdoptedPermit {
    pub(super) permit: Arc<Permit>,
    pub(super) actor: OnceLock<CommandActor>,
}

impl Caller {
    /// The sender of an unsigned S3 request. It reaches nothing without a permit. All anonymous requests together count
    /// as one user against the node's limits on connections and on requests in flight.
    pub fn anonymous(node: &SharedNode, connection: ClientConnection) -> Self {
        Self { is_s3: true, ..Self::new(node.clone(), CallerCredential::Anonymous, connection) }
    }

    /// The same sender without a permit, for another object of the same request.
    #[must_use]
    pub fn without_permit(&self) -> Self {
        Self { permitted: Arc::default(), ..self.clone() }
    }

    /// The client's address, if it is known.
    pub const fn address(&self) -> Option<std::net::IpAddr> {
        self.connection.address
    }

    /// Resolves a bucket name for the caller. Returns the bucket, and the caller's user id unless it is anonymous.
    /// Unless `is_current` is set, a bucket that is found may reflect an older state. This grants no access.
    ///
    /// # Errors
    /// When there is no such bucket. Anonymous clients are refused instead, unless the name has been published: most
    /// buckets are private, and have no cluster-wide name by which they could be told from missing ones.
    pub async fn find_bucket(&self, name: &str, is_current: bool) -> ApiResult<(ResolvedBucket, Option<UserId>)> {
        let name: Arc<str> = name.into();
        let find = move |store: &dyn ReadStore, principal: &AuthenticatedUser| -> QueryResult<_> {
            let user = principal.scope().map_or(Some(principal.user), |scope| scope.requester());
            if let Some(bucket) = query::resolve_bucket(store, user, &name)? {
                return Ok(Ok((bucket, user)));
            }
            let (kind, detail) = match user.is_some() || query::is_bucket_name_taken(store, &name)? {
                true => (RejectionKind::NotFound, "there is no such bucket: check its name"),
                false => (RejectionKind::Forbidden, "there is no public bucket of this name: sign the request"),
            };
            Ok(Err(Rejection { kind, detail: detail.to_owned() }))
        };
        Ok(if is_current { self.read(find).await? } else { self.preflight(find).await?.1 }?)
    }

    /// Checks a permit, and returns it with `is_delegated` set if the request is to run as the bucket's owner. An
    /// approval may be based on stale state, but a refusal is confirmed by a linearizable read.
    ///
    /// # Errors
    /// `Forbidden` if an action is not allowed; `NotFound` if the object is missing and the caller may know that.
    pub async fn authorize(&self, permit: Permit) -> ApiResult<Permit> {
        let (sender, permit, now) = (self.without_permit(), Arc::new(permit), WallTime(self.now().wall_ms));
        let check = sender.preflight(move |store, principal| match principal.scope() {
            Some(own) => query::authorize(store, own, Permit::clone(&permit), now),
            None => Ok(Err(Rejection { kind: RejectionKind::Forbidden, detail: ACCESS_KEY_NOT_ALLOWED.to_owned() })),
        });
        let (actor, permit) = check.await?;
        let permit = permit?;
        claim_user_slots(&self.connection, actor.user)?;
        Ok(permit)
    }

    /// Makes this caller and its clones act under a permit from now on.
    ///
    /// # Errors
    /// When the caller already has a permit.
    pub fn adopt(&self, permit: Arc<Permit>) -> ApiResult<()> {
        // The first schema has no permits in its log, and no bucket settings that would need one.
        if self.node.handle().schema() < Schema::SECOND && !permit.is_delegated {
            return Ok(());
        }
        let adopted = self.permitted.set(AdoptedPermit { permit, actor: OnceLock::new() });
        adopted.map_err(|_| ApiError::new(Code::Internal, "the request was authorised twice: report this as a bug"))
    }
}
