//! Shares: grants of access to a file or a directory tree.

use axum::Json as Body;
use axum::http::StatusCode;
use serde::Deserialize;

use super::entries::{EntryListResponse, listing};
use super::request::{Json, KeyedCaller, Query, file_ref, paging};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::{FileId, Permission, query};
use ringmaster_protocol::accounts::LeaveShareRequest;
use ringmaster_protocol::api::{EntryKindName, FileSelector};
use ringmaster_protocol::links::{OutgoingShareInfo, OutgoingShareList};
use ringmaster_protocol::sharing::{
    PendingShareInfo, PendingShareList, ShareDecisionRequest, ShareInfo, ShareList, SharePermission, ShareRequest,
    ShareResponse, UnshareRequest,
};

#[derive(Deserialize)]
pub(crate) struct IncomingSharesQuery {
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Lists the users and groups that have access to a file or a directory.
pub(crate) async fn shares(caller: Caller, Query(name): Query<FileSelector>) -> HttpResult<Body<ShareList>> {
    let to_json = |share: query::ShareStat| ShareInfo {
        username: share.username,
        group: share.group,
        permission: view::permission(share.permission),
        file_id: share.file_id.0,
        path: share.path.to_string(),
        waits: share.waits,
    };
    Ok(Body(ShareList { shares: caller.shares(file_ref(&name)?).await?.into_iter().map(to_json).collect() }))
}

#[derive(Deserialize)]
pub(crate) struct OutgoingSharesQuery {
    cursor: Option<String>,
}

/// The files and directories that the caller has shared.
pub(crate) async fn outgoing(
    caller: Caller,
    Query(params): Query<OutgoingSharesQuery>,
) -> HttpResult<Body<OutgoingShareList>> {
    let from = params.cursor.map_or(Ok(0), |cursor| cursor.parse::<u64>());
    let from = from.map_err(|_| ApiError::invalid("the cursor is not valid: list from the beginning"))?;
    let page = caller.given_shares(FileId(from)).await?;
    let to_json = |share: query::OutgoingShareStat| {
        let kind = if share.is_directory { EntryKindName::Directory } else { EntryKindName::File };
        OutgoingShareInfo::new(share.file_id.0, share.path.to_string(), kind, share.grantees)
    };
    Ok(Body(OutgoingShareList::new(
        page.shares.into_iter().map(to_json).collect(),
        page.next.map(|id| id.0.to_string()),
    )))
}

/// Lists the entries that others have shared with the caller.
pub(crate) async fn shared(
    caller: Caller,
    Query(params): Query<IncomingSharesQuery>,
) -> HttpResult<Body<EntryListResponse>> {
    listing(&caller, caller.shared(paging(params.cursor, params.limit)?).await?).await
}

/// Lists the shares that the caller has not yet accepted or declined.
pub(crate) async fn pending(caller: Caller) -> HttpResult<Body<PendingShareList>> {
    let to_json = |share: query::PendingShareStat| PendingShareInfo {
        file_id: share.file_id.0,
        owner: share.owner,
        name: share.name,
        size: share.size,
        permission: view::permission(share.permission),
    };
    Ok(Body(PendingShareList { shares: caller.waiting_shares().await?.into_iter().map(to_json).collect() }))
}

pub(crate) async fn decide(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<ShareDecisionRequest>,
) -> HttpResult<StatusCode> {
    caller.respond_to_share(FileId(body.file_id), body.accept).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn share(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<ShareRequest>,
) -> HttpResult<Body<ShareResponse>> {
    let permission = match body.permission {
        SharePermission::Read => Permission::Read,
        SharePermission::Write => Permission::Write,
    };
    let granted = caller.share(file_ref(&body.file)?, body.username, permission).await?;
    Ok(Body(ShareResponse {
        file_id: granted.file_id.0,
        username: granted.username,
        group: granted.group,
        permission: view::permission(granted.permission),
    }))
}

pub(crate) async fn unshare(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<UnshareRequest>,
) -> HttpResult<StatusCode> {
    caller.unshare(file_ref(&body.file)?, body.username).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lets the recipient of a share give it up.
pub(crate) async fn leave(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<LeaveShareRequest>,
) -> HttpResult<StatusCode> {
    caller.leave_share(file_ref(&body.file)?, body.group).await?;
    Ok(StatusCode::NO_CONTENT)
}
