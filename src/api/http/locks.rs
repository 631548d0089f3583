//! Locks on files and directories.

use axum::Json as Body;
use axum::http::StatusCode;

use super::request::{Json, KeyedCaller, LockHeader, file_ref};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{AcquiredLock, LockParams, LockToken};
use ringmaster_domain::{Depth, query};
use ringmaster_protocol::api::{
    BreakLockRequest, HeldLockInfo, HeldLockList, LockDepth, LockRequest, LockResponse, RenewLockRequest, UnlockRequest,
};

pub(crate) async fn lock(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<LockRequest>,
) -> HttpResult<Body<LockResponse>> {
    let depth = match body.depth {
        Some(LockDepth::Zero) => Depth::Zero,
        Some(LockDepth::Infinity) | None => Depth::Infinity,
    };
    let locking = LockParams { ttl_ms: body.ttl_ms, depth, note: String::new(), shared: false };
    let (token, held) = caller.lock(file_ref(&body.file)?, locking).await?;
    Ok(locked(token.to_string(), held))
}

pub(crate) async fn renew(
    KeyedCaller(caller): KeyedCaller,
    lock: LockHeader,
    Json(body): Json<RenewLockRequest>,
) -> HttpResult<Body<LockResponse>> {
    let token = lock.required(body.lock_token)?;
    let held = caller.renew(LockToken::proof_of(&token), body.ttl_ms).await?;
    Ok(locked(token, held))
}

pub(crate) async fn unlock(
    KeyedCaller(caller): KeyedCaller,
    lock: LockHeader,
    Json(body): Json<UnlockRequest>,
) -> HttpResult<StatusCode> {
    caller.unlock(LockToken::proof_of(&lock.required(body.lock_token)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn break_lock(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<BreakLockRequest>,
) -> HttpResult<StatusCode> {
    caller.break_lock(file_ref(&body.file)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn locks(caller: Caller) -> HttpResult<Body<HeldLockList>> {
    let row = |lock: query::HeldLockStat| HeldLockInfo {
        file_id: lock.file_id.0,
        path: lock.path.to_string(),
        fence: lock.fence.0,
        expires_at: view::time(lock.expires_at),
    };
    Ok(Body(HeldLockList { locks: caller.locks().await?.into_iter().map(row).collect() }))
}

fn locked(lock_token: String, held: AcquiredLock) -> Body<LockResponse> {
    Body(LockResponse { lock_token, fence: held.fence.0, expires_at: view::time(held.expires_at) })
}
