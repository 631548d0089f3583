//! `/admin/members…` and `/admin/transfer`: who takes part in the directory, and who leads.

use axum::Json as Body;
use axum::http::StatusCode;

use super::request::Json;
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_protocol::admin::{AddMember, MemberProgress, RemoveMember, SetAddress, Transfer};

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

pub(crate) fn shown(progress: MemberProgress) -> (StatusCode, Body<MemberProgress>) {
    (if progress.done { StatusCode::OK } else { StatusCode::ACCEPTED }, Body(progress))
}
