//! Handles `POST /log-position`, which stores the highest position of the directory's log that this server has seen. A
//! directory that is behind that position may have been rolled back, so its deletions are refused.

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
/// A caller that sends no position runs a release from before schema 2, and counts as being at position zero. File
/// servers store positions only once the cluster uses that schema, so such a caller's deletions are accepted during a
/// rolling upgrade and refused afterwards.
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
