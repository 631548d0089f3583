//! `/admin/members…`, `/admin/transfer` and `/admin/check`: the directory's members, its leader and its replicas.

use axum::Json as Body;
use axum::http::StatusCode;

use super::request::Json;
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_protocol::admin::{
    AddMemberRequest, MemberProgress, RemoveMemberRequest, ReplicaCheckResponse, SetAddressRequest,
    TransferLeadershipRequest,
};

pub(crate) type MemberProgressResult = HttpResult<(StatusCode, Body<MemberProgress>)>;

pub(crate) async fn add(caller: Caller, Json(request): Json<AddMemberRequest>) -> MemberProgressResult {
    Ok(progress_response(caller.add_node(request.node_id, &request.url, &request.peer).await?))
}

pub(crate) async fn set_address(caller: Caller, Json(request): Json<SetAddressRequest>) -> MemberProgressResult {
    Ok(progress_response(caller.set_node_address(request.node_id, &request.url, &request.peer).await?))
}

pub(crate) async fn remove(caller: Caller, Json(request): Json<RemoveMemberRequest>) -> MemberProgressResult {
    Ok(progress_response(caller.remove_node(request.node_id, request.force).await?))
}

pub(crate) async fn transfer(caller: Caller, Json(request): Json<TransferLeadershipRequest>) -> MemberProgressResult {
    Ok(progress_response(caller.transfer_leadership(request.node_id).await?))
}

pub(crate) async fn replica_check(caller: Caller) -> HttpResult<Body<ReplicaCheckResponse>> {
    Ok(Body(caller.replica_check().await?))
}

pub(crate) async fn start_replica_check(caller: Caller) -> HttpResult<Body<ReplicaCheckResponse>> {
    Ok(Body(caller.start_replica_check().await?))
}

pub(crate) fn progress_response(progress: MemberProgress) -> (StatusCode, Body<MemberProgress>) {
    (if progress.done { StatusCode::OK } else { StatusCode::ACCEPTED }, Body(progress))
}
