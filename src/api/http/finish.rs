//! The outermost layer. It gives each request an id and a deadline, and turns errors into problem documents.

use axum::extract::{MatchedPath, Request};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use tokio::time::Instant;

use super::auth::request_caller;
use super::linger::ContinueTracker;
use crate::error::HttpError;
use ringmaster_client::request_id::in_request;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::metrics::requests::{REQUEST_DEADLINE, RequestLabels};
use ringmaster_directory::service::caller::Caller;
use ringmaster_listener::ClientOrigin;
use ringmaster_protocol::api::REQUEST_ID;
use ringmaster_protocol::problem::{Code, MEDIA_TYPE, Problem};
use ringmaster_protocol::ticket::Ticket;
use ringmaster_trust::AuthenticatedPeer;

/// The path prefix of public links.
const LINK_PREFIX: &str = "/link/";

/// The default `Retry-After` in seconds, for a missing leader or an overloaded node. An election takes about one
/// second.
const RETRY_AFTER: u64 = 1;
/// The supported HTTP and WebDAV methods.
const METHODS: [&str; 14] = [
    "GET",
    "HEAD",
    "POST",
    "PUT",
    "PATCH",
    "DELETE",
    "OPTIONS",
    "PROPFIND",
    "PROPPATCH",
    "MKCOL",
    "COPY",
    "MOVE",
    "LOCK",
    "UNLOCK",
];
/// Paths that need no authentication.
const PUBLIC_PATHS: [&str; 9] =
    ["/signup", "/login", "/oidc/begin", "/oidc/callback", "/oidc/login", "/healthz", "/readyz", "/", "/join"];

/// Assigns the request's id and deadline, counts it under `api`, and turns an error into a problem document. This is
/// the only place where a failed request is logged.
pub(crate) async fn finish<F: Future<Output = Response>>(
    node: &super::SharedNode,
    api: &'static str,
    mut request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let started = Instant::now();
    let labels = RequestLabels { door: api, call: call_label(&request) };
    let id = request_id(&request).unwrap_or_else(|| hex::encode(node.clock.random::<8>()));
    let method = request.method().clone();
    let is_transfer = is_transfer(&request);
    // The rest of a link's path is a credential, so it must not be logged.
    let path = request.uri().path();
    let route = if path.starts_with(LINK_PREFIX) { LINK_PREFIX } else { path }.to_owned();
    let origin = request.extensions().get::<ClientOrigin>().copied();
    let (from, https) =
        (origin.map(|origin| tracing::field::display(origin.address)), origin.and_then(|origin| origin.https));
    let span = tracing::info_span!(
        "request", request_id = %id, node_id = %node.node_id, method = %method, route = %route, from, https
    );
    let auth_check = DeferredAuthCheck::of(node, &request);
    let expectation = ContinueTracker::watch(&mut request);
    let mut response = {
        use tracing::Instrument as _;
        let handled = in_request(&id, next(request).instrument(span.clone()));
        if is_transfer {
            handled.await
        } else {
            match tokio::time::timeout(REQUEST_DEADLINE, handled).await {
                Ok(handled) => handled,
                Err(_) => HttpError(timeout_error(&method)).into_response(),
            }
        }
    };
    let code = response.extensions().get::<HttpError>().map(|HttpError(error)| error.code);
    if matches!(code, Some(Code::InvalidRequest | Code::InvalidPath))
        && let Some(error) = auth_check.auth_error().await
    {
        response = HttpError(error).into_response();
    }
    let _entered = span.enter();
    if let Some(HttpError(error)) = response.extensions_mut().remove::<HttpError>() {
        let status = response.status();
        let headers = std::mem::take(response.headers_mut());
        response = problem_response(&error, status, &id);
        for name in [header::CONTENT_RANGE, header::ALLOW, header::WWW_AUTHENTICATE] {
            if let Some(value) = headers.get(&name) {
                response.headers_mut().insert(name, value.clone());
            }
        }
        let (code, status) = (error.code.as_str(), error.code.status());
        let cause = error.cause.as_deref().unwrap_or("");
        if status == 500 {
            tracing::error!(code, cause, "request failed");
        } else if status > 500 {
            tracing::warn!(code, cause, "request not served");
        } else {
            tracing::debug!(code, cause, "request rejected");
        }
    }
    expectation.close_if_unread(&mut response);
    node.count_request(labels, response.status().as_u16(), started.elapsed());
    // Browsers must not interpret another content type as HTML.
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if let Ok(value) = HeaderValue::from_str(&id) {
        response.headers_mut().insert(HeaderName::from_static(REQUEST_ID), value);
    }
    response
}

