//! Lists and restores old file versions and trashed entries.

use axum::Json as Body;
use axum::http::HeaderMap;
use serde::Deserialize;

use super::conditional::expected;
use super::request::{Json, KeyedCaller, LockHeader, Query, file_ref, paging, path};
use super::view;
use crate::error::HttpResult;
use crate::media_type;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query;
use ringmaster_domain::{FileId, Version};
use ringmaster_protocol::api::{EntryInfo, EntryKindName, FileSelector};
use ringmaster_protocol::versions::{
    EmptyTrashRequest, EmptyTrashResponse, RestoreTrashedRequest, RestoreVersionRequest, TrashEntry, TrashList,
    VersionInfo, VersionList,
};

#[derive(Deserialize)]
pub(crate) struct VersionsQuery {
    file_id: Option<u64>,
    path: Option<String>,
    owner: Option<String>,
    cursor: Option<String>,
    limit: Option<usize>,
}

#[derive(Deserialize)]
pub(crate) struct TrashQuery {
    cursor: Option<String>,
    limit: Option<usize>,
}

pub(crate) async fn versions(caller: Caller, Query(params): Query<VersionsQuery>) -> HttpResult<Body<VersionList>> {
    let page = paging(params.cursor, params.limit)?;
    let file = file_ref(&FileSelector { file_id: params.file_id, path: params.path, owner: params.owner })?;
    let page = caller.versions(file.clone(), page).await?;
    let path = caller.stat(file).await?.path;
    let name = path.components().last().map_or("", String::as_str);
    let row = |version: query::VersionStat| VersionInfo {
        version: version.version.0,
        size: version.size,
        sha256: version.sha256.map(|sha256| sha256.to_string()),
        content_type: media_type::for_name(name, &version.content_type).to_owned(),
        made_by: version.made_by,
        made_at: view::time(version.made_at),
        kept_until: version.kept_until.map(view::time),
    };
    Ok(Body(VersionList { versions: page.versions.into_iter().map(row).collect(), next_cursor: page.next }))
}

pub(crate) async fn restore_version(
    KeyedCaller(caller): KeyedCaller,
    lock: LockHeader,
    headers: HeaderMap,
    Json(body): Json<RestoreVersionRequest>,
) -> HttpResult<Body<EntryInfo>> {
    let file = file_ref(&body.file)?;
    let precondition = expected(&caller, &file, &headers).await?.precondition();
    let lock = lock.proof(body.lock_token);
    let restored = caller.restore_version(file, Version(body.version), precondition, lock).await?;
    Ok(Body(view::stat(&restored)))
}

pub(crate) async fn trash(caller: Caller, Query(params): Query<TrashQuery>) -> HttpResult<Body<TrashList>> {
    let page = caller.trash(paging(params.cursor, params.limit)?).await?;
    let row = |entry: query::TrashStat| TrashEntry {
        file_id: entry.file_id.0,
        path: entry.path.to_string(),
        kind: if entry.size.is_some() { EntryKindName::File } else { EntryKindName::Directory },
        size: entry.size,
        deleted_by: entry.deleted_by,
        deleted_at: view::time(entry.deleted_at),
        kept_until: view::time(entry.kept_until),
    };
    Ok(Body(TrashList { entries: page.entries.into_iter().map(row).collect(), next_cursor: page.next }))
}

pub(crate) async fn restore_trashed(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<RestoreTrashedRequest>,
) -> HttpResult<Body<EntryInfo>> {
    let to = body.to.as_deref().map(path).transpose()?;
    Ok(Body(view::stat(&caller.restore_trashed(FileId(body.file_id), to).await?)))
}

pub(crate) async fn empty_trash(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<EmptyTrashRequest>,
) -> HttpResult<Body<EmptyTrashResponse>> {
    let emptied = caller.empty_trash(body.file_id.map(FileId)).await?;
    Ok(Body(EmptyTrashResponse { removed: emptied.removed, more: emptied.more }))
}
