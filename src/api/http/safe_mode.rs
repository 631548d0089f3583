//! `GET /safe-mode` and `POST /admin/safe-mode`.

use axum::Json as Body;

use super::request::{Json, KeyedCaller};
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_protocol::safe_mode::{SafeModeChange, SafeModeResponse};

pub(crate) async fn show(caller: Caller) -> HttpResult<Body<SafeModeResponse>> {
    Ok(Body(caller.safe_mode().await?))
}

pub(crate) async fn set(
    KeyedCaller(caller): KeyedCaller,
    Json(change): Json<SafeModeChange>,
) -> HttpResult<Body<SafeModeResponse>> {
    caller.set_safe_mode(change).await?;
    show(caller).await
}
