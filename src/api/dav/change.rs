//! GET, MKCOL, DELETE, COPY and MOVE.

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;

use super::conditions::{Shown, look};
use super::error::{Answer, Refusal};
use super::live::modified_at;
use super::request::{Depth, depth, destination, overwrites};
use super::url::Place;
use super::{shares, tree};
use crate::http::read::content_dated;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{Copy, Deletion, Move, Over};
use ringmaster_directory::service::shedding::InFlightRequest;
use ringmaster_protocol::problem::Code;

/// The body of a GET of a folder, which RFC 4918 (section 9.4) leaves to the server.
const FOLDER_PAGE: &str = "This is a WebDAV folder. Open it with a WebDAV client, or list it with PROPFIND.\n";

pub(super) async fn read(caller: &Caller, place: &Place, parts: Parts) -> Answer {
    match content_dated(caller, place.file(), None, parts.method, parts.headers, modified_at).await {
        Ok(response) => Ok(response),
        Err(error) if is_folder(caller, place, error.code).await? => {
            Ok(([(header::CACHE_CONTROL, "no-store")], FOLDER_PAGE).into_response())
        }
        Err(error) => Err(error.into()),
    }
}

/// Whether a read failed with this code because the resource is a folder.
async fn is_folder(caller: &Caller, place: &Place, failure: Code) -> ApiResult<bool> {
    match failure {
        Code::InvalidRequest => Ok(look(caller, place).await?.is_some_and(|stat| stat.content.is_none())),
        Code::NotFound => shares::leads_to_share(caller, place).await,
        _ => Ok(false),
    }
}

/// WebDAV creates nothing in a directory that does not exist (RFC 4918, section 9.3). A directory that is deleted after this
/// check is created again by the commit.
pub(super) async fn check_parent(caller: &Caller, place: &Place) -> Result<(), Refusal> {
    let Some(parent) = place.parent()? else { return Ok(()) };
    let is_directory = match look(caller, &parent).await {
        // A bucket policy may deny listing a directory and still allow writing to it.
        Err(error) if error.code == Code::Forbidden => true,
        found => found?.is_some_and(|stat| stat.content.is_none()),
    };
    if is_directory {
        return Ok(());
    }
    // The receiver of a share sees the shared entry, but not its parent.
    if !place.is_own() && look(caller, place).await?.is_some() {
        return Ok(());
    }
    if shares::leads_to_share(caller, &parent).await? {
        let detail = "only some entries of this directory are shared with you: ask its owner to share the directory";
        return Err(ApiError::new(Code::Forbidden, detail).into());
    }
    let detail = "the parent directory does not exist: create it first, with MKCOL";
    Err(Refusal::new(StatusCode::CONFLICT, Code::NotFound, detail))
}

pub(super) async fn make(caller: &Caller, place: &Place, headers: &HeaderMap, shown: &Shown) -> Answer {
    // rclone creates every directory on the way to a file, and accepts only this status for one that exists.
    if shares::leads_to_share(caller, place).await? {
        return Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, Code::AlreadyExists, "this directory already exists"));
    }
    check_parent(caller, place).await?;
    shown.require(caller, place, headers).await?;
    let there = |error| Refusal::of(error, Code::AlreadyExists, StatusCode::METHOD_NOT_ALLOWED);
    caller.mkdir(place.at()).await.map_err(there)?;
    Ok(StatusCode::CREATED.into_response())
}

/// Deletes a directory with everything below it in one commit. A smaller `Depth` deletes only a file or an empty directory.
pub(super) async fn delete(caller: &Caller, place: &Place, headers: &HeaderMap, shown: &Shown) -> Answer {
    let deletion = Deletion {
        file: place.file(),
        recursive: depth(headers)? == Depth::Infinity,
        permanently: false,
        precondition: shown.expected(caller, place, headers).await?.precondition(),
        lock: shown.proof(),
        break_locks: false,
    };
    caller
        .delete(deletion)
        .await
        .map_err(|error| if error.code == Code::NotEmpty { partial_depth() } else { error })?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn partial_depth() -> ApiError {
    ApiError::invalid("a directory is always deleted or moved with its contents: send Depth: infinity, or omit Depth")
}

/// The destination of a COPY or MOVE, and whether it may be overwritten.
struct Way {
    to: Place,
    over: Over,
    /// The status to report on success. The commit itself decides whether anything is replaced.
    status: StatusCode,
}

async fn way(caller: &Caller, from: &Place, parts: &Parts, shown: &Shown) -> Result<Way, Refusal> {
    let mut to = destination(parts)?.resolved(caller).await?;
    if to == *from {
        let detail = "the source and the destination are the same: choose another destination";
        let respelled = to.respelling(from)?.filter(|_| parts.method == "MOVE");
        to = respelled.ok_or_else(|| Refusal::new(StatusCode::FORBIDDEN, Code::InvalidRequest, detail))?;
    }
    let over = if overwrites(&parts.headers)? { Over::Anything(shown.replacing(&to)) } else { Over::Nothing };
    let status = match look(caller, &to).await? {
        Some(_) => StatusCode::NO_CONTENT,
        None => {
            check_parent(caller, &to).await?;
            StatusCode::CREATED
        }
    };
    Ok(Way { to, over, status })
}

/// Maps an existing destination that must not be overwritten to status 412.
fn taken(error: ApiError) -> Refusal {
    Refusal::of(error, Code::AlreadyExists, StatusCode::PRECONDITION_FAILED)
}

pub(super) async fn rename(caller: &Caller, from: &Place, parts: &Parts, shown: &Shown) -> Answer {
    if depth(&parts.headers)? != Depth::Infinity && caller.stat(from.file()).await?.content.is_none() {
        return Err(partial_depth().into());
    }
    let Way { to, over, status } = way(caller, from, parts, shown).await?;
    let precondition = shown.expected(caller, from, &parts.headers).await?.precondition();
    let moved = Move { from: from.file(), to: to.at(), lock: shown.proof(), break_locks: false, precondition, over };
    caller.rename_as_version(moved).await.map_err(taken)?;
    Ok(status.into_response())
}

pub(super) async fn copy(
    caller: Caller,
    from: Place,
    parts: &Parts,
    shown: &Shown,
    in_hand: Option<InFlightRequest>,
) -> Answer {
    let source = caller.stat(from.file()).await?;
    let Way { to, over, status } = way(&caller, &from, parts, shown).await?;
    if source.content.is_some() {
        let precondition = shown.expected(&caller, &from, &parts.headers).await?.precondition();
        let copy = Copy { from: from.file(), to: to.at(), described: None, tags: None, precondition, over };
        caller.copy(copy).await.map_err(taken)?;
    } else {
        shown.require(&caller, &from, &parts.headers).await?;
        let with_content = match depth(&parts.headers)? {
            Depth::Infinity => true,
            Depth::Zero => false,
            Depth::One => {
                return Err(ApiError::invalid(
                    "a directory is copied either empty or with all its contents: send Depth: 0 or infinity",
                )
                .into());
            }
        };
        tree::copy(caller, (from, to), with_content, over, in_hand).await.map_err(taken)?;
    }
    Ok(status.into_response())
}