/// Returns the request's metric label: its method and route, or `other` if either is unknown.
fn call_label(request: &Request) -> String {
    let method = request.method().as_str();
    match request.extensions().get::<MatchedPath>() {
        Some(path) if METHODS.contains(&method) => format!("{method} {}", path.as_str()),
        _ => "other".to_owned(),
    }
}

/// Whether the request's duration depends on the amount of data or on the number of files to copy. All other requests
/// have a deadline.
fn is_transfer(request: &Request) -> bool {
    let (method, path) = (request.method(), request.uri().path());
    if path.starts_with("/dav") || path.starts_with("/shared/") {
        return matches!(method.as_str(), "GET" | "PUT" | "COPY");
    }
    path.starts_with("/uploads")
        || path.starts_with(LINK_PREFIX)
        || matches!(path, "/patch" | "/fs/draft/patch" | "/fs/read" | "/admin/lost/refill")
        // A long poll has its own deadline.
        || path == "/changes"
        || matches!(
            path,
            "/write" | "/update" | "/read" | "/zip" | "/admin/backup/index" | "/admin/backup/blob" | "/restore/content"
        )
}

/// Authenticates the sender of an invalid request, so that only authenticated clients see validation errors. Handlers
/// validate their input before they authenticate, because authentication is part of the same state read that serves the
/// request.
struct DeferredAuthCheck(Option<ApiResult<Caller>>);

impl DeferredAuthCheck {
    /// The check is skipped for public paths, and for tickets and links, which carry their own credentials.
    fn of(node: &super::SharedNode, request: &Request) -> Self {
        let uri = request.uri();
        // The TLS handshake has already authenticated a member.
        let is_member = request.extensions().get::<AuthenticatedPeer>().is_some();
        let has_url_credential =
            Ticket::find_in(uri.query().unwrap_or("")).is_some() || uri.path().starts_with(LINK_PREFIX);
        if is_member || has_url_credential || PUBLIC_PATHS.contains(&uri.path()) {
            return Self(None);
        }
        Self(Some(request_caller(node, request.headers(), request.extensions())))
    }

    async fn auth_error(self) -> Option<ApiError> {
        let failure = match self.0? {
            Ok(caller) => caller.authenticate().await.err(),
            Err(failure) => Some(failure),
        };
        failure.filter(|error| error.code == Code::Unauthenticated)
    }
}

/// The error for a request that exceeded its overall deadline. Each wait has its own timeout, but their sum must be
/// bounded too.
fn timeout_error(method: &Method) -> ApiError {
    if matches!(method.as_str(), "GET" | "HEAD" | "OPTIONS" | "PROPFIND") {
        ApiError::timed_out()
    } else {
        ApiError::unknown().because("the request took too long")
    }
}

/// Returns the client's own request id, if it is valid. One id can then trace a request through several systems' logs.
fn request_id(request: &Request) -> Option<String> {
    let given = request.headers().get(REQUEST_ID)?.to_str().ok()?;
    let plain = given.len() <= 64 && given.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_');
    (plain && !given.is_empty()).then(|| given.to_owned())
}

fn problem_response(error: &ApiError, status: StatusCode, id: &str) -> Response {
    // An API may override the error code's usual status.
    let problem = Problem { status: status.as_u16(), ..Problem::new(error.code, error.detail.clone(), id) };
    let body = serde_json::to_vec(&problem).unwrap_or_default();
    let mut response = (status, body).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    if matches!(problem.status, 429 | 503 | 504) || error.retry_after.is_some() {
        let after = error.retry_after.map_or(RETRY_AFTER, |after| after.as_secs() + 1);
        headers.insert(header::RETRY_AFTER, after.into());
    }
    if error.code == Code::Unauthenticated {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timed_out_writes_report_unknown_outcome() {
        let code_for = |method: &str| timeout_error(&Method::from_bytes(method.as_bytes()).expect("a method")).code;
        for method in METHODS {
            let only_reads = ["GET", "HEAD", "OPTIONS", "PROPFIND"].contains(&method);
            assert_eq!(code_for(method), if only_reads { Code::Overloaded } else { Code::OutcomeUnknown }, "{method}");
        }
    }
}
