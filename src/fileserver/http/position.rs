//! `POST /log-position`, and the refusal of deletions from a directory that is behind that position.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;

use super::authorize::{BlobApiCaller, authorize};
use super::error::BlobApiError;
use super::{BlobApiContext, read_json};
use crate::hooks::FileServerRarePath;
use crate::transfer::blocking;
use ringmaster_protocol::capability::CapabilityMethod;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::safe_mode::{LOG_POSITION, LogPosition, OWN_COPIES};

pub(super) async fn exchange(
    State(context): State<Arc<BlobApiContext>>,
    caller: BlobApiCaller,
    body: Body,
) -> Result<Json<LogPosition>, BlobApiError> {
    authorize(&context, &caller, CapabilityMethod::Inventory, None).await?;
    let position = read_json(body).await?;
    let file = Arc::clone(&context.positions);
    let highest = blocking(move || file.advance(position)).await?;
    highest.map(Json).map_err(|error| BlobApiError::new(Code::Internal, error.to_string()))
}

/// Refuses a deletion that is based on an older index than this server has seen.
///
/// A caller that names no position runs a release before schema 2. Positions are stored only from that schema on, so
/// such a caller is obeyed during a rolling upgrade, and is behind afterwards.
pub(super) async fn permit_deletion(context: &BlobApiContext, caller: &BlobApiCaller) -> Result<(), BlobApiError> {
    let position = match caller.headers.get(LOG_POSITION) {
        None => LogPosition::default(),
        Some(value) if value == OWN_COPIES => return Ok(()),
        Some(value) => value.to_str().ok().and_then(LogPosition::from_header).ok_or_else(|| {
            BlobApiError::new(
                Code::InvalidRequest,
                format!("The header {LOG_POSITION} must be ERA-INDEX or {OWN_COPIES}."),
            )
        })?,
    };
    let file = Arc::clone(&context.positions);
    let highest = blocking(move || file.highest()).await?;
    let highest = highest.map_err(|error| BlobApiError::new(Code::Internal, error.to_string()))?;
    if position >= highest {
        return Ok(());
    }
    FileServerRarePath::DeletionRefused.reached();
    context.metrics.refused_deletions.inc();
    let (position, highest) = (position.to_header(), highest.to_header());
    let detail = format!(
        "Nothing was deleted: the directory is at log position {position}, and this file server has seen {highest}. If the \
         directory was restored from a snapshot, see `ringmaster safe-mode status`."
    );
    Err(BlobApiError::new(Code::Forbidden, detail))
}
