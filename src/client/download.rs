//! File downloads through `/read`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, IF_MATCH, RANGE};
use http::{HeaderMap, HeaderName};
use reqwest::Response;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use super::retry::{AttemptFailure, CallAttempts};
use ringmaster_platform::hashing::Sha256Hasher;
use ringmaster_protocol::api;
use ringmaster_types::Sha256;

/// The digest of the whole file (RFC 9530), whatever part of it is sent.
pub(super) const REPR_DIGEST: HeaderName = HeaderName::from_static("repr-digest");

/// Selects the byte range and version to read.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// The first byte; 0 for the whole file.
    pub from: u64,
    /// The exclusive end of the range; `None` reads to the end of the file.
    pub to: Option<u64>,
    /// The read is refused unless the file has this etag.
    pub if_match: Option<String>,
    /// An older version; `None` selects the current one.
    pub version: Option<u64>,
}

/// The result of a completed download.
#[derive(Clone, Debug)]
pub struct DownloadSummary {
    pub head: ReadHead,
    /// How many bytes were written.
    pub bytes: u64,
    /// Whether the data was checked against the file's digest. A mismatch is an error, so `false` means that a range
    /// was read or the node sent no digest.
    pub verified: bool,
}

/// File metadata from the headers of a read response.
#[derive(Clone, Debug, Default)]
pub struct ReadHead {
    pub etag: Option<String>,
    pub content_type: Option<String>,
    /// The digest of the entire file.
    pub sha256: Option<Sha256>,
    /// The size of the entire file, in bytes.
    pub size: Option<u64>,
}

/// The state of a download across all attempts.
struct DownloadProgress {
    /// The file offset of the next byte.
    offset: u64,
    hasher: Option<Sha256Hasher>,
    head: Option<ReadHead>,
}

impl DirectoryClient {
    /// Reads a file into `to`, in constant memory. An interrupted stream resumes on another node at the same offset and
    /// version. A full read is checked against the digest only after `to` has received the data, so do not use the data
    /// until this returns.
    ///
    /// # Errors
    /// `version_conflict` if the file was replaced between two attempts.
    pub async fn read<W: AsyncWrite + Unpin>(
        &self,
        file: &api::FileSelector,
        options: &ReadOptions,
        to: &mut W,
    ) -> Result<DownloadSummary, ClientError> {
        let is_full_read = options.from == 0 && options.to.is_none();
        let mut received =
            DownloadProgress { offset: options.from, hasher: is_full_read.then(Sha256Hasher::new), head: None };
        let mut attempts = self.transport.attempts(&self.clock, None);
        loop {
            let before = received.offset;
            let result = self.resume_read(file, options, &mut received, &attempts, to).await;
            if received.offset > before {
                attempts.progressed();
            }
            match result {
                Ok(()) => break,
                Err(failure) => attempts.wait_to_retry(failure).await?,
            }
        }
        to.flush().await.map_err(|error| ClientError::local("cannot write the downloaded data", &error))?;
        let head = received.head.unwrap_or_default();
        let digest = received.hasher.map(|hasher| hasher.finish());
        if let (Some(actual), Some(expected)) = (digest, head.sha256)
            && actual != expected
        {
            return Err(ClientError::untrusted(format!(
                "the downloaded data is corrupt (its SHA-256 is {actual}, expected {expected}): discard it and download the \
                 file again"
            )));
        }
        let verified = digest.is_some() && head.sha256.is_some();
        Ok(DownloadSummary { bytes: received.offset - options.from, head, verified })
    }

