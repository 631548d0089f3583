//! Invitations. An admin issues each one, and its holder can create one account.

use axum::Json as Body;
use axum::http::StatusCode;

use super::request::{Json, KeyedCaller};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::{Sha256, rows};
use ringmaster_protocol::accounts::{
    CreateInviteRequest, CreateInviteResponse, InviteInfo, InviteList, RevokeInviteRequest,
};
use ringmaster_protocol::parse_sha256;

pub(crate) async fn create(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<CreateInviteRequest>,
) -> HttpResult<(StatusCode, Body<CreateInviteResponse>)> {
    let issued = caller.create_invite(body.ttl_ms).await?;
    let (invite_id, expires_at) = (issued.hash.to_string(), view::time(issued.expires_at));
    Ok((StatusCode::CREATED, Body(CreateInviteResponse { invite: issued.invite, invite_id, expires_at })))
}

pub(crate) async fn list(caller: Caller) -> HttpResult<Body<InviteList>> {
    let row = |(hash, invite, made_by): (Sha256, rows::Invite, String)| InviteInfo {
        invite_id: hash.to_string(),
        made_by,
        expires_at: view::time(invite.wall_expires_at),
    };
    Ok(Body(InviteList { invites: caller.invites().await?.into_iter().map(row).collect() }))
}

pub(crate) async fn revoke(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<RevokeInviteRequest>,
) -> HttpResult<StatusCode> {
    let hash = parse_sha256(&body.invite_id).ok_or_else(|| {
        ApiError::invalid("invite_id must be 64 hexadecimal digits: GET /admin/invites lists the pending invitations")
    })?;
    caller.revoke_invite(hash).await?;
    Ok(StatusCode::NO_CONTENT)
}
