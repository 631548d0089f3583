//! `GET /safe-mode` and `POST /admin/safe-mode`.

use axum::Json as Body;

use super::request::{Json, Keyed};
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_protocol::safe_mode::{SafeMode, SafeModeChange};

pub(crate) async fn show(caller: Caller) -> HttpResult<Body<SafeMode>> {
    Ok(Body(caller.safe_mode().await?))
}

pub(crate) async fn set(Keyed(caller): Keyed, Json(change): Json<SafeModeChange>) -> HttpResult<Body<SafeMode>> {
    caller.set_safe_mode(change).await?;
    show(caller).await
}
