//! Endpoints for `domain::command::Label`, the example feature of a future schema.

use axum::Json as Body;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};

use super::request::{Json, Query, file_ref};
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::path_ref;
use ringmaster_protocol::api::FileName;

#[derive(Deserialize)]
pub(crate) struct Set {
    path: String,
    label: String,
}

#[derive(Serialize)]
pub(crate) struct Shown {
    label: Option<String>,
}

pub(crate) async fn set(caller: Caller, Json(asked): Json<Set>) -> HttpResult<StatusCode> {
    let file = file_ref(&FileName { file_id: None, path: Some(asked.path), owner: None })?;
    caller.set_label(file, asked.label).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn show(caller: Caller, Query(name): Query<FileName>) -> HttpResult<Body<Shown>> {
    Ok(Body(Shown { label: caller.label(file_ref(&name)?).await? }))
}

/// Creates a directory with a label. This is the example of a field added to an existing command.
pub(crate) async fn mkdir(caller: Caller, Json(asked): Json<Set>) -> HttpResult<StatusCode> {
    caller.mkdir_with_label(path_ref(&asked.path, None)?, asked.label).await?;
    Ok(StatusCode::CREATED)
}
