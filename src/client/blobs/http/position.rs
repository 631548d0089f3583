//! The exchange of log positions with a file server.

use reqwest::{Method as HttpMethod, StatusCode};

use super::response::{error_from_response, read_json};
use super::{BlobError, HttpBlobs, ServerAddress, with_default_timeout};
use ringmaster_protocol::capability::CapabilityMethod;
use ringmaster_protocol::safe_mode::LogPosition;

pub(super) async fn exchange(
    blobs: HttpBlobs,
    at: ServerAddress,
    position: LogPosition,
) -> Result<Option<LogPosition>, BlobError> {
    let capability = blobs.mint(&at, CapabilityMethod::Inventory, None, 0)?;
    let url = format!("{}/log-position", at.url.trim_end_matches('/'));
    let response =
        with_default_timeout(&at, blobs.request(&at, HttpMethod::POST, &url, &capability)?.json(&position).send())
            .await?;
    match response.status() {
        StatusCode::OK => read_json(at.server_id, response).await.map(Some),
        StatusCode::NOT_FOUND => Ok(None),
        _ => Err(error_from_response(at.server_id, at.server_id, response).await),
    }
}
