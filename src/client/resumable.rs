//! Resumable uploads of large files. An interrupted upload continues on any node, even in a later run of the program.
//!
//! The client queries the upload's offset, sends the rest, and repeats this after any failure. The transfer has no
//! overall time limit: any progress resets the retry deadline. If the node supports it, most extents are sent in
//! parallel first; each failure halves the number of streams.
//!
//! Before starting, the client looks for an interrupted upload with the same target and length. It compares the digest
//! of the stored prefix, so that it never resumes a different file.

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{IF_MATCH, LOCATION};
use http::{HeaderMap, HeaderName, Method};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::parallel::{ParallelExtents, STREAMS};
use super::request::{DirectoryRequest, UploadBody};
use super::retry::{AttemptFailure, CallAttempts};
use super::source::{ProgressCallback, RunningDigest, UploadSource, hash_up_to};
use ringmaster_protocol::api::{self, FileSelector};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::{
    EXTENT_BYTES, FILE_ID, FinishUploadRequest, LENGTH, METADATA, OFFSET, RESUMABLE, UploadInfo, UploadList,
    UploadTargetQuery, VERSION,
};

/// Larger files are uploaded resumably. This is the default extent size, so an interrupted upload can have an extent to
/// resume from.
const RESUMABLE_THRESHOLD_BYTES: u64 = 64 << 20;
/// Maximum pages of unfinished uploads to search for one to resume.
const MAX_SEARCH_PAGES: usize = 10;

/// The target, source and options of an upload.
pub(super) struct ResumableUploadSpec<'a> {
    pub(super) target: UploadTargetQuery,
    pub(super) source: &'a UploadSource,
    pub(super) content_type: Option<&'a str>,
    pub(super) lock_token: Option<&'a str>,
    pub(super) if_match: Option<&'a str>,
    pub(super) progress: Option<&'a ProgressCallback>,
}

impl ResumableUploadSpec<'_> {
    /// Whether the source is large enough for a resumable upload, and seekable.
    pub(super) fn is_large(&self) -> bool {
        self.source.length() > RESUMABLE_THRESHOLD_BYTES && self.source.is_seekable()
    }

    fn can_resume(&self, existing: &UploadInfo) -> bool {
        let target_of =
            |upload: &UploadInfo| (upload.file_id, upload.path.clone(), upload.owner.clone(), upload.update);
        let UploadTargetQuery { file_id, path, owner, update } = self.target.clone();
        let type_matches = self.content_type.is_none_or(|wanted| wanted == existing.content_type);
        target_of(existing) == (file_id, path, owner, update)
            && existing.length == Some(self.source.length())
            && existing.stored > 0
            && type_matches
    }
}

enum ResumableUploadStatus {
    /// The node has `offset` bytes. `extent_bytes` is 0 if it accepts no parallel extents.
    Partial { offset: u64, extent_bytes: u64 },
    /// The upload has become the file with this id.
    Complete(u64),
}

type SharedRunningDigest = Arc<Mutex<RunningDigest>>;

