//! Streams a blob from its file servers, failing over between copies.
//!
//! When a source fails, the next one is opened at the current offset, so the client does not notice. The first chunk is
//! awaited before the response starts, so an unreadable file gets an error status. A later failure ends the stream with
//! an error, and the HTTP layer aborts the connection, so a truncated body never looks complete.
//!
//! There is no read-ahead beyond the socket buffers. This bounds memory, and the stall timer runs only while the
//! consumer waits. File servers close connections that go unread for minutes, so a stream that fails after a long pause
//! is reopened without blaming its server.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep, timeout};

use ringmaster_client::blobs::{BlobClient, BlobError, BlobStream, OpenCopy, ServerAddress};
use ringmaster_domain::{BlobId, ServerId, Sha256};

/// A source has failed if it sends nothing for this long while the consumer waits.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The time that all sources together have to deliver the first bytes, while the client waits for a response.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(8);
/// The first-byte timeout when all sources are known to be down, so that clients do not wait for a machine that is off.
/// An estimate, far above the latency of a server on the same network.
const DOWN_SERVERS_TIMEOUT: Duration = Duration::from_millis(400);
/// After the consumer has paused this long, the source may legitimately have closed the connection.
const LONG_PAUSE: Duration = Duration::from_secs(30);
/// The delay before retrying a source, which may be restarting.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// After this many bytes from one source, unreachable sources may be retried. Otherwise a download of hours could not
/// survive two restarts of each server.
const RETRY_RESET_BYTES: u64 = 64 * 1024 * 1024;

/// The blob to read.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedBlob {
    pub id: BlobId,
    /// The digest in the index; `None` if the caller verifies the bytes. A copy with another digest is damaged. Copy
    /// ids are not compared, because a repair may have replaced the copy with the same bytes.
    pub sha256: Option<Sha256>,
}

/// Reports one failure of a source during a download.
#[derive(Debug)]
pub struct SourceFailure {
    pub server_id: ServerId,
    pub error: BlobError,
}

/// Why a blob cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DownloadError {
    /// No copy is reachable now. A new lookup may find others.
    #[error("no copy of the file can be reached")]
    NoReplica,
    /// Copies were reached, and each is damaged or gone.
    #[error("every copy of the file is damaged")]
    Corrupt,
}

/// Yields all requested bytes, or ends with an error.
pub type DownloadStream = BoxStream<'static, Result<Bytes, DownloadError>>;

/// Opens `range` of a blob at the first of `sources` (in order of preference) that gives its first bytes.
///
/// # Errors
/// When no source delivers the first bytes.
pub async fn download(
    blobs: Arc<dyn BlobClient>,
    blob: ExpectedBlob,
    sources: Vec<ServerAddress>,
    range: Range<u64>,
    report: impl Fn(SourceFailure) + Send + Sync + 'static,
) -> Result<DownloadStream, DownloadError> {
    let sources = sources.into_iter().map(|at| DownloadSource { at, state: SourceState::Fresh }).collect();
    let report = Box::new(report);
    let reader =
        FailoverReader { blobs, blob, sources, remaining: range, open: None, retry_delay: RETRY_DELAY, report };
    stream_of(reader, FIRST_BYTE_TIMEOUT).await
}

/// As [`download`], for sources that are all marked down: each is tried once, with a short timeout. A server may still
/// respond if it is only cut off from the directory, or is just returning.
///
/// # Errors
/// As [`download`].
pub async fn download_from_down_servers(
    blobs: Arc<dyn BlobClient>,
    blob: ExpectedBlob,
    sources: Vec<ServerAddress>,
    range: Range<u64>,
    report: impl Fn(SourceFailure) + Send + Sync + 'static,
) -> Result<DownloadStream, DownloadError> {
    let sources = sources.into_iter().map(|at| DownloadSource { at, state: SourceState::FailedOnce }).collect();
    let report = Box::new(report);
    let reader =
        FailoverReader { blobs, blob, sources, remaining: range, open: None, retry_delay: Duration::ZERO, report };
    stream_of(reader, DOWN_SERVERS_TIMEOUT).await
}

/// Waits for the first bytes, then returns the stream, including those bytes.
async fn stream_of(mut reader: FailoverReader, first_byte_timeout: Duration) -> Result<DownloadStream, DownloadError> {
    let first = timeout(first_byte_timeout, reader.next()).await.unwrap_or(Err(DownloadError::NoReplica))?;
    Ok(stream::unfold((first, Some(reader)), |(ready, reader)| async {
        if let Some(bytes) = ready {
            return Some((Ok(bytes), (None, reader)));
        }
        let mut reader = reader?;
        match reader.next().await {
            Ok(bytes) => bytes.map(|bytes| (Ok(bytes), (None, Some(reader)))),
            Err(error) => Some((Err(error), (None, None))),
        }
    })
    .boxed())
}

/// The result of the attempts on a source so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SourceState {
    Fresh,
    /// Unreachable once; retried when no fresh source is left.
    FailedOnce,
    /// Unreachable twice.
    Unreachable,
    /// The request was rejected, perhaps by another server at the same address.
    Refusing,
    /// The server does not have the blob.
    Missing,
    Damaged,
}