    /// Returns the metadata that `/read` reports, without the data.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn read_head(&self, file: &api::FileSelector) -> Result<ReadHead, ClientError> {
        let response = self.call(&DirectoryRequest::head("/read").file(file)).await?;
        Ok(ReadHead::from_headers(&response.headers))
    }

    /// One attempt from where the last one stopped.
    async fn resume_read<W: AsyncWrite + Unpin>(
        &self,
        file: &api::FileSelector,
        options: &ReadOptions,
        received: &mut DownloadProgress,
        attempts: &CallAttempts<'_>,
        to: &mut W,
    ) -> Result<(), AttemptFailure> {
        let mut request = DirectoryRequest::get("/read").file(file).query_opt("version", options.version);
        let pinned = received.head.as_ref().and_then(|head| head.etag.as_ref()).or(options.if_match.as_ref());
        if let Some(etag) = pinned {
            request.set(IF_MATCH, etag).map_err(AttemptFailure::Final)?;
        }
        if options.to.is_some_and(|end| end <= received.offset) {
            return Ok(());
        }
        let ranged = received.offset > 0 || options.to.is_some();
        if ranged {
            let end = options.to.map(|end| (end - 1).to_string()).unwrap_or_default();
            request.set(RANGE, &format!("bytes={}-{end}", received.offset)).map_err(AttemptFailure::Final)?;
        }

        let node = self.node_for(&request, attempts.remaining()).await;
        let limit = attempts.limit();
        let result = match self.transport.attempt(&node, &request, limit, 0).await {
            Ok(response) => self.stream(&node.url, response, options, received, to).await,
            Err(failure) => Err(failure),
        };
        self.transport.record_result(&node, result)
    }

    /// Writes one response body to `to`.
    async fn stream<W: AsyncWrite + Unpin>(
        &self,
        node: &url::Url,
        mut response: Response,
        options: &ReadOptions,
        received: &mut DownloadProgress,
        to: &mut W,
    ) -> Result<(), AttemptFailure> {
        let interrupted = |cause: String| AttemptFailure::Unknown { cause: format!("{node}: {cause}"), silent: true };
        let head = ReadHead::from_headers(response.headers());
        let start = start_of(&response).map_err(interrupted)?;
        if start > received.offset {
            return Err(interrupted(format!("the response starts at byte {start} instead of {}", received.offset)));
        }
        if let Some(first) = &received.head
            && first.etag != head.etag
        {
            return Err(AttemptFailure::Final(ClientError::untrusted(
                "the file was replaced during the download: download it again",
            )));
        }
        let end = options.to.into_iter().chain(head.size).min();
        received.head.get_or_insert(head);

        // A node that ignores the range resends data that was already received.
        let mut skip = received.offset - start;
        loop {
            let at = received.offset;
            let next = async {
                match tokio::time::timeout(self.transport.limits.stall, response.chunk()).await {
                    Ok(Ok(chunk)) => Ok(chunk),
                    Ok(Err(_)) => Err(interrupted(format!("the stream was interrupted at byte {at}"))),
                    Err(_) => Err(interrupted(format!("the stream stalled at byte {at}"))),
                }
            };
            // The liveness probe detects an unreachable node long before the stall timeout, which allows for slow file
            // servers.
            let Some(chunk) = self.transport.with_liveness_check(node, true, || 0, next).await? else { break };
            let skipped = skip.min(chunk.len() as u64);
            skip -= skipped;
            let chunk = &chunk[usize::try_from(skipped).expect("it is at most a chunk's length")..];
            if let Some(hasher) = &mut received.hasher {
                hasher.update(chunk);
            }
            to.write_all(chunk).await.map_err(|error| {
                AttemptFailure::Final(ClientError::local("cannot write the downloaded data", &error))
            })?;
            received.offset += chunk.len() as u64;
        }
        match end {
            Some(end) if received.offset < end => {
                Err(interrupted(format!("the stream ended at byte {} of {end}", received.offset)))
            }
            _ => Ok(()),
        }
    }
}

impl ReadHead {
    fn from_headers(headers: &HeaderMap) -> Self {
        let text = |name: &HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
        let size = match text(&CONTENT_RANGE) {
            Some(range) => range.rsplit_once('/').and_then(|(_, size)| size.parse().ok()),
            None => text(&CONTENT_LENGTH).and_then(|length| length.parse().ok()),
        };
        Self {
            etag: text(&ETAG).map(str::to_owned),
            content_type: text(&CONTENT_TYPE).map(str::to_owned),
            sha256: text(&REPR_DIGEST).and_then(sha256_of),
            size,
        }
    }
}

/// The `sha-256` member of a `Repr-Digest`: a dictionary of algorithms, each with `:base64:`.
fn sha256_of(digest: &str) -> Option<Sha256> {
    let value = digest.split(',').find_map(|member| member.trim().strip_prefix("sha-256="))?;
    let base64 = value.strip_prefix(':')?.strip_suffix(':')?;
    let bytes = BASE64_STANDARD.decode(base64).ok()?;
    Some(Sha256(bytes.try_into().ok()?))
}

/// The file offset at which a response starts.
fn start_of(response: &Response) -> Result<u64, String> {
    if response.status() != http::StatusCode::PARTIAL_CONTENT {
        return Ok(0);
    }
    let range = response.headers().get(CONTENT_RANGE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    range
        .strip_prefix("bytes ")
        .and_then(|range| range.split_once('-'))
        .and_then(|(start, _)| start.trim().parse().ok())
        .ok_or_else(|| "the partial response has no valid Content-Range".to_owned())
}
