//! GET, MKCOL, DELETE, COPY and MOVE.

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;

use super::conditions::Shown;
use super::error::{Answer, Refusal};
use super::request::{Depth, depth, destination, overwrites};
use super::tree;
use super::url::Place;
use crate::http::read::content;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{Copy, Deletion, Move, Over};
use ringmaster_directory::service::shedding::InFlightRequest;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::Replace;
use ringmaster_protocol::problem::Code;

pub(super) async fn read(caller: &Caller, place: &Place, parts: Parts) -> Answer {
    Ok(content(caller, place.file(), None, parts.method, parts.headers).await?)
}

/// What is at a place, if something is.
pub(super) async fn look(caller: &Caller, place: &Place) -> ApiResult<Option<Stat>> {
    match caller.stat(place.file()).await {
        Ok(stat) => Ok(Some(stat)),
        Err(error) if error.code == Code::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// WebDAV makes nothing in a directory that is not there (RFC 4918, section 9.3). A directory that goes after this look is made
/// again with what comes.
pub(super) async fn check_parent(caller: &Caller, place: &Place) -> Result<(), Refusal> {
    let Some(parent) = place.parent()? else { return Ok(()) };
    match look(caller, &parent).await? {
        Some(stat) if stat.content.is_none() => Ok(()),
        _ => Err(Refusal::new(
            StatusCode::CONFLICT,
            Code::NotFound,
            "the directory that this is to be in is not there: make it first, with MKCOL",
        )),
    }
}

pub(super) async fn make(caller: &Caller, place: &Place, has_body: bool) -> Answer {
    if has_body {
        let detail = "a directory is made without a body: send none";
        return Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, Code::InvalidRequest, detail));
    }
    check_parent(caller, place).await?;
    let there = |error| Refusal::of(error, Code::AlreadyExists, StatusCode::METHOD_NOT_ALLOWED);
    caller.mkdir(place.at()).await.map_err(there)?;
    Ok(StatusCode::CREATED.into_response())
}

/// A directory goes with all that is below it, in one commit.
pub(super) async fn delete(caller: &Caller, place: &Place, headers: &HeaderMap, shown: &Shown) -> Answer {
    if depth(headers)? == Depth::One {
        return Err(ApiError::invalid("a directory goes with all that is in it: send Depth: infinity, or none").into());
    }
    let deletion = Deletion {
        file: place.file(),
        recursive: true,
        permanently: false,
        precondition: shown.precondition(headers)?,
        lock: shown.proof(),
        break_locks: false,
    };
    caller.delete(deletion).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Where something goes, and what it may replace there.
struct Way {
    to: Place,
    over: Over,
    /// What the client is told; what may be replaced is decided in the commit.
    status: StatusCode,
}

async fn way(caller: &Caller, from: &Place, parts: &Parts) -> Result<Way, Refusal> {
    let to = destination(parts)?;
    if to == *from {
        let detail = "it is there already: name another destination";
        return Err(Refusal::new(StatusCode::FORBIDDEN, Code::InvalidRequest, detail));
    }
    let over = if overwrites(&parts.headers)? { Over::Anything(Replace::default()) } else { Over::Nothing };
    let status = match look(caller, &to).await? {
        Some(_) => StatusCode::NO_CONTENT,
        None => {
            check_parent(caller, &to).await?;
            StatusCode::CREATED
        }
    };
    Ok(Way { to, over, status })
}

/// Something is at the destination, and is not to be replaced.
fn taken(error: ApiError) -> Refusal {
    Refusal::of(error, Code::AlreadyExists, StatusCode::PRECONDITION_FAILED)
}

pub(super) async fn rename(caller: &Caller, from: &Place, parts: &Parts, shown: &Shown) -> Answer {
    let Way { to, over, status } = way(caller, from, parts).await?;
    let precondition = shown.precondition(&parts.headers)?;
    let moved = Move { from: from.file(), to: to.at(), lock: shown.proof(), break_locks: false, precondition, over };
    caller.rename(moved).await.map_err(taken)?;
    Ok(status.into_response())
}

pub(super) async fn copy(
    caller: Caller,
    from: Place,
    parts: &Parts,
    shown: &Shown,
    in_hand: Option<InFlightRequest>,
) -> Answer {
    let precondition = shown.precondition(&parts.headers)?;
    let source = caller.stat(from.file()).await?;
    let Way { to, over, status } = way(&caller, &from, parts).await?;
    if source.content.is_some() {
        let copy = Copy { from: from.file(), to: to.at(), described: None, tags: None, precondition, over };
        caller.copy(copy).await.map_err(taken)?;
    } else if precondition.is_some() {
        return Err(ApiError::invalid("a directory has no ETag: send the request without If-Match").into());
    } else {
        let with_content = match depth(&parts.headers)? {
            Depth::Infinity => true,
            Depth::Zero => false,
            Depth::One => {
                return Err(ApiError::invalid(
                    "a directory is copied alone or with all that is in it: send Depth: 0 or infinity",
                )
                .into());
            }
        };
        tree::copy(caller, (from, to), with_content, over, in_hand).await.map_err(taken)?;
    }
    Ok(status.into_response())
}
