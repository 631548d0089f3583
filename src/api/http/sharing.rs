//! Shares: grants of access to a file or a directory tree.

use axum::Json as Body;
use axum::http::StatusCode;
use serde::Deserialize;

use super::entries::{Listing, listing};
use super::request::{Json, Keyed, Query, file_ref, paging};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::{FileId, Permission, query};
use ringmaster_protocol::accounts::LeaveShare;
use ringmaster_protocol::api::{FileName, Kind};
use ringmaster_protocol::links::{GivenShare, GivenShares};
use ringmaster_protocol::sharing::{
    AnswerShare, Granted, Share, ShareInfo, SharePermission, Shares, Unshare, WaitingShare, WaitingShares,
};

#[derive(Deserialize)]
pub(crate) struct SharedQuery {
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Lists the users and groups that have access to a file or a directory.
pub(crate) async fn shares(caller: Caller, Query(name): Query<FileName>) -> HttpResult<Body<Shares>> {
    let shown = |share: query::ShareStat| ShareInfo {
        username: share.username,
        group: share.group,
        permission: view::permission(share.permission),
        file_id: share.file_id.0,
        path: share.path.to_string(),
        waits: share.waits,
    };
    Ok(Body(Shares { shares: caller.shares(file_ref(&name)?).await?.into_iter().map(shown).collect() }))
}

#[derive(Deserialize)]
pub(crate) struct GivenQuery {
    cursor: Option<String>,
}

/// The files and directories that the caller has shared.
pub(crate) async fn given(caller: Caller, Query(asked): Query<GivenQuery>) -> HttpResult<Body<GivenShares>> {
    let from = asked.cursor.map_or(Ok(0), |cursor| cursor.parse::<u64>());
    let from = from.map_err(|_| ApiError::invalid("the cursor is not valid: list from the beginning"))?;
    let page = caller.given_shares(FileId(from)).await?;
    let shown = |share: query::GivenShare| {
        let kind = if share.is_directory { Kind::Directory } else { Kind::File };
        GivenShare::new(share.file_id.0, share.path.to_string(), kind, share.with)
    };
    Ok(Body(GivenShares::new(page.shares.into_iter().map(shown).collect(), page.next.map(|id| id.0.to_string()))))
}

/// Lists the entries that others have shared with the caller.
pub(crate) async fn shared(caller: Caller, Query(asked): Query<SharedQuery>) -> HttpResult<Body<Listing>> {
    listing(&caller, caller.shared(paging(asked.cursor, asked.limit)?).await?).await
}

/// Lists the shares that the caller has not yet accepted or declined.
pub(crate) async fn waiting(caller: Caller) -> HttpResult<Body<WaitingShares>> {
    let shown = |share: query::WaitingShare| WaitingShare {
        file_id: share.file_id.0,
        owner: share.owner,
        name: share.name,
        size: share.size,
        permission: view::permission(share.permission),
    };
    Ok(Body(WaitingShares { shares: caller.waiting_shares().await?.into_iter().map(shown).collect() }))
}

pub(crate) async fn answer(Keyed(caller): Keyed, Json(body): Json<AnswerShare>) -> HttpResult<StatusCode> {
    caller.answer_share(FileId(body.file_id), body.accept).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn share(Keyed(caller): Keyed, Json(body): Json<Share>) -> HttpResult<Body<Granted>> {
    let permission = match body.permission {
        SharePermission::Read => Permission::Read,
        SharePermission::Write => Permission::Write,
    };
    let granted = caller.share(file_ref(&body.file)?, body.username, permission).await?;
    Ok(Body(Granted {
        file_id: granted.file_id.0,
        username: granted.username,
        group: granted.group,
        permission: view::permission(granted.permission),
    }))
}

pub(crate) async fn unshare(Keyed(caller): Keyed, Json(body): Json<Unshare>) -> HttpResult<StatusCode> {
    caller.unshare(file_ref(&body.file)?, body.username).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The receiver's side of `unshare`.
pub(crate) async fn leave(Keyed(caller): Keyed, Json(body): Json<LeaveShare>) -> HttpResult<StatusCode> {
    caller.leave_share(file_ref(&body.file)?, body.group).await?;
    Ok(StatusCode::NO_CONTENT)
}
