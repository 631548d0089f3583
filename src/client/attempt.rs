//! Sends one attempt of a call to one node, following redirects.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, LOCATION};
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use reqwest::{Body, Response};
use tokio::io::AsyncReadExt;
use tokio::time::Instant;
use url::Url;

use super::error::ClientError;
use super::nodes::{NodeSelector, SelectedNode};
use super::probes::SharedNodeProbes;
use super::request::{DirectoryRequest, RequestBody, UploadBody};
use super::response::failure_from_response;
use super::retry::{AttemptFailure, CallAttempts, ClientTimeouts, RetryBudget};
use super::source::{ProgressCallback, SourceReader};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api;
use ringmaster_trust::{HttpClient, HttpSendError};
use ringmaster_types::simulation::tuned;

/// The most redirects per attempt: one to the leader, and more if an election intervenes.
const MAX_REDIRECTS: usize = 3;
/// The part of a file that is in memory at a time.
const CHUNK_BYTES: u64 = 256 * 1024;
/// How often a running upload is checked for progress.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The delay before a retry sends its body, per interrupted attempt, up to `MAX_DELAY_STEPS`. A node that rejects early
/// closes the connection, and writing to the closed socket would lose its response.
const BODY_DELAY: Duration = Duration::from_millis(100);
const MAX_DELAY_STEPS: u32 = 4;
/// A body up to this size arrives before the node can reject it, and needs no delay.
const SMALL_BODY_BYTES: u64 = 64 * 1024;
/// A body up to this size is cheap to resend: a tenth of a second at 300 Mbit/s.
const CHEAP_BODY_BYTES: u64 = 4 * 1024 * 1024;
/// The lowest assumed rate at which file servers sync and copy data. It extends the response timeout.
const SETTLE_BYTES_PER_SECOND: u64 = 16 * 1024 * 1024;

/// The state that all attempts share: the connections, the token, and the nodes that may receive it.
#[derive(Clone)]
pub(super) struct ClientTransport {
    pub(super) http: HttpClient,
    pub(super) nodes: Arc<NodeSelector>,
    pub(super) limits: ClientTimeouts,
    pub(super) token: Option<HeaderValue>,
    pub(super) probes: Arc<SharedNodeProbes>,
    pub(super) retry_budget: Arc<RetryBudget>,
}

/// Shared between an upload's body stream and its stall detection.
#[derive(Debug, Default)]
struct BodySendState {
    sent: AtomicU64,
    /// The whole body was handed to the network. Until then the upload cannot have taken effect, because servers keep
    /// no partial body.
    finished: AtomicBool,
    read_error: Mutex<Option<io::Error>>,
}

impl ClientTransport {
    pub(super) fn new(http: HttpClient, nodes: NodeSelector, limits: ClientTimeouts) -> Self {
        let (probes, retry_budget) = (Arc::default(), Arc::default());
        Self { http, nodes: Arc::new(nodes), limits, token: None, probes, retry_budget }
    }

    /// The retry state of one call. `key` is its idempotency key; `None` for a read.
    pub(super) fn attempts<'a>(&'a self, clock: &'a SharedClock, key: Option<String>) -> CallAttempts<'a> {
        CallAttempts::new(&self.limits, &self.nodes, &self.retry_budget, clock, key)
    }

    /// Remembers how an attempt ended, for the choice of the next node.
    pub(super) fn record_result<T>(
        &self,
        node: &SelectedNode,
        attempt: Result<T, AttemptFailure>,
    ) -> Result<T, AttemptFailure> {
        let mut failure = match attempt {
            Ok(done) => {
                self.nodes.record_success(node);
                self.retry_budget.replenish();
                return Ok(done);
            }
            Err(failure) => failure,
        };
        if let AttemptFailure::Unavailable { retry_after, .. } = &mut failure
            && self.nodes.has_other_healthy(node)
        {
            // `Retry-After` applies only to that node; another may be available now.
            *retry_after = None;
        }
        if !matches!(failure, AttemptFailure::Final(_)) {
            self.nodes.failed(node, failure.is_unresponsive());
        }
        Err(failure)
    }

