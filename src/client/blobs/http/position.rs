//! The exchange of log positions with a file server.

use reqwest::{Method as HttpMethod, StatusCode};

use super::response::{failure, read_json};
use super::{BlobError, HttpBlobs, ServerAddress, in_time};
use ringmaster_protocol::capability::Method;
use ringmaster_protocol::safe_mode::LogPosition;

pub(super) async fn exchange(
    blobs: HttpBlobs,
    at: ServerAddress,
    position: LogPosition,
) -> Result<Option<LogPosition>, BlobError> {
    let capability = blobs.mint(&at, Method::Inventory, None, 0)?;
    let url = format!("{}/log-position", at.url.trim_end_matches('/'));
    let response =
        in_time(&at, blobs.request(&at, HttpMethod::POST, &url, &capability)?.json(&position).send()).await?;
    match response.status() {
        StatusCode::OK => read_json(at.server_id, response).await.map(Some),
        StatusCode::NOT_FOUND => Ok(None),
        _ => Err(failure(at.server_id, at.server_id, response).await),
    }
}