impl DirectoryClient {
    /// Stores a file in as many requests as it takes.
    ///
    /// # Errors
    /// As for a write or an update. Uploaded data is kept for a day, and repeating the call resumes the upload.
    pub(super) async fn upload_resumable(&self, spec: &ResumableUploadSpec<'_>) -> Result<api::EntryInfo, ClientError> {
        let digest = SharedRunningDigest::default();
        let id = match self.find_interrupted_upload(spec, &digest).await? {
            Some(id) => id,
            None => self.create_upload(spec).await?,
        };
        let path = format!("/uploads/{id}");
        let mut attempts = self.transport.attempts(&self.clock, None);
        let (mut max_offset, mut streams) = (0, STREAMS);
        let file_id = loop {
            let failure = match self.upload_status(&path, &attempts).await {
                Ok(ResumableUploadStatus::Complete(file_id)) => break file_id,
                Ok(ResumableUploadStatus::Partial { offset, extent_bytes }) => {
                    if offset > max_offset {
                        max_offset = offset;
                        attempts.progressed();
                    }
                    let started = Instant::now();
                    let (source, progress) = (spec.source, spec.progress);
                    let extents =
                        ParallelExtents { path: &path, source, progress, digest: &digest, offset, extent_bytes };
                    let sent = if streams > 1 && extents.can_parallelize() {
                        let sent = self.send_extents(&extents, streams, attempts.limit()).await;
                        streams = if sent.is_ok() { 1 } else { streams / 2 };
                        match sent {
                            // Fall back to one stream. If the refusal had nothing to do with parallel extents, it
                            // occurs again there and is then reported.
                            Err(AttemptFailure::Final(error))
                                if error.code().is_some_and(|code| code != Code::ChecksumMismatch) =>
                            {
                                streams = 1;
                                Ok(None)
                            }
                            sent => sent.map(|()| None),
                        }
                    } else {
                        self.append(&path, spec, offset, &digest, &attempts).await
                    };
                    match sent {
                        Ok(Some(file_id)) => break file_id,
                        Ok(None) => {
                            attempts.extend(started.elapsed());
                            continue;
                        }
                        Err(failure) => {
                            // The attempt may have transferred data for hours, which must not count against the retry
                            // deadline. The next iteration asks the node how much has arrived.
                            attempts.extend(started.elapsed());
                            failure
                        }
                    }
                }
                Err(failure) => failure,
            };
            attempts.wait_to_retry(failure).await?;
        };
        let stat = self.stat(&FileSelector { file_id: Some(file_id), ..FileSelector::default() }).await?;
        let running = digest.lock().clone();
        let is_complete = running.offset() == spec.source.length();
        match &stat.sha256 {
            Some(stored) if is_complete && *stored != running.digest().to_string() => {
                Err(ClientError::untrusted(format!(
                    "the stored data differs from the data sent (its SHA-256 is {stored}, expected {}): upload it again as \
                 a new version",
                    running.digest()
                )))
            }
            _ => Ok(stat),
        }
    }

    /// Returns the id of an interrupted upload of the same data to the same target.
    async fn find_interrupted_upload(
        &self,
        spec: &ResumableUploadSpec<'_>,
        digest: &SharedRunningDigest,
    ) -> Result<Option<String>, ClientError> {
        let mut cursor = None;
        for _ in 0..MAX_SEARCH_PAGES {
            let page: UploadList =
                self.call_json(&DirectoryRequest::get("/uploads").query_opt("cursor", cursor)).await?;
            for existing in page.uploads.iter().filter(|existing| spec.can_resume(existing)) {
                if let Some(read) = prefix_digest(spec.source, existing.stored).await?
                    && read.digest().to_string() == existing.sha256
                {
                    *digest.lock() = read;
                    return Ok(Some(existing.upload_id.clone()));
                }
            }
            cursor = page.next_cursor;
            if cursor.is_none() {
                break;
            }
        }
        Ok(None)
    }

    async fn create_upload(&self, spec: &ResumableUploadSpec<'_>) -> Result<String, ClientError> {
        let UploadTargetQuery { file_id, path, owner, update } = &spec.target;
        let mut request = DirectoryRequest::without_body(Method::POST, "/uploads")
            .query_opt("file_id", *file_id)
            .query_opt("path", path.as_deref())
            .query_opt("owner", owner.as_deref())
            .query("update", update)
            .with_key(self.next_key())?;
        set_tus_version(&mut request)?;
        request.set(HeaderName::from_static(LENGTH), &spec.source.length().to_string())?;
        let metadata = [("content_type", spec.content_type), ("mtime", spec.source.modified())];
        let metadata =
            metadata.iter().filter_map(|(name, value)| Some(format!("{name} {}", BASE64_STANDARD.encode((*value)?))));
        let metadata = metadata.collect::<Vec<_>>().join(", ");
        if !metadata.is_empty() {
            request.set(HeaderName::from_static(METADATA), &metadata)?;
        }
        if let Some(etag) = spec.if_match {
            request.set(IF_MATCH, etag)?;
        }
        if let Some(token) = spec.lock_token {
            request.set(HeaderName::from_static(api::LOCK_TOKEN), token)?;
        }
        let response = self.call(&request).await?;
        let location = response.headers.get(LOCATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
        match location.rsplit('/').next() {
            Some(id) if id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) => Ok(id.to_owned()),
            _ => Err(ClientError::untrusted("the response does not identify an upload: check the URL")),
        }
    }