impl SourceState {
    fn after(self, error: &BlobError) -> Self {
        match error {
            BlobError::Corrupt { .. } => Self::Damaged,
            BlobError::Missing { .. } => Self::Missing,
            BlobError::Refused { .. } | BlobError::Full { .. } | BlobError::Unwritable { .. } => Self::Refusing,
            BlobError::Unreachable { .. } | BlobError::BodyBroken(_) => match self {
                Self::Fresh => Self::FailedOnce,
                _ => Self::Unreachable,
            },
        }
    }
}

struct DownloadSource {
    at: ServerAddress,
    state: SourceState,
}

struct ActiveSourceStream {
    /// The index into `sources`.
    source: usize,
    body: BlobStream,
    /// Bytes delivered since the stream was opened, or since the last retry reset.
    delivered: u64,
    /// When the consumer last received bytes, or the stream was opened.
    last_read_at: Instant,
}

struct FailoverReader {
    blobs: Arc<dyn BlobClient>,
    blob: ExpectedBlob,
    sources: Vec<DownloadSource>,
    /// The range that has not been delivered yet.
    remaining: Range<u64>,
    open: Option<ActiveSourceStream>,
    retry_delay: Duration,
    report: Box<dyn Fn(SourceFailure) + Send + Sync>,
}

impl FailoverReader {
    /// The next bytes; `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, DownloadError> {
        while !self.remaining.is_empty() {
            let Some(mut open) = self.open.take() else {
                self.open_next().await?;
                continue;
            };
            let paused = open.last_read_at.elapsed() > LONG_PAUSE;
            match chunk(&mut open.body, self.sources[open.source].at.server_id).await {
                Ok(mut bytes) => {
                    let wanted = self.remaining.end - self.remaining.start;
                    bytes.truncate(usize::try_from(wanted).unwrap_or(usize::MAX));
                    self.remaining.start += bytes.len() as u64;
                    open.delivered += bytes.len() as u64;
                    open.last_read_at = Instant::now();
                    if open.delivered >= RETRY_RESET_BYTES {
                        open.delivered = 0;
                        self.allow_retries();
                    }
                    self.open = Some(open);
                    return Ok(Some(bytes));
                }
                Err(error) if paused => {
                    let server_id = self.sources[open.source].at.server_id;
                    tracing::debug!(%server_id, %error, "reopening a paused download");
                }
                Err(error) => self.fail(open.source, error),
            }
        }
        self.open = None;
        Ok(None)
    }

    /// Opens the best source there is.
    async fn open_next(&mut self) -> Result<(), DownloadError> {
        let best = |state| self.sources.iter().position(|source| source.state == state);
        let source = match (best(SourceState::Fresh), best(SourceState::FailedOnce)) {
            (Some(fresh), _) => fresh,
            (None, Some(failed_once)) => {
                sleep(self.retry_delay).await;
                failed_once
            }
            (None, None) => return Err(self.final_error()),
        };
        let at = &self.sources[source].at;
        let opened = timeout(STALL_TIMEOUT, self.blobs.get(at, self.blob.id, Some(self.remaining.clone()))).await;
        match opened.unwrap_or_else(|_| Err(stalled(at.server_id))) {
            Ok(OpenCopy { sha256: Some(found), .. }) if self.blob.sha256.is_some_and(|wanted| wanted != found) => {
                self.fail(source, BlobError::Corrupt { server_id: at.server_id });
            }
            Ok(OpenCopy { body, .. }) => {
                self.open = Some(ActiveSourceStream { source, body, delivered: 0, last_read_at: Instant::now() })
            }
            Err(error) => self.fail(source, error),
        }
        Ok(())
    }

    fn fail(&mut self, source: usize, error: BlobError) {
        let DownloadSource { at, state } = &mut self.sources[source];
        *state = state.after(&error);
        (self.report)(SourceFailure { server_id: at.server_id, error });
    }

    fn allow_retries(&mut self) {
        for source in &mut self.sources {
            if source.state == SourceState::Unreachable {
                source.state = SourceState::FailedOnce;
            }
        }
    }

    /// The blob is corrupt only if every source is damaged or missing, since an unreachable one may have a good copy.
    fn final_error(&self) -> DownloadError {
        let mut known = self.sources.iter().map(|source| source.state);
        let all_bad = known.clone().all(|state| matches!(state, SourceState::Missing | SourceState::Damaged));
        if all_bad && known.any(|state| state == SourceState::Damaged) {
            DownloadError::Corrupt
        } else {
            DownloadError::NoReplica
        }
    }
}

/// The next non-empty chunk. An early end of the body is an error.
async fn chunk(body: &mut BlobStream, server_id: ServerId) -> Result<Bytes, BlobError> {
    loop {
        match timeout(STALL_TIMEOUT, body.next()).await {
            Ok(Some(Ok(bytes))) if bytes.is_empty() => {}
            Ok(Some(chunk)) => return chunk,
            Ok(None) => {
                let cause = "its response is shorter than requested".to_owned();
                return Err(BlobError::Unreachable { server_id, cause });
            }
            Err(_) => return Err(stalled(server_id)),
        }
    }
}

fn stalled(server_id: ServerId) -> BlobError {
    BlobError::Unreachable { server_id, cause: format!("it sent no data for {} s", STALL_TIMEOUT.as_secs()) }
}
