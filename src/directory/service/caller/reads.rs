//! Queries on behalf of a caller. The caller's credentials are checked on the same state that the query reads.
//!
//! Queries and their results are boxed, so that authentication is compiled once instead of once per query.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::credential::{AuthMethod, AuthTime};
use super::{AuthenticatedUser, Caller, CommandActor, claim_slots, restoring, unauthenticated};
use crate::error::{ApiError, ApiResult};
use ringmaster_consensus::{ObservedIndex, QueryKind};
use ringmaster_domain::query::{self, LoginSession};
use ringmaster_domain::{ACCESS_KEY_NOT_ALLOWED, ClientRequest, Fault, ReadStore, Rejection, ScopedStore, WallTime};
use ringmaster_platform::erased::ErasedValue;
use ringmaster_protocol::problem::Code;

type CallerQuery<T> = Arc<dyn Fn(&dyn ReadStore, &AuthenticatedUser) -> Result<T, Fault> + Send + Sync>;
type CheckResult = Result<ErasedValue, Rejection>;

fn erase<T: Send + 'static>(
    query: impl FnOnce(&dyn ReadStore, &AuthenticatedUser) -> Result<T, Fault> + Clone + Send + Sync + 'static,
) -> CallerQuery<ErasedValue> {
    Arc::new(move |store, who| query.clone()(store, who).map(ErasedValue::new))
}

fn erase_check<T: Send + 'static>(
    check: impl FnOnce(&dyn ReadStore, &AuthenticatedUser) -> Result<Result<T, Rejection>, Fault>
    + Clone
    + Send
    + Sync
    + 'static,
) -> CallerQuery<CheckResult> {
    Arc::new(move |store, who| Ok(check.clone()(store, who)?.map(ErasedValue::new)))
}

