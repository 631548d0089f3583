//! Leases and advisory locks.

use axum::Json as Body;
use axum::http::StatusCode;

use super::wire;
use crate::error::HttpResult;
use crate::http::request::{Json, Keyed, Query};
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::{FileId, rows};
use ringmaster_protocol::fs::{EndLease, Handle, LockTest, LockType, Locked, RangeLock, RenewLease};

pub(crate) async fn renew(Keyed(caller): Keyed, Json(body): Json<RenewLease>) -> HttpResult<Body<Handle>> {
    Ok(Body(caller.renew_lease(body.lease).await?))
}

pub(crate) async fn end(Keyed(caller): Keyed, Json(body): Json<EndLease>) -> HttpResult<StatusCode> {
    caller.end_lease(body.lease).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn set_lock(Keyed(caller): Keyed, Json(lock): Json<RangeLock>) -> HttpResult<Body<Locked>> {
    let inode = caller.set_range_lock(FileId(lock.file_id), row(lock), lock.kind == LockType::Unlock).await?;
    Ok(Body(Locked { inode: inode.map(wire::inode) }))
}

pub(crate) async fn test_lock(caller: Caller, Query(wanted): Query<RangeLock>) -> HttpResult<Body<LockTest>> {
    if wanted.kind == LockType::Unlock || wanted.start >= wanted.end {
        return Err(ApiError::invalid("type must be shared or exclusive, and start must be less than end").into());
    }
    let found = caller.conflicting_lock(FileId(wanted.file_id), row(wanted)).await?;
    let conflict = found.map(|rows::RangeLock { lease, holder, flock, start, end, exclusive, pid }| {
        let kind = if exclusive { LockType::Exclusive } else { LockType::Shared };
        RangeLock { file_id: wanted.file_id, lease, holder, flock, start, end, kind, pid }
    });
    Ok(Body(LockTest { conflict }))
}

fn row(lock: RangeLock) -> rows::RangeLock {
    let RangeLock { lease, holder, flock, start, end, kind, pid, .. } = lock;
    rows::RangeLock { lease, holder, flock, start, end, exclusive: kind == LockType::Exclusive, pid }
}
