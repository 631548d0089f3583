//! The outermost layer: every request gets an id and a deadline, and what failed its problem document.

use axum::extract::{MatchedPath, Request};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use tokio::time::Instant;

use super::auth::sent;
use super::linger::Expectation;
use crate::error::HttpError;
use ringmaster_client::request_id::in_request;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::metrics::requests::{ANSWERED_WITHIN, Asked};
use ringmaster_directory::service::caller::Caller;
use ringmaster_listener::Origin;
use ringmaster_protocol::api::REQUEST_ID;
use ringmaster_protocol::problem::{Code, MEDIA_TYPE, Problem};
use ringmaster_protocol::ticket::Ticket;
use ringmaster_trust::Proven;

/// What every link begins with.
const LINK: &str = "/link/";

/// Seconds after which a client that met no leader, or too many others, should try again. An election takes about one.
const RETRY_AFTER: u64 = 1;
/// Those of HTTP and of WebDAV that are answered.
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
/// Whose callers need not be known.
const STRANGERS_CALLS: [&str; 9] =
    ["/signup", "/login", "/oidc/begin", "/oidc/callback", "/oidc/login", "/healthz", "/readyz", "/", "/join"];

/// Assigns the request's id and deadline, counts it under `api`, and turns an error into a problem document. This is the only
/// place where a failed request is logged.
pub(crate) async fn finish<F: Future<Output = Response>>(
    node: &super::App,
    api: &'static str,
    mut request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let begun = Instant::now();
    let asked = Asked { door: api, call: call(&request) };
    let id = request_id(&request).unwrap_or_else(|| hex::encode(node.clock.random::<8>()));
    let method = request.method().clone();
    let moves_bytes = moves_bytes(&request);
    // Whoever has the rest of a link can follow it: it is in no log.
    let path = request.uri().path();
    let route = if path.starts_with(LINK) { LINK } else { path }.to_owned();
    let origin = request.extensions().get::<Origin>().copied();
    let (from, https) =
        (origin.map(|origin| tracing::field::display(origin.address)), origin.and_then(|origin| origin.https));
    let span = tracing::info_span!(
        "request", request_id = %id, node_id = %node.node_id, method = %method, route = %route, from, https
    );
    let asker = Asker::of(node, &request);
    let expectation = Expectation::watch(&mut request);
    let mut response = {
        use tracing::Instrument as _;
        let answer = in_request(&id, next(request).instrument(span.clone()));
        if moves_bytes {
            answer.await
        } else {
            match tokio::time::timeout(ANSWERED_WITHIN, answer).await {
                Ok(answer) => answer,
                Err(_) => HttpError(late(&method)).into_response(),
            }
        }
    };
    let code = response.extensions().get::<HttpError>().map(|HttpError(error)| error.code);
    if matches!(code, Some(Code::InvalidRequest | Code::InvalidPath))
        && let Some(error) = asker.refuses_stranger().await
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
    expectation.settle(&mut response);
    node.count(asked, response.status().as_u16(), begun.elapsed());
    // No browser is to find a page in what says that it is none.
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if let Ok(value) = HeaderValue::from_str(&id) {
        response.headers_mut().insert(HeaderName::from_static(REQUEST_ID), value);
    }
    response
}

/// What a request asks for, as the counts have it: the methods and paths that there are, and `other`.
fn call(request: &Request) -> String {
    let method = request.method().as_str();
    match request.extensions().get::<MatchedPath>() {
        Some(path) if METHODS.contains(&method) => format!("{method} {}", path.as_str()),
        _ => "other".to_owned(),
    }
}

/// Whether it takes as long as its bytes do, or as there are files to copy. Everything else has a deadline.
fn moves_bytes(request: &Request) -> bool {
    let (method, path) = (request.method(), request.uri().path());
    if path.starts_with("/dav") || path.starts_with("/shared/") {
        return matches!(method.as_str(), "GET" | "PUT" | "COPY");
    }
    path.starts_with("/uploads")
        || path.starts_with(LINK)
        || matches!(path, "/patch" | "/fs/draft/patch" | "/fs/read" | "/admin/lost/refill")
        // A long poll has its own deadline.
        || path == "/changes"
        || matches!(
            path,
            "/write" | "/update" | "/read" | "/zip" | "/admin/backup/index" | "/admin/backup/blob" | "/restore/content"
        )
}

/// Whoever sent a request, for when there is something wrong with it: of that only those are told who may call at all. Each
/// call looks at what it was sent before it asks the state who sent it, since both come from one read.
struct Asker(Option<ApiResult<Caller>>);

impl Asker {
    /// What strangers may call has nobody to ask for, and a ticket or a link speaks for itself.
    fn of(node: &super::App, request: &Request) -> Self {
        let uri = request.uri();
        // A member has shown who it is before its first request.
        let is_member = request.extensions().get::<Proven>().is_some();
        let is_proof = Ticket::find_in(uri.query().unwrap_or("")).is_some() || uri.path().starts_with(LINK);
        if is_member || is_proof || STRANGERS_CALLS.contains(&uri.path()) {
            return Self(None);
        }
        Self(Some(sent(node, request.headers(), request.extensions())))
    }

    async fn refuses_stranger(self) -> Option<ApiError> {
        let refusal = match self.0? {
            Ok(caller) => caller.is_known().await.err(),
            Err(refusal) => Some(refusal),
        };
        refusal.filter(|error| error.code == Code::Unauthenticated)
    }
}

/// The waits of one request, each bounded by itself, must not add up to more than a client was promised.
fn late(method: &Method) -> ApiError {
    if matches!(method.as_str(), "GET" | "HEAD" | "OPTIONS" | "PROPFIND") {
        ApiError::timed_out()
    } else {
        ApiError::unknown().because("the request took too long")
    }
}

/// A caller may name its request itself, so that one id runs through several systems' logs.
fn request_id(request: &Request) -> Option<String> {
    let given = request.headers().get(REQUEST_ID)?.to_str().ok()?;
    let plain = given.len() <= 64 && given.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_');
    (plain && !given.is_empty()).then(|| given.to_owned())
}

fn problem_response(error: &ApiError, status: StatusCode, id: &str) -> Response {
    // A door may say another status than the code has elsewhere.
    let problem = Problem { status: status.as_u16(), ..Problem::new(error.code, error.detail.clone(), id) };
    let body = serde_json::to_vec(&problem).unwrap_or_default();
    let mut response = (status, body).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    if matches!(problem.status, 429 | 503 | 504) || error.after.is_some() {
        let after = error.after.map_or(RETRY_AFTER, |after| after.as_secs() + 1);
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
    fn who_changes_something_and_waits_too_long_is_not_told_that_nothing_was_done() {
        let told = |method: &str| late(&Method::from_bytes(method.as_bytes()).expect("a method")).code;
        for method in METHODS {
            let only_reads = ["GET", "HEAD", "OPTIONS", "PROPFIND"].contains(&method);
            assert_eq!(told(method), if only_reads { Code::Overloaded } else { Code::OutcomeUnknown }, "{method}");
        }
    }
}
