//! Metadata operations: stat, list, search, mkdir, move, copy and delete.

use axum::Json as Body;
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};

use super::conditional::expected;
use super::fs::wire::posix;
use super::request::{Json, KeyedCaller, LockHeader, Query, check_new, creation_conditions, file_ref, paging};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::ApiResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{self, DeleteParams, MoveParams, OverwriteMode, PageParams, path_ref};
use ringmaster_domain::query;
use ringmaster_domain::terms::{FileRef, ReplaceConditions};
use ringmaster_protocol::api::{self, EntryInfo, FileSelector, MkdirRequest};
use ringmaster_protocol::buckets::EntryInfoWithAcl;
use ringmaster_protocol::fs::WithPosix;
use ringmaster_protocol::versions::CopyFileRequest;

/// A page of entries with all their optional fields.
#[derive(Serialize)]
pub(crate) struct EntryListResponse {
    files: Vec<WithPosix<EntryInfoWithAcl>>,
    next_cursor: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct EntryListQuery {
    file_id: Option<u64>,
    path: Option<String>,
    owner: Option<String>,
    cursor: Option<String>,
    limit: Option<usize>,
}

impl EntryListQuery {
    /// The directory, which defaults to the root, and the page.
    fn parse(self) -> ApiResult<(FileRef, PageParams)> {
        let page = paging(self.cursor, self.limit)?;
        let mut name = FileSelector { file_id: self.file_id, path: self.path, owner: self.owner };
        if name.file_id.is_none() && name.path.is_none() {
            name.path = Some("/".to_owned());
        }
        Ok((file_ref(&name)?, page))
    }
}

#[derive(Deserialize)]
pub(crate) struct SearchQuery {
    q: String,
}

#[derive(Deserialize)]
pub(crate) struct AllFilesQuery {
    prefix: Option<String>,
    cursor: Option<String>,
    limit: Option<usize>,
}

pub(crate) async fn stat(
    caller: Caller,
    Query(name): Query<FileSelector>,
) -> HttpResult<Body<WithPosix<EntryInfoWithAcl>>> {
    let stat = caller.stat(file_ref(&name)?).await?;
    let public_acl = !caller.public_files(std::slice::from_ref(&stat)).await?.is_empty();
    let entry = EntryInfoWithAcl { stat: view::stat(&stat), public_acl };
    Ok(Body(WithPosix { entry, posix: stat.posix.as_deref().map(posix) }))
}

pub(crate) async fn list(caller: Caller, Query(params): Query<EntryListQuery>) -> HttpResult<Body<EntryListResponse>> {
    let (directory, page) = params.parse()?;
    listing(&caller, caller.list(directory, page).await?).await
}

pub(crate) async fn search(
    caller: Caller,
    Query(params): Query<EntryListQuery>,
    Query(text): Query<SearchQuery>,
) -> HttpResult<Body<EntryListResponse>> {
    let (directory, page) = params.parse()?;
    listing(&caller, caller.search(directory, &text.q, page).await?).await
}

pub(crate) async fn all(caller: Caller, Query(params): Query<AllFilesQuery>) -> HttpResult<Body<EntryListResponse>> {
    let page = paging(params.cursor, params.limit)?;
    listing(&caller, caller.all(params.prefix, page).await?).await
}

pub(super) async fn listing(caller: &Caller, page: query::StatPage) -> HttpResult<Body<EntryListResponse>> {
    let public = caller.public_files(&page.stats).await?;
    let files = page.stats.iter().map(|stat| WithPosix {
        entry: EntryInfoWithAcl { stat: view::listed(stat), public_acl: public.contains(&stat.file_id) },
        posix: stat.posix.as_deref().map(posix),
    });
    Ok(Body(EntryListResponse { files: files.collect(), next_cursor: page.next }))
}

pub(crate) async fn mkdir(
    KeyedCaller(caller): KeyedCaller,
    headers: HeaderMap,
    Json(body): Json<MkdirRequest>,
) -> HttpResult<(StatusCode, Body<EntryInfo>)> {
    check_new(&headers)?;
    let created = caller.mkdir(path_ref(&body.path, body.owner.as_deref())?).await?;
    Ok((StatusCode::CREATED, Body(view::stat(&created))))
}

pub(crate) async fn r#move(
    KeyedCaller(caller): KeyedCaller,
    lock: LockHeader,
    headers: HeaderMap,
    Json(body): Json<api::MoveRequest>,
) -> HttpResult<Body<EntryInfo>> {
    let (precondition, _) = creation_conditions(&headers)?;
    let from = path_ref(&body.from, body.owner.as_deref())?;
    let to = path_ref(&body.to, body.owner.as_deref())?;
    let (caller, lock) = lock.attach_to(caller, body.lock_token);
    let (from, break_locks, overwrite) = (FileRef::Path(from), body.break_locks, OverwriteMode::Nothing);
    let moved = MoveParams { from, to, lock, break_locks, precondition, overwrite };
    Ok(Body(view::stat(&caller.rename(moved).await?)))
}

pub(crate) async fn copy(
    KeyedCaller(caller): KeyedCaller,
    headers: HeaderMap,
    Json(body): Json<CopyFileRequest>,
) -> HttpResult<(StatusCode, Body<EntryInfo>)> {
    let (precondition, must_be_free) = creation_conditions(&headers)?;
    let (from, to) = (file_ref(&body.file)?, path_ref(&body.to, body.to_owner.as_deref())?);
    let overwrite = if body.replace && !must_be_free {
        OverwriteMode::File(ReplaceConditions::default())
    } else {
        OverwriteMode::Nothing
    };
    let copied = files::CopyParams { from, to, description: None, tags: None, precondition, overwrite };
    let copied = caller.copy(copied).await?;
    Ok((StatusCode::CREATED, Body(view::stat(&copied))))
}

pub(crate) async fn delete(
    KeyedCaller(caller): KeyedCaller,
    lock: LockHeader,
    headers: HeaderMap,
    Json(body): Json<api::DeleteRequest>,
) -> HttpResult<StatusCode> {
    let api::DeleteRequest { file, recursive, permanently, break_locks, lock_token } = body;
    let file = file_ref(&file)?;
    let precondition = expected(&caller, &file, &headers).await?.precondition();
    let lock = lock.proof(lock_token);
    caller.delete(DeleteParams { file, recursive, permanently, precondition, lock, break_locks }).await?;
    Ok(StatusCode::NO_CONTENT)
}
