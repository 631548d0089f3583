//! GET, MKCOL, DELETE, COPY and MOVE.

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;

use super::conditions::{MatchedConditions, try_stat};
use super::error::{DavError, DavResult};
use super::live::modified_at;
use super::request::{DavDepth, depth, destination, overwrites};
use super::url::DavPath;
use super::{shares, tree};
use crate::http::read::content_dated;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{CopyParams, DeleteParams, MoveParams, OverwriteMode};
use ringmaster_directory::service::shedding::InFlightRequest;
use ringmaster_protocol::problem::Code;

/// The body of a GET of a folder, which RFC 4918 (section 9.4) leaves to the server.
const FOLDER_PAGE: &str = "This is a WebDAV folder. Open it with a WebDAV client, or list it with PROPFIND.\n";

pub(super) async fn read(caller: &Caller, resource: &DavPath, parts: Parts) -> DavResult {
    match content_dated(caller, resource.file(), None, parts.method, parts.headers, modified_at).await {
        Ok(response) => Ok(response),
        Err(error) if is_folder(caller, resource, error.code).await? => {
            Ok(([(header::CACHE_CONTROL, "no-store")], FOLDER_PAGE).into_response())
        }
        Err(error) => Err(error.into()),
    }
}

/// Whether a read failed with this code because the resource is a folder.
async fn is_folder(caller: &Caller, resource: &DavPath, failure: Code) -> ApiResult<bool> {
    match failure {
        Code::InvalidRequest => Ok(try_stat(caller, resource).await?.is_some_and(|stat| stat.content.is_none())),
        Code::NotFound => shares::leads_to_share(caller, resource).await,
        _ => Ok(false),
    }
}

/// WebDAV creates nothing in a directory that does not exist (RFC 4918, section 9.3). A directory that is deleted after
/// this check is created again by the commit.
pub(super) async fn check_parent(caller: &Caller, resource: &DavPath) -> Result<(), DavError> {
    let Some(parent) = resource.parent()? else { return Ok(()) };
    let is_directory = match try_stat(caller, &parent).await {
        // A bucket policy may deny listing a directory and still allow writing to it.
        Err(error) if error.code == Code::Forbidden => true,
        found => found?.is_some_and(|stat| stat.content.is_none()),
    };
    if is_directory {
        return Ok(());
    }
    // The receiver of a share sees the shared entry, but not its parent.
    if !resource.is_own() && try_stat(caller, resource).await?.is_some() {
        return Ok(());
    }
    if shares::leads_to_share(caller, &parent).await? {
        let detail = "only some entries of this directory are shared with you: ask its owner to share the directory";
        return Err(ApiError::new(Code::Forbidden, detail).into());
    }
    let detail = "the parent directory does not exist: create it first, with MKCOL";
    Err(DavError::new(StatusCode::CONFLICT, Code::NotFound, detail))
}

pub(super) async fn mkcol(
    caller: &Caller,
    resource: &DavPath,
    headers: &HeaderMap,
    conditions: &MatchedConditions,
) -> DavResult {
    // Report a parent of a shared entry as existing. rclone creates every directory on the way to a file, and accepts
    // only status 405 for one that exists.
    if shares::leads_to_share(caller, resource).await? {
        return Err(DavError::new(
            StatusCode::METHOD_NOT_ALLOWED,
            Code::AlreadyExists,
            "this directory already exists",
        ));
    }
    check_parent(caller, resource).await?;
    conditions.require(caller, resource, headers).await?;
    let exists_error = |error| DavError::remap(error, Code::AlreadyExists, StatusCode::METHOD_NOT_ALLOWED);
    caller.mkdir(resource.at()).await.map_err(exists_error)?;
    Ok(StatusCode::CREATED.into_response())
}

