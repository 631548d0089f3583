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

use ringmaster_client::blobs::{BlobError, Blobs, Body, OpenCopy, ServerAddress};
use ringmaster_domain::{BlobId, ServerId, Sha256};

/// A source has failed if it sends nothing for this long while the consumer waits.
const STALL: Duration = Duration::from_secs(3);
/// The time that all sources together have to deliver the first bytes, while the client waits for a response.
const FIRST_BYTES: Duration = Duration::from_secs(8);
/// The first-byte timeout when all sources are known to be down, so that clients do not wait for a machine that is off.
/// An estimate, far above the latency of a server on the same network.
const LAST_RESORT: Duration = Duration::from_millis(400);
/// After the consumer has paused this long, the source may legitimately have closed the connection.
const PAUSE: Duration = Duration::from_secs(30);
/// The delay before retrying a source, which may be restarting.
const SECOND_TRY: Duration = Duration::from_millis(250);
/// After this many bytes from one source, unreachable sources may be retried. Otherwise a download of hours could not
/// survive two restarts of each server.
const PROGRESS: u64 = 64 * 1024 * 1024;

/// The blob to read.
#[derive(Clone, Copy, Debug)]
pub struct Blob {
    pub id: BlobId,
    /// The digest in the index; `None` if the caller verifies the bytes. A copy with another digest is damaged. Copy
    /// ids are not compared, because a repair may have replaced the copy with the same bytes.
    pub sha256: Option<Sha256>,
}

/// Reports one failure of a source during a download.
#[derive(Debug)]
pub struct SourceFailed {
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
pub type Download = BoxStream<'static, Result<Bytes, DownloadError>>;

/// Opens `range` of a blob at the first of `sources` (in order of preference) that gives its first bytes.
///
/// # Errors
/// When no source delivers the first bytes.
pub async fn download(
    blobs: Arc<dyn Blobs>,
    blob: Blob,
    sources: Vec<ServerAddress>,
    range: Range<u64>,
    report: impl Fn(SourceFailed) + Send + Sync + 'static,
) -> Result<Download, DownloadError> {
    let sources = sources.into_iter().map(|at| Source { at, standing: SourceState::Fresh }).collect();
    let report = Box::new(report);
    let reader = Reader { blobs, blob, sources, left: range, open: None, second_try: SECOND_TRY, report };
    stream_of(reader, FIRST_BYTES).await
}

/// As [`download`], for sources that are all marked down: each is tried once, with a short timeout. A server may still
/// respond if it is only cut off from the directory, or is just returning.
///
/// # Errors
/// As [`download`].
pub async fn download_from_the_dead(
    blobs: Arc<dyn Blobs>,
    blob: Blob,
    sources: Vec<ServerAddress>,
    range: Range<u64>,
    report: impl Fn(SourceFailed) + Send + Sync + 'static,
) -> Result<Download, DownloadError> {
    let sources = sources.into_iter().map(|at| Source { at, standing: SourceState::Doubtful }).collect();
    let report = Box::new(report);
    let reader = Reader { blobs, blob, sources, left: range, open: None, second_try: Duration::ZERO, report };
    stream_of(reader, LAST_RESORT).await
}

/// Waits for the first bytes, then returns the stream, including those bytes.
async fn stream_of(mut reader: Reader, patience: Duration) -> Result<Download, DownloadError> {
    let first = timeout(patience, reader.next()).await.unwrap_or(Err(DownloadError::NoReplica))?;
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
    Doubtful,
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
                Self::Fresh => Self::Doubtful,
                _ => Self::Unreachable,
            },
        }
    }
}

struct Source {
    at: ServerAddress,
    standing: SourceState,
}

struct Open {
    /// The index into `sources`.
    source: usize,
    body: Body,
    /// Bytes delivered since the stream was opened, or since the last retry reset.
    given: u64,
    /// When the consumer last received bytes, or the stream was opened.
    asked: Instant,
}

struct Reader {
    blobs: Arc<dyn Blobs>,
    blob: Blob,
    sources: Vec<Source>,
    /// The range that has not been delivered yet.
    left: Range<u64>,
    open: Option<Open>,
    second_try: Duration,
    report: Box<dyn Fn(SourceFailed) + Send + Sync>,
}

impl Reader {
    /// The next bytes; `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, DownloadError> {
        while !self.left.is_empty() {
            let Some(mut open) = self.open.take() else {
                self.open_next().await?;
                continue;
            };
            let paused = open.asked.elapsed() > PAUSE;
            match chunk(&mut open.body, self.sources[open.source].at.server_id).await {
                Ok(mut bytes) => {
                    let wanted = self.left.end - self.left.start;
                    bytes.truncate(usize::try_from(wanted).unwrap_or(usize::MAX));
                    self.left.start += bytes.len() as u64;
                    open.given += bytes.len() as u64;
                    open.asked = Instant::now();
                    if open.given >= PROGRESS {
                        open.given = 0;
                        self.forgive();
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
        let best = |standing| self.sources.iter().position(|source| source.standing == standing);
        let source = match (best(SourceState::Fresh), best(SourceState::Doubtful)) {
            (Some(fresh), _) => fresh,
            (None, Some(doubtful)) => {
                sleep(self.second_try).await;
                doubtful
            }
            (None, None) => return Err(self.verdict()),
        };
        let at = &self.sources[source].at;
        let opened = timeout(STALL, self.blobs.get(at, self.blob.id, Some(self.left.clone()))).await;
        match opened.unwrap_or_else(|_| Err(stalled(at.server_id))) {
            Ok(OpenCopy { sha256: Some(found), .. }) if self.blob.sha256.is_some_and(|wanted| wanted != found) => {
                self.fail(source, BlobError::Corrupt { server_id: at.server_id });
            }
            Ok(OpenCopy { body, .. }) => self.open = Some(Open { source, body, given: 0, asked: Instant::now() }),
            Err(error) => self.fail(source, error),
        }
        Ok(())
    }

    fn fail(&mut self, source: usize, error: BlobError) {
        let Source { at, standing } = &mut self.sources[source];
        *standing = standing.after(&error);
        (self.report)(SourceFailed { server_id: at.server_id, error });
    }

    fn forgive(&mut self) {
        for source in &mut self.sources {
            if source.standing == SourceState::Unreachable {
                source.standing = SourceState::Doubtful;
            }
        }
    }

    /// The blob is corrupt only if every source is damaged or missing, since an unreachable one may have a good copy.
    fn verdict(&self) -> DownloadError {
        let mut known = self.sources.iter().map(|source| source.standing);
        let hopeless = known.clone().all(|standing| matches!(standing, SourceState::Missing | SourceState::Damaged));
        if hopeless && known.any(|standing| standing == SourceState::Damaged) {
            DownloadError::Corrupt
        } else {
            DownloadError::NoReplica
        }
    }
}

/// The next non-empty chunk. An early end of the body is an error.
async fn chunk(body: &mut Body, server_id: ServerId) -> Result<Bytes, BlobError> {
    loop {
        match timeout(STALL, body.next()).await {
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
    BlobError::Unreachable { server_id, cause: format!("it sent no data for {} s", STALL.as_secs()) }
}
