//! CORS and the content security policy. Only pages that a member of this cluster served may call the API across
//! origins.
//!
//! Users' files do not qualify: `/read` serves them in a sandbox, which gives them an opaque origin.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};

use ringmaster_directory::node::SharedNode;

/// The request headers that a page may send, besides those that CORS always allows.
const ALLOWED_HEADERS: &str = "authorization, content-type, idempotency-key, if-match, lock-token, range, repr-digest, \
                    ringmaster-routing, tus-resumable, upload-length, upload-metadata, upload-offset, x-oc-mtime, \
                    x-request-id";
/// The response headers that a page may read, besides those that CORS always exposes.
const EXPOSED_HEADERS: &str = "accept-ranges, content-range, etag, location, repr-digest, retry-after, ringmaster-file-id, \
                    ringmaster-uncommitted, tus-resumable, upload-expires, upload-length, upload-offset, \
                    x-request-id";
const METHODS: &str = "GET, HEAD, POST, PUT, PATCH, DELETE";
/// Seconds for which a browser may cache a preflight response. Membership rarely changes.
const PREFLIGHT_MAX_AGE: &str = "600";

/// Adds CORS headers for pages that other members served. Cookies are not allowed: the page sends the login token
/// itself.
pub(crate) async fn member_cors<F: Future<Output = Response>>(
    node: &SharedNode,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let origin = request.headers().get(header::ORIGIN).filter(|origin| is_member(node, origin)).cloned();
    let is_preflight = origin.is_some()
        && request.method() == Method::OPTIONS
        && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
    let mut response = if is_preflight { preflight_response() } else { next(request).await };
    let Some(origin) = origin else { return response };
    let headers = response.headers_mut();
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED_HEADERS));
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    response
}

fn preflight_response() -> Response {
    let mut headers = HeaderMap::new();
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(METHODS));
    headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static(ALLOWED_HEADERS));
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static(PREFLIGHT_MAX_AGE));
    (StatusCode::NO_CONTENT, headers).into_response()
}

fn is_member(node: &SharedNode, origin: &HeaderValue) -> bool {
    origin.to_str().is_ok_and(|origin| members(node).split(' ').any(|member| member == origin))
}

/// The members' origins, separated by spaces.
pub(super) fn members(node: &SharedNode) -> String {
    let origins: Vec<String> = node.member_urls().iter().filter_map(|url| origin(url)).collect();
    origins.join(" ")
}

/// The origin of `url` as a browser writes it: without a default port.
pub(super) fn origin(url: &str) -> Option<String> {
    let origin = url::Url::parse(url).ok()?.origin();
    origin.is_tuple().then(|| origin.ascii_serialization())
}

/// Lets the page call only its own node and the other members, and run only its own script files. Inline scripts are
/// forbidden.
pub(super) fn content_security_policy(members: &str) -> String {
    [
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        &format!("connect-src 'self' {members}"),
        &format!("img-src 'self' blob: {members}"),
        &format!("media-src 'self' {members}"),
        // A PDF is shown by the browser's own viewer, from bytes that the page has fetched.
        "frame-src blob:",
        "base-uri 'none'",
        "form-action 'none'",
        "frame-ancestors 'none'",
    ]
    .join("; ")
}