    /// Makes one attempt, following redirects, and returns the head of a 2xx response. `interruptions` counts earlier
    /// interrupted attempts. The timeout is `limit`, but an upload continues while it makes progress.
    #[inline(never)]
    pub(super) fn attempt<'a>(
        &'a self,
        node: &'a SelectedNode,
        request: &'a DirectoryRequest,
        limit: Duration,
        interruptions: u32,
    ) -> BoxFuture<'a, Result<Response, AttemptFailure>> {
        Box::pin(async move {
            self.verify(node, limit).await?;
            let mut url = request.url_at(&node.url);
            let mut ticket = false;
            for _ in 0..=MAX_REDIRECTS {
                let mut headers = request.headers.clone();
                if !request.anonymous
                    && !ticket
                    && let Some(token) = &self.token
                {
                    headers.insert(AUTHORIZATION, token.clone());
                }
                if matches!(request.body, RequestBody::Source(_)) && !node.is_leader && !ticket {
                    // A follower then handles the upload itself, so the body is not sent twice.
                    headers.insert(HeaderName::from_static(api::ROUTING), HeaderValue::from_static("forward"));
                }
                let response = match &request.body {
                    RequestBody::Source(upload) => {
                        let transfer = Arc::new(BodySendState::default());
                        let sent = || transfer.sent.load(Ordering::Relaxed);
                        let sending =
                            self.send_upload(url.clone(), request, headers, (upload, &transfer), interruptions);
                        self.with_liveness_check(&url, upload.source.length() > CHEAP_BODY_BYTES, sent, sending).await?
                    }
                    _ => {
                        let sending = self.send_small(url.clone(), request, headers, limit);
                        self.with_liveness_check(&url, false, || 0, sending).await?
                    }
                };
                if !matches!(response.status().as_u16(), 307 | 308) {
                    return if response.status().is_success() {
                        Ok(response)
                    } else {
                        Err(failure_from_response(&node.url, response, limit).await)
                    };
                }
                self.nodes.forget_leader();
                let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
                let next =
                    location.and_then(|location| url.join(location).ok()).filter(|next| self.nodes.may_call(next));
                let Some(next) = next else {
                    return Err(AttemptFailure::Final(ClientError::untrusted(format!(
                        "{} redirects to an invalid address: check that it is a Ringmaster directory node",
                        node.url
                    ))));
                };
                // Follow redirects only to known and verified nodes, because a ticket or a file's bytes are as
                // sensitive as the token.
                let Some(target) = self.nodes.find_by_url(&next) else {
                    return Err(AttemptFailure::Final(ClientError::untrusted(format!(
                        "{} redirects to an unknown node, so the request was not sent there: specify the URLs of all nodes",
                        node.url
                    ))));
                };
                self.verify(&target, limit).await?;
                ticket = next.query_pairs().any(|(name, _)| name == "ticket");
                url = next;
            }
            Err(AttemptFailure::Unavailable {
                cause: format!("{} redirects too many times", node.url),
                code: None,
                retry_after: None,
            })
        })
    }

    async fn send_small(
        &self,
        url: Url,
        request: &DirectoryRequest,
        headers: HeaderMap,
        limit: Duration,
    ) -> Result<Response, AttemptFailure> {
        let mut builder = self.http.request(request.method.clone(), url.clone()).headers(headers);
        if let RequestBody::Json(json) = &request.body {
            builder = builder.body(json.clone());
        }
        match tokio::time::timeout(limit, builder.send()).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(self.classify_error(&url, error)),
            Err(_) => Err(AttemptFailure::Unknown {
                cause: format!("{} did not respond in time", origin(&url)),
                silent: true,
            }),
        }
    }

    async fn send_upload(
        &self,
        url: Url,
        request: &DirectoryRequest,
        mut headers: HeaderMap,
        (upload, transfer): (&UploadBody, &Arc<BodySendState>),
        interruptions: u32,
    ) -> Result<Response, AttemptFailure> {
        let (node, at) = (origin(&url), url.clone());
        let source = &upload.source;
        let local = |error: &io::Error| {
            AttemptFailure::Final(ClientError::local(format_args!("cannot read {}", source.name()), error))
        };
        let reader = source.open().await.map_err(|error| local(&error))?;
        transfer.finished.store(source.length() == 0, Ordering::Release);
        headers.insert(CONTENT_LENGTH, HeaderValue::from(source.length()));
        let builder = self.http.request(request.method.clone(), url).headers(headers);
        let builder = if source.length() == 0 {
            builder
        } else {
            let delay_steps = if source.length() > SMALL_BODY_BYTES { interruptions.min(MAX_DELAY_STEPS) } else { 0 };
            let delay = BODY_DELAY * delay_steps;
            builder.body(body(reader, source.length(), delay, transfer.clone(), upload.progress.clone()))
        };

        let settle = Duration::from_secs(source.length() / SETTLE_BYTES_PER_SECOND);
        let mut sending = pin!(builder.send());
        let mut seen = 0;
        let mut progressed_at = Instant::now();
        loop {
            tokio::select! {
                result = &mut sending => return result.map_err(|error| {
                    let read_error = transfer.read_error.lock().take();
                    match read_error {
                        Some(read_error) => local(&read_error),
                        None if transfer.finished.load(Ordering::Acquire) || error.is_connect() => self.classify_error(&at, error),
                        None => AttemptFailure::Interrupted { cause: text(&node, error) },
                    }
                }),
                () = tokio::time::sleep(WATCH_INTERVAL) => {
                    let sent = transfer.sent.load(Ordering::Relaxed);
                    if sent != seen {
                        seen = sent;
                        progressed_at = Instant::now();
                    }
                    let finished = transfer.finished.load(Ordering::Acquire);
                    let allowed = self.limits.stall + if finished { settle } else { Duration::ZERO };
                    if progressed_at.elapsed() > allowed {
                        let cause = format!("{node} stopped accepting data and did not respond");
                        return Err(if finished {
                            AttemptFailure::Unknown { cause, silent: true }
                        } else {
                            AttemptFailure::Interrupted { cause }
                        });
                    }
                }
            }
        }
    }
}

