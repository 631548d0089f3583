//! CORS for WebDAV clients that run in a browser, such as KeeWeb, on the origins in `s3.cors_origins`.
//!
//! `Access-Control-Allow-Credentials` is never sent. A page has to send an access key itself, and cannot use one that
//! the browser has cached.

use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use ringmaster_directory::node::SharedNode;

/// The response headers that a page may read, beside those that CORS always exposes.
const EXPOSED_HEADERS: &str =
    "accept-ranges, allow, content-range, dav, etag, lock-token, retry-after, x-oc-mtime, x-request-id";
/// Seconds for which a browser may cache a preflight response, as for S3.
const MAX_AGE: u32 = 3600;

pub(super) async fn allow(
    State((node, methods)): State<(SharedNode, &'static str)>,
    request: Request,
    next: Next,
) -> Response {
    let is_listed = |origin: &&HeaderValue| origin.to_str().is_ok_and(|origin| node.cors_origins.has(origin));
    let Some(origin) = request.headers().get(header::ORIGIN).filter(is_listed).cloned() else {
        return next.run(request).await;
    };
    let is_preflight =
        request.method() == Method::OPTIONS && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
    let mut response = if is_preflight { preflight(&request, methods) } else { next.run(request).await };
    let headers = response.headers_mut();
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED_HEADERS));
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    response
}

fn preflight(request: &Request, methods: &'static str) -> Response {
    let mut response = StatusCode::NO_CONTENT.into_response();
    let headers = response.headers_mut();
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(methods));
    if let Some(names) = request.headers().get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, MAX_AGE.into());
    response
}