    async fn upload_status(
        &self,
        path: &str,
        attempts: &CallAttempts<'_>,
    ) -> Result<ResumableUploadStatus, AttemptFailure> {
        let mut request = DirectoryRequest::head(path.to_owned());
        set_tus_version(&mut request).map_err(AttemptFailure::Final)?;
        let node = self.node_for(&request, attempts.remaining()).await;
        let result = self.attempt_buffered(&node, &request, attempts.limit(), 0).await;
        let headers = self.transport.record_result(&node, result)?.headers;
        let number = |name| number(&headers, name);
        match (number(FILE_ID), number(OFFSET)) {
            (Some(file_id), _) => Ok(ResumableUploadStatus::Complete(file_id)),
            (None, Some(offset)) => {
                Ok(ResumableUploadStatus::Partial { offset, extent_bytes: number(EXTENT_BYTES).unwrap_or(0) })
            }
            (None, None) => Err(AttemptFailure::Final(ClientError::untrusted("the response has no upload offset"))),
        }
    }

    /// Sends the data from `offset` on. Returns the file id if the upload is then complete.
    async fn append(
        &self,
        path: &str,
        spec: &ResumableUploadSpec<'_>,
        offset: u64,
        digest: &SharedRunningDigest,
        attempts: &CallAttempts<'_>,
    ) -> Result<Option<u64>, AttemptFailure> {
        let source = spec.source;
        // Hash the bytes that an earlier run or parallel requests have sent.
        hash_up_to(source, digest, offset).await.map_err(AttemptFailure::Final)?;
        let progress = spec
            .progress
            .cloned()
            .map(|progress| -> ProgressCallback { Arc::new(move |sent| progress(offset + sent)) });
        let upload = UploadBody { source: source.rest(offset, digest), progress };
        let request = DirectoryRequest::patch(path.to_owned(), offset, upload).map_err(AttemptFailure::Final)?;
        let node = self.node_for(&request, attempts.remaining()).await;
        let sent = self.attempt_buffered(&node, &request, attempts.limit(), attempts.interruptions()).await;
        match self.transport.record_result(&node, sent) {
            Ok(response) => Ok(number(&response.headers, FILE_ID)),
            // Another client or an earlier attempt has advanced the offset.
            Err(AttemptFailure::Final(error)) if error.code() == Some(Code::OffsetConflict) => Ok(None),
            // The upload may already be complete; its status shows that.
            Err(AttemptFailure::Final(error)) if error.code() == Some(Code::NotFound) => {
                match self.upload_status(path, attempts).await? {
                    ResumableUploadStatus::Complete(file_id) => Ok(Some(file_id)),
                    ResumableUploadStatus::Partial { .. } => Ok(None),
                }
            }
            Err(failure) => Err(failure),
        }
    }

    /// One page of the caller's unfinished uploads.
    ///
    /// # Errors
    /// Only the errors common to all calls, such as an unreachable cluster.
    pub async fn uploads(&self, cursor: Option<&str>) -> Result<UploadList, ClientError> {
        self.call_json(&DirectoryRequest::get("/uploads").query_opt("cursor", cursor)).await
    }

    /// Commits a fully received upload as a file.
    ///
    /// # Errors
    /// `offset_conflict` if data is missing.
    pub async fn finish_upload(&self, finish: &FinishUploadRequest) -> Result<api::EntryInfo, ClientError> {
        self.call_json(&DirectoryRequest::change("/uploads/finish", self.next_key(), finish)?).await
    }

    /// Aborts an upload.
    ///
    /// # Errors
    /// `not_found` if the upload does not exist.
    pub async fn give_up_upload(&self, upload_id: &str) -> Result<(), ClientError> {
        let mut request = DirectoryRequest::without_body(Method::DELETE, format!("/uploads/{upload_id}"));
        set_tus_version(&mut request)?;
        self.call(&request).await.map(drop)
    }
}

fn set_tus_version(request: &mut DirectoryRequest) -> Result<(), ClientError> {
    request.set(HeaderName::from_static(RESUMABLE), VERSION)
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// The digest of the first `bytes` of a source; `None` if the source is shorter.
async fn prefix_digest(source: &UploadSource, bytes: u64) -> Result<Option<RunningDigest>, ClientError> {
    let digest = SharedRunningDigest::default();
    hash_up_to(source, &digest, bytes).await?;
    let read = digest.lock().clone();
    Ok((read.offset() == bytes).then_some(read))
}
