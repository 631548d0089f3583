//! Advisory byte-range locks, and the leases that a mount must renew to keep them.

use axum::Json as Body;
use axum::http::StatusCode;

use super::wire;
use crate::error::HttpResult;
use crate::http::request::{Json, KeyedCaller, Query};
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::{FileId, rows};
use ringmaster_protocol::fs::{
    EndLeaseRequest, HandleResponse, LockTestResponse, LockType, RangeLockInfo, RangeLockResponse, RenewLeaseRequest,
};

pub(crate) async fn renew(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<RenewLeaseRequest>,
) -> HttpResult<Body<HandleResponse>> {
    Ok(Body(caller.renew_lease(body.lease).await?))
}

pub(crate) async fn end(KeyedCaller(caller): KeyedCaller, Json(body): Json<EndLeaseRequest>) -> HttpResult<StatusCode> {
    caller.end_lease(body.lease).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn set_lock(
    KeyedCaller(caller): KeyedCaller,
    Json(lock): Json<RangeLockInfo>,
) -> HttpResult<Body<RangeLockResponse>> {
    let inode = caller.set_range_lock(FileId(lock.file_id), row(lock), lock.kind == LockType::Unlock).await?;
    Ok(Body(RangeLockResponse { inode: inode.map(wire::inode) }))
}

pub(crate) async fn test_lock(
    caller: Caller,
    Query(requested): Query<RangeLockInfo>,
) -> HttpResult<Body<LockTestResponse>> {
    if requested.kind == LockType::Unlock || requested.start >= requested.end {
        return Err(ApiError::invalid("type must be shared or exclusive, and start must be less than end").into());
    }
    let found = caller.conflicting_lock(FileId(requested.file_id), row(requested)).await?;
    let conflict = found.map(|rows::RangeLock { lease, holder, flock, start, end, exclusive, pid }| {
        let kind = if exclusive { LockType::Exclusive } else { LockType::Shared };
        RangeLockInfo { file_id: requested.file_id, lease, holder, flock, start, end, kind, pid }
    });
    Ok(Body(LockTestResponse { conflict }))
}

fn row(lock: RangeLockInfo) -> rows::RangeLock {
    let RangeLockInfo { lease, holder, flock, start, end, kind, pid, .. } = lock;
    rows::RangeLock { lease, holder, flock, start, end, exclusive: kind == LockType::Exclusive, pid }
}