impl ClientTransport {
    /// Classifies a transport error. A failed connect means that nothing was sent. The failure is final if no node has
    /// a trusted certificate.
    pub(super) fn classify_error(&self, url: &Url, error: HttpSendError) -> AttemptFailure {
        let node = origin(url);
        match error.tls_error() {
            Some(why) if self.nodes.distrust(url) => {
                AttemptFailure::Final(ClientError::untrusted(format!("{node}: {why}")))
            }
            Some(why) => AttemptFailure::Unreachable { cause: format!("{node}: {why}") },
            None if error.is_connect() => AttemptFailure::Unreachable { cause: text(&node, error) },
            None => AttemptFailure::Unknown { cause: text(&node, error), silent: true },
        }
    }
}

/// The body of an upload: exactly `length` bytes of `reader`, a chunk in memory at a time.
fn body(
    reader: SourceReader,
    length: u64,
    delay: Duration,
    transfer: Arc<BodySendState>,
    progress: Option<ProgressCallback>,
) -> Body {
    let chunks = stream::try_unfold((reader, 0_u64), move |(mut reader, sent)| {
        let transfer = transfer.clone();
        let progress = progress.clone();
        async move {
            if sent == length {
                return Ok(None);
            }
            if sent == 0 && !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            match read_chunk(&mut reader, length - sent).await {
                Ok(chunk) => {
                    let sent = sent + chunk.len() as u64;
                    transfer.sent.store(sent, Ordering::Relaxed);
                    transfer.finished.store(sent == length, Ordering::Release);
                    if let Some(progress) = &progress {
                        progress(sent);
                    }
                    Ok(Some((chunk, (reader, sent))))
                }
                Err(error) => {
                    let copy = io::Error::new(error.kind(), error.to_string());
                    *transfer.read_error.lock() = Some(error);
                    Err(copy)
                }
            }
        }
    });
    Body::wrap_stream(chunks)
}

async fn read_chunk(reader: &mut SourceReader, left: u64) -> io::Result<Bytes> {
    let max_bytes = left.min(tuned("bytes in a chunk of an upload", CHUNK_BYTES, 4096..=65_536));
    let mut buffer = BytesMut::with_capacity(max_bytes as usize);
    let read = reader.take(max_bytes).read_buf(&mut buffer).await?;
    if read == 0 {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it was truncated during the upload"));
    }
    Ok(buffer.freeze())
}

fn text(node: &str, error: HttpSendError) -> String {
    format!("{node}: {}", error.root_cause())
}

fn origin(url: &Url) -> String {
    url.origin().ascii_serialization()
}
