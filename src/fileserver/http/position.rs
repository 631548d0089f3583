//! `POST /log-position`.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;

use super::authorize::{Caller, authorize};
use super::error::Failure;
use super::{Context, read_json};
use crate::transfer::blocking;
use ringmaster_protocol::capability::Method;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::safe_mode::LogPosition;

pub(super) async fn exchange(
    State(context): State<Arc<Context>>,
    caller: Caller,
    body: Body,
) -> Result<Json<LogPosition>, Failure> {
    authorize(&context, &caller, Method::Inventory, None).await?;
    let position = read_json(body).await?;
    let file = Arc::clone(&context.positions);
    let highest = blocking(move || file.advance(position)).await?;
    highest.map(Json).map_err(|error| Failure::new(Code::Internal, error.to_string()))
}
