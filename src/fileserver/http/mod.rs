//! The HTTP API of a file server. `authorize` checks the certificate and the capability of each request.

mod authorize;
mod batch;
mod blobs;
mod copy;
mod error;
mod generation;
mod parallel_read;
mod position;
mod range;
mod verify;

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::Router;
use axum::body::{Body, BodyDataStream};
use axum::extract::{Request, State};
use axum::http::{Method as AskedMethod, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use prometheus_client::registry::Registry;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, watch};

use self::authorize::BlobApiCaller;
use self::error::BlobApiError;
use super::enrollment::FileServerEnrollment;
use super::generation::GenerationGuard;
use super::load::MeteredCall;
use super::log_position::PositionFile;
use super::metrics::{FileServerMetrics, render};
use super::scrub::ScrubTrigger;
use super::store::BlobStore;
use super::transfer::blocking;
use super::view::MembershipView;
use ringmaster_client::blobs::http::HttpBlobs;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::health::FileServerHealth;
use ringmaster_protocol::problem::Code;

/// A copy from another file server fails after this long without data.
const COPY_STALL_TIMEOUT: Duration = Duration::from_secs(150);
/// The requests with a JSON body are small.
const MAX_JSON_BYTES: usize = 64 * 1024;
/// Timeout for reading a JSON body.
const JSON_DEADLINE: Duration = Duration::from_secs(10);

/// Maximum concurrent verifications. More would only take disk bandwidth from readers.
pub(super) const MAX_CHECKS: usize = 4;

/// State shared by the request handlers.
pub(super) struct BlobApiContext {
    pub(super) store: Arc<BlobStore>,
    pub(super) view: watch::Receiver<MembershipView>,
    /// The peer URL of the directory node that most recently requested `/healthz`.
    pub(super) prober: watch::Sender<String>,
    pub(super) enrollment: Arc<FileServerEnrollment>,
    pub(super) generation: Arc<GenerationGuard>,
    pub(super) clock: SharedClock,
    pub(super) advertise: String,
    /// The client for fetching copies from other file servers.
    pub(super) peers: HttpBlobs,
    pub(super) scrub: ScrubTrigger,
    pub(super) positions: Arc<PositionFile>,
    /// See [`MAX_CHECKS`].
    pub(super) checks: Semaphore,
    /// How long a member may pause in a transfer.
    pub(super) stall_timeout: Duration,
    pub(super) metrics: Arc<FileServerMetrics>,
    pub(super) registry: Registry,
}

impl BlobApiContext {
    /// Waits until load control admits an authorized data transfer.
    async fn admit(&self, caller: &BlobApiCaller) -> MeteredCall {
        self.metrics.load.admit(caller.traffic(), &self.clock).await
    }
}

pub(super) fn router(context: Arc<BlobApiContext>) -> Router {
    Router::new()
        .route("/blobs", get(blobs::inventory).post(batch::put))
        .route("/blobs/read", post(batch::read))
        .route("/blobs/delete", post(batch::delete))
        .route("/blobs/{blob_id}", get(blobs::read).head(blobs::head).put(blobs::put).delete(blobs::delete))
        .route("/blobs/{blob_id}/copy", post(copy::copy))
        .route("/blobs/{blob_id}/verify", post(verify::verify))
        .route("/log-position", post(position::exchange))
        .route("/scrub", post(verify::scrub))
        .route("/healthz", get(healthz))
        .fallback(unknown_route)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(axum::middleware::from_fn_with_state(Arc::clone(&context), middleware))
        .with_state(context)
}

/// Runs the error handling and the generation check. They share one layer, because each axum layer allocates for every
/// request.
async fn middleware(State(context): State<Arc<BlobApiContext>>, request: Request, next: Next) -> Response {
    error::finish(&context, request, |request| generation::fence(&context, request, next)).await
}

async fn unknown_route() -> BlobApiError {
    BlobApiError::new(
        Code::NotFound,
        "No such route: file servers serve only directory nodes, so send the request to a directory node.",
    )
}

/// Axum adds the `Allow` header.
async fn method_not_allowed(method: AskedMethod) -> Response {
    if method == AskedMethod::OPTIONS {
        return StatusCode::NO_CONTENT.into_response();
    }
    let detail = "Method not allowed: use one of the methods in the Allow header.";
    BlobApiError::new(Code::MethodNotAllowed, detail).into_response()
}

/// Reports this server's identity. Fails while the disk hangs, so that callers avoid the server.
async fn healthz(State(context): State<Arc<BlobApiContext>>) -> Response {
    let view = context.view.borrow().clone();
    if view.hangs {
        return BlobApiError::new(Code::Overloaded, "The disk does not respond: check it.").into_response();
    }
    let (cluster_id, server_id) = view.bound.unzip();
    let url = context.advertise.clone();
    Json(FileServerHealth { status: "ok".to_owned(), url, cluster_id, server_id, epoch: view.epoch }).into_response()
}

/// Renders the Prometheus metrics.
pub(super) async fn metrics_page(context: &BlobApiContext) -> Result<Bytes, String> {
    let (store, metrics) = (Arc::clone(&context.store), Arc::clone(&context.metrics));
    let epoch = context.view.borrow().epoch.map_or(0, |epoch| epoch.0);
    let measured = blocking(move || metrics.measure(&store, epoch)).await.map_err(|error| error.to_string())?;
    measured.map_err(|error| error.to_string())?;
    let text = render(&context.registry).map_err(|error| error.to_string())?;
    Ok(text.into())
}

/// Reads a small JSON body, ignoring its content type.
async fn read_json<T: DeserializeOwned>(body: Body) -> Result<T, BlobApiError> {
    let invalid = |detail: String| BlobApiError::new(Code::InvalidRequest, detail);
    let mut body = body.into_data_stream();
    let bytes = tokio::time::timeout(JSON_DEADLINE, read_body(&mut body, MAX_JSON_BYTES, JSON_DEADLINE))
        .await
        .map_err(|_| invalid(format!("The request body timed out: send it within {} s.", JSON_DEADLINE.as_secs())))??;
    serde_json::from_slice(&bytes)
        .map_err(|error| invalid(format!("The request body is not the expected JSON: {error}.")))
}

/// Reads a body of at most `max_bytes`. Fails if no data arrives for `stall_timeout`.
async fn read_body(
    body: &mut BodyDataStream,
    max_bytes: usize,
    stall_timeout: Duration,
) -> Result<Bytes, BlobApiError> {
    let invalid = |detail: String| BlobApiError::new(Code::InvalidRequest, detail);
    let mut buffer = BytesMut::new();
    loop {
        let chunk = tokio::time::timeout(stall_timeout, body.next()).await;
        let chunk = chunk.map_err(|_| {
            invalid(format!("No data arrived for {} s: send the request again.", stall_timeout.as_secs()))
        })?;
        let Some(chunk) = chunk else { return Ok(buffer.freeze()) };
        let chunk = chunk.map_err(|error| invalid(format!("The request body was interrupted: {error}.")))?;
        if buffer.len() + chunk.len() > max_bytes {
            return Err(BlobApiError::new(
                Code::TooLarge,
                format!("The request body is too large: send at most {max_bytes} bytes."),
            ));
        }
        buffer.extend_from_slice(&chunk);
    }
}
