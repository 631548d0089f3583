//! Reads and classifies the responses of directory nodes.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, StatusCode};
use reqwest::Response;
use serde::de::DeserializeOwned;
use url::Url;

use super::error::ClientError;
use super::retry::AttemptFailure;
use ringmaster_protocol::api;
use ringmaster_protocol::problem::{Code, Problem};

/// Limit for a buffered response; fits a page of a listing with long names.
const MAX_RESPONSE_BYTES: usize = 32 * 1024 * 1024;
/// Limit for the body of an error response.
const MAX_PROBLEM_BYTES: usize = 64 * 1024;

/// A complete 2xx response.
#[derive(Debug)]
pub(super) struct BufferedResponse {
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl BufferedResponse {
    /// Reads the body. The request may have taken effect, so an interrupted body is an unknown outcome.
    pub(super) async fn read(node: &Url, mut response: Response, limit: Duration) -> Result<Self, AttemptFailure> {
        let headers = response.headers().clone();
        match tokio::time::timeout(limit, read_body(&mut response, MAX_RESPONSE_BYTES)).await {
            Ok(Some(body)) => Ok(Self { headers, body }),
            Ok(None) => {
                Err(AttemptFailure::Unknown { cause: format!("{node}: the response was interrupted"), silent: true })
            }
            Err(_) => Err(AttemptFailure::Unknown { cause: format!("{node}: the response stalled"), silent: true }),
        }
    }

    /// # Errors
    /// If the body is not JSON of the expected shape.
    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        serde_json::from_slice(&self.body).map_err(|error| {
            ClientError::untrusted(format!(
                "the response is not from a Ringmaster directory node ({error}): check the URL, and that the client \
                 and the server run the same release"
            ))
        })
    }
}

/// Classifies a non-2xx response.
pub(super) async fn failure_from_response(node: &Url, mut response: Response, limit: Duration) -> AttemptFailure {
    let status = response.status();
    let headers = response.headers().clone();
    let body = tokio::time::timeout(limit, read_body(&mut response, MAX_PROBLEM_BYTES)).await.ok().flatten();
    classify(node, status, &headers, &body.unwrap_or_default())
}

fn classify(node: &Url, status: StatusCode, headers: &HeaderMap, body: &[u8]) -> AttemptFailure {
    let problem: Option<Problem> = serde_json::from_slice(body).ok();
    let detail = problem.as_ref().map_or_else(|| format!("returned {status}"), |problem| problem.detail.clone());
    let cause = format!("{}: {detail}", node.origin().ascii_serialization());
    match status {
        // The node is temporarily unavailable or at a limit. Another node, or a later attempt, may succeed.
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => {
            let code = problem.as_ref().and_then(|problem| Code::parse(&problem.code));
            AttemptFailure::Unavailable { cause, code, retry_after: retry_after(headers) }
        }
        // The body did not reach the node completely, which says nothing about the request or its earlier attempts.
        StatusCode::BAD_REQUEST if retry_after(headers).is_some() => AttemptFailure::Interrupted { cause },
        // 502 comes from a proxy, which does not know the outcome either.
        StatusCode::GATEWAY_TIMEOUT | StatusCode::BAD_GATEWAY => AttemptFailure::Unknown { cause, silent: false },
        _ => AttemptFailure::Final(ClientError::refused(
            problem.unwrap_or_else(|| problem_from_status(node, status, headers)),
        )),
    }
}

/// Builds a problem for a response that lacks one: a response to `HEAD`, or from a server other than Ringmaster.
fn problem_from_status(node: &Url, status: StatusCode, headers: &HeaderMap) -> Problem {
    // Infer a code only if no other code has this status.
    let mut codes = Code::ALL.iter().filter(|code| code.status() == status.as_u16());
    let code = codes.next().filter(|_| codes.next().is_none());
    Problem {
        kind: "about:blank".to_owned(),
        title: status.canonical_reason().unwrap_or("Unknown status").to_owned(),
        status: status.as_u16(),
        code: code.map_or("unexpected_answer", |code| code.as_str()).to_owned(),
        detail: format!("{node} returned {status} without an error message"),
        request_id: headers.get(api::REQUEST_ID).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned(),
    }
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(http::header::RETRY_AFTER)?.to_str().ok()?.trim().parse().ok()?;
    Some(Duration::from_secs(seconds))
}

/// Returns the body, or `None` if it is interrupted or exceeds `max_bytes`.
async fn read_body(response: &mut Response, max_bytes: usize) -> Option<Bytes> {
    let mut body = BytesMut::new();
    while let Some(chunk) = response.chunk().await.ok()? {
        if body.len() + chunk.len() > max_bytes {
            return None;
        }
        body.extend_from_slice(&chunk);
    }
    Some(body.freeze())
}
