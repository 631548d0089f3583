//! Handlers that verify one copy or start a scrub.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::Context;
use super::authorize::{Caller, authorize};
use super::blobs::{invalid_query, parse_blob_id, receipt};
use super::error::Failure;
use crate::check::check;
use crate::pace::Pace;
use crate::transfer::blocking;
use ringmaster_protocol::blob::VerifyQuery;
use ringmaster_protocol::capability::Method;
use ringmaster_protocol::problem::Code;

pub(super) async fn verify(
    State(context): State<Arc<Context>>,
    Path(blob_id): Path<String>,
    query: Result<Query<VerifyQuery>, QueryRejection>,
    caller: Caller,
) -> Result<Response, Failure> {
    let blob_id = parse_blob_id(&blob_id)?;
    let granted = authorize(&context, &caller, Method::Verify, Some(blob_id)).await?;
    // Without an epoch there is no receipt.
    granted.epoch()?;
    let Query(VerifyQuery { copy_id, bytes_per_second }) = query.map_err(invalid_query)?;
    let _turn = context.checks.acquire().await.map_err(|error| Failure::new(Code::Internal, error.to_string()))?;
    let mut pace = bytes_per_second.map(Pace::new);
    let record = check(&context.store, blob_id, Some(copy_id), pace.as_mut()).await?;
    let store = Arc::clone(&context.store);
    let confirm = move || {
        // A disk that refuses writes must still confirm the copy, which may be the last one.
        if let Err(error) = store.reaffirm(&record) {
            tracing::warn!(%blob_id, %error, "cannot rewrite a copy that precedes unreadable pack records");
        }
        store.confirm(blob_id)
    };
    blocking(confirm).await??;
    Ok(Json(receipt(&granted, &record)?).into_response())
}

/// Starts a scrub of all copies at the maximum allowed rate.
pub(super) async fn scrub(State(context): State<Arc<Context>>, caller: Caller) -> Result<Response, Failure> {
    authorize(&context, &caller, Method::Scrub, None).await?;
    context.scrub.make();
    Ok(StatusCode::ACCEPTED.into_response())
}
