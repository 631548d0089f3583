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
use super::nodes::{Chosen, Nodes};
use super::probes::Probes;
use super::request::{Request, RequestBody, Upload};
use super::response::said_no;
use super::retry::{Attempts, Failure, Limits, RetryBudget};
use super::source::{Progress, SourceReader};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api;
use ringmaster_trust::{HttpClient, SendError};
use ringmaster_types::simulation::tuned;

/// The most redirects per attempt: one to the leader, and more if an election intervenes.
const MAX_REDIRECTS: usize = 3;
/// The part of a file that is in memory at a time.
const CHUNK_BYTES: u64 = 256 * 1024;
/// How often a running upload is checked for progress.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The delay before a retry sends its body, per interrupted attempt, up to `MAX_DELAY_STEPS`. A node that rejects early
/// closes the connection, and writing to the closed socket would lose its response.
const HOLD_BACK: Duration = Duration::from_millis(100);
const MAX_HOLD_BACKS: u32 = 4;
/// A body up to this size arrives before the node can reject it, and needs no delay.
const SMALL_BODY: u64 = 64 * 1024;
/// A body up to this size is cheap to resend: a tenth of a second at 300 Mbit/s.
const CHEAP_BODY: u64 = 4 * 1024 * 1024;
/// The lowest assumed rate at which file servers sync and copy data. It extends the response timeout.
const SETTLE_BYTES_PER_SECOND: u64 = 16 * 1024 * 1024;

/// The state that all attempts share: the connections, the token, and the nodes that may receive it.
#[derive(Clone)]
pub(super) struct Wire {
    pub(super) http: HttpClient,
    pub(super) nodes: Arc<Nodes>,
    pub(super) limits: Limits,
    pub(super) token: Option<HeaderValue>,
    pub(super) probes: Arc<Probes>,
    pub(super) repeats: Arc<RetryBudget>,
}

/// Shared between an upload's body stream and its stall detection.
#[derive(Debug, Default)]
struct Transfer {
    sent: AtomicU64,
    /// The whole body was handed to the network. Until then the upload cannot have taken effect, because servers keep
    /// no partial body.
    finished: AtomicBool,
    broken: Mutex<Option<io::Error>>,
}

impl Wire {
    pub(super) fn new(http: HttpClient, nodes: Nodes, limits: Limits) -> Self {
        let (probes, repeats) = (Arc::default(), Arc::default());
        Self { http, nodes: Arc::new(nodes), limits, token: None, probes, repeats }
    }

    /// The retry state of one call. `key` is its idempotency key; `None` for a read.
    pub(super) fn attempts<'a>(&'a self, clock: &'a SharedClock, key: Option<String>) -> Attempts<'a> {
        Attempts::new(&self.limits, &self.nodes, &self.repeats, clock, key)
    }

    /// Remembers how an attempt ended, for the choice of the next node.
    pub(super) fn noted<T>(&self, node: &Chosen, attempt: Result<T, Failure>) -> Result<T, Failure> {
        let mut failure = match attempt {
            Ok(done) => {
                self.nodes.worked(node);
                self.repeats.answered();
                return Ok(done);
            }
            Err(failure) => failure,
        };
        if let Failure::NotNow { retry_after, .. } = &mut failure
            && self.nodes.another_is_fresh(node)
        {
            // `Retry-After` applies only to that node; another may be available now.
            *retry_after = None;
        }
        if !matches!(failure, Failure::Final(_)) {
            self.nodes.failed(node, failure.is_silence());
        }
        Err(failure)
    }

