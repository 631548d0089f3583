//! Metadata operations: stat, list, search, mkdir, move, copy and delete.

use axum::Json as Body;
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};

use super::conditional::expected;
use super::fs::wire::posix;
use super::request::{Json, Keyed, LockHeader, Query, check_new, creation_conditions, file_ref, paging};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::ApiResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{self, Deletion, Move, Over, Paging, path_ref};
use ringmaster_domain::query;
use ringmaster_domain::terms::{FileRef, Replace};
use ringmaster_protocol::api::{self, FileName, Mkdir, Stat};
use ringmaster_protocol::buckets::MarkedStat;
use ringmaster_protocol::fs::WithPosix;
use ringmaster_protocol::versions::Copy;

/// A page of entries with all their optional fields.
#[derive(Serialize)]
pub(crate) struct Listing {
    files: Vec<WithPosix<MarkedStat>>,
    next_cursor: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct ListQuery {
    file_id: Option<u64>,
    path: Option<String>,
    owner: Option<String>,
    cursor: Option<String>,
    limit: Option<usize>,
}

impl ListQuery {
    /// The directory, which defaults to the root, and the page.
    fn parse(self) -> ApiResult<(FileRef, Paging)> {
        let page = paging(self.cursor, self.limit)?;
        let mut name = FileName { file_id: self.file_id, path: self.path, owner: self.owner };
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
pub(crate) struct AllQuery {
    prefix: Option<String>,
    cursor: Option<String>,
    limit: Option<usize>,
}

pub(crate) async fn stat(caller: Caller, Query(name): Query<FileName>) -> HttpResult<Body<WithPosix<MarkedStat>>> {
    let stat = caller.stat(file_ref(&name)?).await?;
    let public_acl = !caller.public_files(std::slice::from_ref(&stat)).await?.is_empty();
    let entry = MarkedStat { stat: view::stat(&stat), public_acl };
    Ok(Body(WithPosix { entry, posix: stat.posix.as_deref().map(posix) }))
}

pub(crate) async fn list(caller: Caller, Query(asked): Query<ListQuery>) -> HttpResult<Body<Listing>> {
    let (directory, page) = asked.parse()?;
    listing(&caller, caller.list(directory, page).await?).await
}

pub(crate) async fn search(
    caller: Caller,
    Query(asked): Query<ListQuery>,
    Query(text): Query<SearchQuery>,
) -> HttpResult<Body<Listing>> {
    let (directory, page) = asked.parse()?;
    listing(&caller, caller.search(directory, &text.q, page).await?).await
}

pub(crate) async fn all(caller: Caller, Query(asked): Query<AllQuery>) -> HttpResult<Body<Listing>> {
    let page = paging(asked.cursor, asked.limit)?;
    listing(&caller, caller.all(asked.prefix, page).await?).await
}

pub(super) async fn listing(caller: &Caller, page: query::Page) -> HttpResult<Body<Listing>> {
    let public = caller.public_files(&page.stats).await?;
    let files = page.stats.iter().map(|stat| WithPosix {
        entry: MarkedStat { stat: view::listed(stat), public_acl: public.contains(&stat.file_id) },
        posix: stat.posix.as_deref().map(posix),
    });
    Ok(Body(Listing { files: files.collect(), next_cursor: page.next }))
}

pub(crate) async fn mkdir(
    Keyed(caller): Keyed,
    headers: HeaderMap,
    Json(body): Json<Mkdir>,
) -> HttpResult<(StatusCode, Body<Stat>)> {
    check_new(&headers)?;
    let made = caller.mkdir(path_ref(&body.path, body.owner.as_deref())?).await?;
    Ok((StatusCode::CREATED, Body(view::stat(&made))))
}

pub(crate) async fn r#move(
    Keyed(caller): Keyed,
    lock: LockHeader,
    headers: HeaderMap,
    Json(body): Json<api::Move>,
) -> HttpResult<Body<Stat>> {
    let (precondition, _) = creation_conditions(&headers)?;
    let from = path_ref(&body.from, body.owner.as_deref())?;
    let to = path_ref(&body.to, body.owner.as_deref())?;
    let (caller, lock) = lock.shown_by(caller, body.lock_token);
    let (from, break_locks, over) = (FileRef::Path(from), body.break_locks, Over::Nothing);
    let moved = Move { from, to, lock, break_locks, precondition, over };
    Ok(Body(view::stat(&caller.rename(moved).await?)))
}

pub(crate) async fn copy(
    Keyed(caller): Keyed,
    headers: HeaderMap,
    Json(body): Json<Copy>,
) -> HttpResult<(StatusCode, Body<Stat>)> {
    let (precondition, must_be_free) = creation_conditions(&headers)?;
    let (from, to) = (file_ref(&body.file)?, path_ref(&body.to, body.to_owner.as_deref())?);
    let over = if body.replace && !must_be_free { Over::File(Replace::default()) } else { Over::Nothing };
    let copied = files::Copy { from, to, described: None, tags: None, precondition, over };
    let copied = caller.copy(copied).await?;
    Ok((StatusCode::CREATED, Body(view::stat(&copied))))
}

pub(crate) async fn delete(
    Keyed(caller): Keyed,
    lock: LockHeader,
    headers: HeaderMap,
    Json(body): Json<api::Delete>,
) -> HttpResult<StatusCode> {
    let api::Delete { file, recursive, permanently, break_locks, lock_token } = body;
    let file = file_ref(&file)?;
    let precondition = expected(&caller, &file, &headers).await?.precondition();
    let lock = lock.proof(lock_token);
    caller.delete(Deletion { file, recursive, permanently, precondition, lock, break_locks }).await?;
    Ok(StatusCode::NO_CONTENT)
}