/// Deletes a directory with everything below it in one commit. With a `Depth` header of 0 or 1, only a file or an empty
/// directory is deleted.
pub(super) async fn delete(
    caller: &Caller,
    resource: &DavPath,
    headers: &HeaderMap,
    conditions: &MatchedConditions,
) -> DavResult {
    let deletion = DeleteParams {
        file: resource.file(),
        recursive: depth(headers)? == DavDepth::Infinity,
        permanently: false,
        precondition: conditions.expected(caller, resource, headers).await?.precondition(),
        lock: conditions.proof(),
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
struct CopyMoveDestination {
    to: DavPath,
    overwrite: OverwriteMode,
    /// The status to report on success. The commit itself decides whether anything is replaced.
    status: StatusCode,
}

async fn resolve_destination(
    caller: &Caller,
    from: &DavPath,
    parts: &Parts,
    conditions: &MatchedConditions,
) -> Result<CopyMoveDestination, DavError> {
    let mut to = destination(parts)?.resolved(caller).await?;
    if to == *from {
        let detail = "the source and the destination are the same: choose another destination";
        let respelled = to.respelling(from)?.filter(|_| parts.method == "MOVE");
        to = respelled.ok_or_else(|| DavError::new(StatusCode::FORBIDDEN, Code::InvalidRequest, detail))?;
    }
    let overwrite = if overwrites(&parts.headers)? {
        OverwriteMode::Anything(conditions.replacing(&to))
    } else {
        OverwriteMode::Nothing
    };
    let status = match try_stat(caller, &to).await? {
        Some(_) => StatusCode::NO_CONTENT,
        None => {
            check_parent(caller, &to).await?;
            StatusCode::CREATED
        }
    };
    Ok(CopyMoveDestination { to, overwrite, status })
}

/// Maps an existing destination that must not be overwritten to status 412.
fn destination_exists(error: ApiError) -> DavError {
    DavError::remap(error, Code::AlreadyExists, StatusCode::PRECONDITION_FAILED)
}

pub(super) async fn rename(
    caller: &Caller,
    from: &DavPath,
    parts: &Parts,
    conditions: &MatchedConditions,
) -> DavResult {
    if depth(&parts.headers)? != DavDepth::Infinity && caller.stat(from.file()).await?.content.is_none() {
        return Err(partial_depth().into());
    }
    let CopyMoveDestination { to, overwrite, status } = resolve_destination(caller, from, parts, conditions).await?;
    let precondition = conditions.expected(caller, from, &parts.headers).await?.precondition();
    let moved = MoveParams {
        from: from.file(),
        to: to.at(),
        lock: conditions.proof(),
        break_locks: false,
        precondition,
        overwrite,
    };
    caller.rename_as_version(moved).await.map_err(destination_exists)?;
    Ok(status.into_response())
}

pub(super) async fn copy(
    caller: Caller,
    from: DavPath,
    parts: &Parts,
    conditions: &MatchedConditions,
    in_flight: Option<InFlightRequest>,
) -> DavResult {
    let source = caller.stat(from.file()).await?;
    let CopyMoveDestination { to, overwrite, status } = resolve_destination(&caller, &from, parts, conditions).await?;
    if source.content.is_some() {
        let precondition = conditions.expected(&caller, &from, &parts.headers).await?.precondition();
        let copy =
            CopyParams { from: from.file(), to: to.at(), description: None, tags: None, precondition, overwrite };
        caller.copy(copy).await.map_err(destination_exists)?;
    } else {
        conditions.require(&caller, &from, &parts.headers).await?;
        let with_content = match depth(&parts.headers)? {
            DavDepth::Infinity => true,
            DavDepth::Zero => false,
            DavDepth::One => {
                return Err(ApiError::invalid(
                    "a directory is copied either empty or with all its contents: send Depth: 0 or infinity",
                )
                .into());
            }
        };
        tree::copy(caller, (from, to), with_content, overwrite, in_flight).await.map_err(destination_exists)?;
    }
    Ok(status.into_response())
}
