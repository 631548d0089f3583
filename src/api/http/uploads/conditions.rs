//! Conditional headers on the later requests of an upload.
//!
//! An upload is committed under the condition that it was created with. Clients may repeat that condition on every
//! request. A different condition is refused, unless the request finishes the upload and can add it to the commit.

use axum::http::HeaderMap;

use crate::http::request::{check_new, creation_conditions};
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::files::StoreTarget;
use ringmaster_domain::terms::UploadPurpose;

pub(super) fn is_conditional(headers: &HeaderMap) -> bool {
    ["if-match", "if-none-match", "if-unmodified-since"].iter().any(|name| headers.contains_key(*name))
}

/// Checks that the commit of an upload begun for `purpose` enforces the conditions of this request.
pub(super) fn check_repeated(purpose: &UploadPurpose, headers: &HeaderMap) -> ApiResult<()> {
    if matches!(purpose, UploadPurpose::Write { replace: None, .. }) {
        return check_new(headers);
    }
    match (creation_conditions(headers)?, purpose) {
        ((None, false), _) => Ok(()),
        ((requested, false), UploadPurpose::Update { precondition, .. }) if requested == *precondition => Ok(()),
        _ => Err(ApiError::invalid(
            "the upload was created without this condition: send it with the request that creates the upload",
        )),
    }
}

/// The target for a request that finishes an upload and names no file. `None` keeps `purpose`.
pub(super) fn finish_target(purpose: &UploadPurpose, headers: &HeaderMap) -> ApiResult<Option<StoreTarget>> {
    if let UploadPurpose::Update { file, precondition: None, lock } = purpose
        && let (precondition @ Some(_), false) = creation_conditions(headers)?
    {
        return Ok(Some(StoreTarget::Version { file: file.clone(), precondition, lock: *lock }));
    }
    check_repeated(purpose, headers).map(|()| None)
}
