//! `/admin/members…`, `/admin/transfer` and `/admin/check`: the directory's members, its leader and its replicas.

use axum::Json as Body;
use axum::http::StatusCode;

use super::request::Json;
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_protocol::admin::{AddMember, MemberProgress, RemoveMember, ReplicaCheck, SetAddress, Transfer};

pub(crate) type Answer = HttpResult<(StatusCode, Body<MemberProgress>)>;

pub(crate) async fn add(caller: Caller, Json(asked): Json<AddMember>) -> Answer {
    Ok(shown(caller.add_node(asked.node_id, &asked.url, &asked.peer).await?))
}

pub(crate) async fn set_address(caller: Caller, Json(asked): Json<SetAddress>) -> Answer {
    Ok(shown(caller.set_node_address(asked.node_id, &asked.url, &asked.peer).await?))
}

pub(crate) async fn remove(caller: Caller, Json(asked): Json<RemoveMember>) -> Answer {
    Ok(shown(caller.remove_node(asked.node_id, asked.force).await?))
}

pub(crate) async fn transfer(caller: Caller, Json(asked): Json<Transfer>) -> Answer {
    Ok(shown(caller.transfer_leadership(asked.node_id).await?))
}

pub(crate) async fn replica_check(caller: Caller) -> HttpResult<Body<ReplicaCheck>> {
    Ok(Body(caller.replica_check().await?))
}

pub(crate) async fn start_replica_check(caller: Caller) -> HttpResult<Body<ReplicaCheck>> {
    Ok(Body(caller.start_replica_check().await?))
}

pub(crate) fn shown(progress: MemberProgress) -> (StatusCode, Body<MemberProgress>) {
    (if progress.done { StatusCode::OK } else { StatusCode::ACCEPTED }, Body(progress))
}