    /// Makes one attempt, following redirects, and returns the head of a 2xx response. `interruptions` counts earlier
    /// interrupted attempts. The timeout is `limit`, but an upload continues while it makes progress.
    #[inline(never)]
    pub(super) fn attempt<'a>(
        &'a self,
        node: &'a Chosen,
        request: &'a Request,
        limit: Duration,
        breaks: u32,
    ) -> BoxFuture<'a, Result<Response, Failure>> {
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
                if matches!(request.body, RequestBody::Source(_)) && !node.leads && !ticket {
                    // A follower then handles the upload itself, so the body is not sent twice.
                    headers.insert(HeaderName::from_static(api::ROUTING), HeaderValue::from_static("forward"));
                }
                let response = match &request.body {
                    RequestBody::Source(upload) => {
                        let transfer = Arc::new(Transfer::default());
                        let sent = || transfer.sent.load(Ordering::Relaxed);
                        let sending = self.send_upload(url.clone(), request, headers, (upload, &transfer), breaks);
                        self.while_it_lives(&url, upload.source.length() > CHEAP_BODY, sent, sending).await?
                    }
                    _ => {
                        let sending = self.send_small(url.clone(), request, headers, limit);
                        self.while_it_lives(&url, false, || 0, sending).await?
                    }
                };
                if !matches!(response.status().as_u16(), 307 | 308) {
                    return if response.status().is_success() {
                        Ok(response)
                    } else {
                        Err(said_no(&node.url, response, limit).await)
                    };
                }
                self.nodes.forget_leader();
                let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
                let next =
                    location.and_then(|location| url.join(location).ok()).filter(|next| self.nodes.may_call(next));
                let Some(next) = next else {
                    return Err(Failure::Final(ClientError::untrusted(format!(
                        "{} redirects to an invalid address: check that it is a Ringmaster directory node",
                        node.url
                    ))));
                };
                // A ticket and a file's bytes need the same protection as the token.
                let Some(target) = self.nodes.at(&next) else {
                    return Err(Failure::Final(ClientError::untrusted(format!(
                        "{} redirects to an unknown node, so the request was not sent there: specify the URLs of all nodes",
                        node.url
                    ))));
                };
                self.verify(&target, limit).await?;
                ticket = next.query_pairs().any(|(name, _)| name == "ticket");
                url = next;
            }
            Err(Failure::NotNow {
                cause: format!("{} redirects too many times", node.url),
                code: None,
                retry_after: None,
            })
        })
    }

    async fn send_small(
        &self,
        url: Url,
        request: &Request,
        headers: HeaderMap,
        limit: Duration,
    ) -> Result<Response, Failure> {
        let mut builder = self.http.request(request.method.clone(), url.clone()).headers(headers);
        if let RequestBody::Json(json) = &request.body {
            builder = builder.body(json.clone());
        }
        match tokio::time::timeout(limit, builder.send()).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(self.broken(&url, error)),
            Err(_) => {
                Err(Failure::Unknown { cause: format!("{} did not respond in time", origin(&url)), silent: true })
            }
        }
    }

    async fn send_upload(
        &self,
        url: Url,
        request: &Request,
        mut headers: HeaderMap,
        (upload, transfer): (&Upload, &Arc<Transfer>),
        breaks: u32,
    ) -> Result<Response, Failure> {
        let (node, at) = (origin(&url), url.clone());
        let source = &upload.source;
        let local = |error: &io::Error| {
            Failure::Final(ClientError::local(format_args!("cannot read {}", source.name()), error))
        };
        let reader = source.open().await.map_err(|error| local(&error))?;
        transfer.finished.store(source.length() == 0, Ordering::Release);
        headers.insert(CONTENT_LENGTH, HeaderValue::from(source.length()));
        let builder = self.http.request(request.method.clone(), url).headers(headers);
        let builder = if source.length() == 0 {
            builder
        } else {
            let hold_backs = if source.length() > SMALL_BODY { breaks.min(MAX_HOLD_BACKS) } else { 0 };
            let hold_back = HOLD_BACK * hold_backs;
            builder.body(body(reader, source.length(), hold_back, transfer.clone(), upload.progress.clone()))
        };

        let settle = Duration::from_secs(source.length() / SETTLE_BYTES_PER_SECOND);
        let mut sending = pin!(builder.send());
        let mut seen = 0;
        let mut moved_at = Instant::now();
        loop {
            tokio::select! {
                result = &mut sending => return result.map_err(|error| {
                    let own = transfer.broken.lock().take();
                    match own {
                        Some(own) => local(&own),
                        None if transfer.finished.load(Ordering::Acquire) || error.is_connect() => self.broken(&at, error),
                        None => Failure::BrokeOff { cause: text(&node, error) },
                    }
                }),
                () = tokio::time::sleep(WATCH_INTERVAL) => {
                    let sent = transfer.sent.load(Ordering::Relaxed);
                    if sent != seen {
                        seen = sent;
                        moved_at = Instant::now();
                    }
                    let finished = transfer.finished.load(Ordering::Acquire);
                    let allowed = self.limits.stall + if finished { settle } else { Duration::ZERO };
                    if moved_at.elapsed() > allowed {
                        let cause = format!("{node} stopped accepting data and did not respond");
                        return Err(if finished {
                            Failure::Unknown { cause, silent: true }
                        } else {
                            Failure::BrokeOff { cause }
                        });
                    }
                }
            }
        }
    }
}

impl Wire {
    /// Classifies a transport error. A failed connect means that nothing was sent. The failure is final if no node has
    /// a trusted certificate.
    pub(super) fn broken(&self, url: &Url, error: SendError) -> Failure {
        let node = origin(url);
        match error.distrust() {
            Some(why) if self.nodes.distrust(url) => Failure::Final(ClientError::untrusted(format!("{node}: {why}"))),
            Some(why) => Failure::Unreachable { cause: format!("{node}: {why}") },
            None if error.is_connect() => Failure::Unreachable { cause: text(&node, error) },
            None => Failure::Unknown { cause: text(&node, error), silent: true },
        }
    }
}

/// The body of an upload: exactly `length` bytes of `reader`, a chunk in memory at a time.
fn body(
    reader: SourceReader,
    length: u64,
    hold_back: Duration,
    transfer: Arc<Transfer>,
    progress: Option<Progress>,
) -> Body {
    let chunks = stream::try_unfold((reader, 0_u64), move |(mut reader, sent)| {
        let transfer = transfer.clone();
        let progress = progress.clone();
        async move {
            if sent == length {
                return Ok(None);
            }
            if sent == 0 && !hold_back.is_zero() {
                tokio::time::sleep(hold_back).await;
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
                    let told = io::Error::new(error.kind(), error.to_string());
                    *transfer.broken.lock() = Some(error);
                    Err(told)
                }
            }
        }
    });
    Body::wrap_stream(chunks)
}

async fn read_chunk(reader: &mut SourceReader, left: u64) -> io::Result<Bytes> {
    let most = left.min(tuned("bytes in a chunk of an upload", CHUNK_BYTES, 4096..=65_536));
    let mut buffer = BytesMut::with_capacity(most as usize);
    let read = reader.take(most).read_buf(&mut buffer).await?;
    if read == 0 {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it was truncated during the upload"));
    }
    Ok(buffer.freeze())
}

fn text(node: &str, error: SendError) -> String {
    format!("{node}: {}", error.root_cause())
}

fn origin(url: &Url) -> String {
    url.origin().ascii_serialization()
}