impl Caller {
    /// A linearizable read. If the caller uses an access key, the query is limited to that key's scope.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn ReadStore, &AuthenticatedUser) -> Result<T, Fault> + Clone + Send + Sync + 'static,
    ) -> ApiResult<T> {
        self.read_erased(QueryKind::Point, erase(query)).await.map(ErasedValue::into_inner)
    }

    /// Like [`Self::read`], for a query that reads thousands of rows and must not delay small queries.
    pub(crate) async fn read_many<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn ReadStore, &AuthenticatedUser) -> Result<T, Fault> + Clone + Send + Sync + 'static,
    ) -> ApiResult<T> {
        self.read_erased(QueryKind::Listing, erase(query)).await.map(ErasedValue::into_inner)
    }

    /// Like [`Self::read`], but requires a login session and rejects access keys.
    pub(crate) async fn read_with_session<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn ReadStore, &LoginSession) -> Result<T, Fault> + Clone + Send + Sync + 'static,
    ) -> ApiResult<T> {
        let read = self.read(move |store, who| match &who.method {
            AuthMethod::Login(session) => query(store, session).map(Some),
            AuthMethod::Key(_) | AuthMethod::Anonymous => Ok(None),
        });
        read.await?.ok_or_else(|| ApiError::new(Code::Forbidden, ACCESS_KEY_NOT_ALLOWED))
    }

    #[inline(never)]
    fn read_erased(&self, kind: QueryKind, query: CallerQuery<ErasedValue>) -> BoxFuture<'_, ApiResult<ErasedValue>> {
        async move {
            let now = self.now();
            let (result, who) = self.node.handle().read_as(kind, self.authenticated(now, query)).await??;
            let _ = self.cached_actor().set(who.actor());
            self.touch(&who, now);
            Ok(result)
        }
        .boxed()
    }

    /// Checks a change before it is proposed, using this node's state to save a round trip. A rejection is confirmed
    /// with a linearizable read, so a lagging node rejects nothing wrongly. An approval may be stale, which is safe
    /// because `apply` checks the change and the credentials again.
    pub(crate) async fn preflight<T: Send + 'static>(
        &self,
        check: impl FnOnce(&dyn ReadStore, &AuthenticatedUser) -> Result<Result<T, Rejection>, Fault>
        + Clone
        + Send
        + Sync
        + 'static,
    ) -> ApiResult<(CommandActor, Result<T, Rejection>)> {
        let (actor, result) = self.preflight_erased(erase_check(check)).await?;
        Ok((actor, result.map(ErasedValue::into_inner)))
    }

    #[inline(never)]
    fn preflight_erased(
        &self,
        check: CallerQuery<CheckResult>,
    ) -> BoxFuture<'_, ApiResult<(CommandActor, CheckResult)>> {
        async move {
            let now = self.now();
            let local = self.node.handle().read_hint(self.authenticated(now, Arc::clone(&check))).await;
            if let Ok(Ok((Ok(result), who))) = local {
                self.touch(&who, now);
                return Ok((who.actor(), Ok(result)));
            }
            self.read(move |store, who| Ok((who.actor(), check(store, who)?))).await
        }
        .boxed()
    }

    /// Reads this node's state immediately, so that work can start while [`Self::read_since`] checks that the result
    /// was current. Returns `None` if the rows are not in memory, or if this node would reject the request.
    pub(crate) fn glance<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn ReadStore, &AuthenticatedUser) -> Result<Result<T, Rejection>, Fault>
        + Clone
        + Send
        + Sync
        + 'static,
    ) -> Option<(T, ObservedIndex)> {
        let now = self.now();
        let (found, seen) = self.node.handle().glance(self.authenticated(now, erase_check(query)))?;
        let (result, who) = found.ok()?;
        self.touch(&who, now);
        Some((result.ok()?.into_inner(), seen))
    }

    /// Like [`Self::read`], but returns `None` if the state at `seen` was current.
    pub(crate) async fn read_since<T: Send + 'static>(
        &self,
        seen: ObservedIndex,
        query: impl FnOnce(&dyn ReadStore, &AuthenticatedUser) -> Result<T, Fault> + Clone + Send + Sync + 'static,
    ) -> ApiResult<Option<T>> {
        let read = self.node.handle().read_since(seen, self.authenticated(self.now(), erase(query))).await?;
        let Some(read) = read else { return Ok(None) };
        let (result, who) = read?;
        let _ = self.cached_actor().set(who.actor());
        Ok(Some(result.into_inner()))
    }

    /// Wraps `query` so that it checks the caller's credentials first.
    fn authenticated<T: 'static>(
        &self,
        now: AuthTime,
        query: CallerQuery<T>,
    ) -> impl FnOnce(&dyn ReadStore) -> Result<ApiResult<(T, AuthenticatedUser)>, Fault> + Clone + Send + 'static {
        let (node, proof, by) = (self.node.clone(), self.credential.clone(), self.connection.clone());
        let permit = self.permitted.get().map(|permitted| permitted.permit.clone());
        let attempt = self.attempt.clone();
        move |store| {
            if let Err(closed) = node.secrets.require_data_key() {
                return Ok(Err(closed));
            }
            let known = match attempt.check(&node, &proof, by.address, store, now)? {
                Ok(known) => known,
                Err(throttled) => return Ok(Err(throttled)),
            };
            let who = match known {
                Some(who) => who.with_permit(store, permit, now)?.map_err(ApiError::from),
                None if query::is_restoring(store)? => Err(restoring()),
                None => Err(unauthenticated(proof.key().is_some())),
            };
            let mut who = match who.and_then(|who| claim_slots(&by, &who).map(|()| who)) {
                Ok(who) => who,
                Err(refused) => return Ok(Err(refused)),
            };
            who.client.clone_from(&by.client);
            let client = by.client.as_deref().map(|client| ClientRequest::new(client, WallTime(now.wall_ms)));
            let result = query(&ScopedStore::for_request(store, who.scope(), client.as_ref()), &who)?;
            Ok(Ok((result, who)))
        }
    }
}
