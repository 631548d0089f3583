//! Endpoints for `domain::command::Label`, the example feature of a future schema.

use axum::Json as Body;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};

use super::request::{Json, Query, file_ref};
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::path_ref;
use ringmaster_protocol::api::FileSelector;

#[derive(Deserialize)]
pub(crate) struct SetLabelRequest {
    path: String,
    label: String,
}

#[derive(Serialize)]
pub(crate) struct LabelResponse {
    label: Option<String>,
}

pub(crate) async fn set(caller: Caller, Json(request): Json<SetLabelRequest>) -> HttpResult<StatusCode> {
    let file = file_ref(&FileSelector { file_id: None, path: Some(request.path), owner: None })?;
    caller.set_label(file, request.label).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn show(caller: Caller, Query(name): Query<FileSelector>) -> HttpResult<Body<LabelResponse>> {
    Ok(Body(LabelResponse { label: caller.label(file_ref(&name)?).await? }))
}

/// Creates a directory with a label. This is the example of a field added to an existing command.
pub(crate) async fn mkdir(caller: Caller, Json(request): Json<SetLabelRequest>) -> HttpResult<StatusCode> {
    caller.mkdir_with_label(path_ref(&request.path, None)?, request.label).await?;
    Ok(StatusCode::CREATED)
}
