//! Handlers that verify one copy or start a scrub.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::BlobApiContext;
use super::authorize::{BlobApiCaller, authorize};
use super::blobs::{invalid_query, parse_blob_id, receipt};
use super::error::BlobApiError;
use crate::check::check;
use crate::throttle::ByteThrottle;
use crate::transfer::blocking;
use ringmaster_protocol::blob::VerifyQuery;
use ringmaster_protocol::capability::CapabilityMethod;
use ringmaster_protocol::problem::Code;

pub(super) async fn verify(
    State(context): State<Arc<BlobApiContext>>,
    Path(blob_id): Path<String>,
    query: Result<Query<VerifyQuery>, QueryRejection>,
    caller: BlobApiCaller,
) -> Result<Response, BlobApiError> {
    let blob_id = parse_blob_id(&blob_id)?;
    let granted = authorize(&context, &caller, CapabilityMethod::Verify, Some(blob_id)).await?;
    // The receipt must contain the epoch, so fail before reading the copy if this server has none yet.
    granted.epoch()?;
    let Query(VerifyQuery { copy_id, bytes_per_second }) = query.map_err(invalid_query)?;
    let _permit =
        context.checks.acquire().await.map_err(|error| BlobApiError::new(Code::Internal, error.to_string()))?;
    let mut pace = bytes_per_second.map(ByteThrottle::new);
    let record = check(&context.store, blob_id, Some(copy_id), pace.as_mut()).await?;
    let store = Arc::clone(&context.store);
    let confirm = move || {
        // A disk that refuses writes must still confirm the copy, which may be the last one.
        if let Err(error) = store.rewrite_if_at_risk(&record) {
            tracing::warn!(%blob_id, %error, "cannot rewrite a copy that precedes unreadable pack records");
        }
        store.confirm(blob_id)
    };
    blocking(confirm).await??;
    Ok(Json(receipt(&granted, &record)?).into_response())
}

/// Starts a scrub of all copies at the maximum allowed rate.
pub(super) async fn scrub(
    State(context): State<Arc<BlobApiContext>>,
    caller: BlobApiCaller,
) -> Result<Response, BlobApiError> {
    authorize(&context, &caller, CapabilityMethod::Scrub, None).await?;
    context.scrub.request();
    Ok(StatusCode::ACCEPTED.into_response())
}
