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

use super::directory::Directory;
use super::error::ClientError;
use super::parallel::{Extents, STREAMS};
use super::request::{Request, Upload};
use super::retry::{Attempts, Failure};
use super::source::{Progress, RunningDigest, Source, digest_on};
use ringmaster_protocol::api::{self, FileName};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::{
    EXTENT_BYTES, FILE_ID, Finish, LENGTH, METADATA, OFFSET, RESUMABLE, Target, UploadInfo, Uploads, VERSION,
};

/// Larger files are uploaded resumably. This is the default extent size, so an interrupted upload can have an extent to
/// resume from.
const ABOVE: u64 = 64 << 20;
/// Maximum pages of unfinished uploads to search for one to resume.
const PAGES: usize = 10;

/// The target, source and options of an upload.
pub(super) struct Sending<'a> {
    pub(super) target: Target,
    pub(super) source: &'a Source,
    pub(super) content_type: Option<&'a str>,
    pub(super) lock_token: Option<&'a str>,
    pub(super) if_match: Option<&'a str>,
    pub(super) progress: Option<&'a Progress>,
}

impl Sending<'_> {
    /// Whether the source is large enough for a resumable upload, and seekable.
    pub(super) fn is_large(&self) -> bool {
        self.source.length() > ABOVE && self.source.begins_anywhere()
    }

    fn is_of(&self, begun: &UploadInfo) -> bool {
        let named = |upload: &UploadInfo| (upload.file_id, upload.path.clone(), upload.owner.clone(), upload.update);
        let Target { file_id, path, owner, update } = self.target.clone();
        let type_matches = self.content_type.is_none_or(|wanted| wanted == begun.content_type);
        named(begun) == (file_id, path, owner, update)
            && begun.length == Some(self.source.length())
            && begun.stored > 0
            && type_matches
    }
}

enum Come {
    /// The node has `offset` bytes. `extent_bytes` is 0 if it accepts no parallel extents.
    To { offset: u64, extent_bytes: u64 },
    /// The upload has become the file with this id.
    File(u64),
}

type Digest = Arc<Mutex<RunningDigest>>;

impl Directory {
    /// Stores a file in as many requests as it takes.
    ///
    /// # Errors
    /// As for a write or an update. Uploaded data is kept for a day, and repeating the call resumes the upload.
    pub(super) async fn send(&self, sending: &Sending<'_>) -> Result<api::Stat, ClientError> {
        let digest = Digest::default();
        let id = match self.begun_before(sending, &digest).await? {
            Some(id) => id,
            None => self.begin(sending).await?,
        };
        let path = format!("/uploads/{id}");
        let mut attempts = self.wire.attempts(&self.clock, None);
        let (mut farthest, mut streams) = (0, STREAMS);
        let file_id = loop {
            let failure = match self.how_far(&path, &attempts).await {
                Ok(Come::File(file_id)) => break file_id,
                Ok(Come::To { offset, extent_bytes }) => {
                    if offset > farthest {
                        farthest = offset;
                        attempts.progressed();
                    }
                    let began = Instant::now();
                    let (source, progress) = (sending.source, sending.progress);
                    let extents = Extents { path: &path, source, progress, digest: &digest, offset, extent_bytes };
                    let sent = if streams > 1 && extents.are_several() {
                        let sent = self.send_extents(&extents, streams, attempts.limit()).await;
                        streams = if sent.is_ok() { 1 } else { streams / 2 };
                        match sent {
                            // A refusal that is not about parallel extents recurs with one stream, and is reported then.
                            Err(Failure::Final(error))
                                if error.code().is_some_and(|code| code != Code::ChecksumMismatch) =>
                            {
                                streams = 1;
                                Ok(None)
                            }
                            sent => sent.map(|()| None),
                        }
                    } else {
                        self.append(&path, sending, offset, &digest, &attempts).await
                    };
                    match sent {
                        Ok(Some(file_id)) => break file_id,
                        Ok(None) => {
                            attempts.extend(began.elapsed());
                            continue;
                        }
                        Err(failure) => {
                            // The attempt may have transferred data for hours. The next iteration queries its progress.
                            attempts.extend(began.elapsed());
                            failure
                        }
                    }
                }
                Err(failure) => failure,
            };
            attempts.after(failure).await?;
        };
        let stat = self.stat(&FileName { file_id: Some(file_id), ..FileName::default() }).await?;
        let running = digest.lock().clone();
        let whole = running.at() == sending.source.length();
        match &stat.sha256 {
            Some(stored) if whole && *stored != running.digest().to_string() => Err(ClientError::untrusted(format!(
                "the stored data differs from the data sent (its SHA-256 is {stored}, expected {}): upload it again as \
                 a new version",
                running.digest()
            ))),
            _ => Ok(stat),
        }
    }

    /// Returns the id of an interrupted upload of the same data to the same target.
    async fn begun_before(&self, sending: &Sending<'_>, digest: &Digest) -> Result<Option<String>, ClientError> {
        let mut cursor = None;
        for _ in 0..PAGES {
            let page: Uploads = self.call_json(&Request::get("/uploads").query_opt("cursor", cursor)).await?;
            for begun in page.uploads.iter().filter(|begun| sending.is_of(begun)) {
                if let Some(read) = digest_of(sending.source, begun.stored).await?
                    && read.digest().to_string() == begun.sha256
                {
                    *digest.lock() = read;
                    return Ok(Some(begun.upload_id.clone()));
                }
            }
            cursor = page.next_cursor;
            if cursor.is_none() {
                break;
            }
        }
        Ok(None)
    }

    async fn begin(&self, sending: &Sending<'_>) -> Result<String, ClientError> {
        let Target { file_id, path, owner, update } = &sending.target;
        let mut request = Request::without_body(Method::POST, "/uploads")
            .query_opt("file_id", *file_id)
            .query_opt("path", path.as_deref())
            .query_opt("owner", owner.as_deref())
            .query("update", update)
            .with_key(self.next_key())?;
        tus(&mut request)?;
        request.set(HeaderName::from_static(LENGTH), &sending.source.length().to_string())?;
        let said = [("content_type", sending.content_type), ("mtime", sending.source.modified())];
        let said =
            said.iter().filter_map(|(name, value)| Some(format!("{name} {}", BASE64_STANDARD.encode((*value)?))));
        let said = said.collect::<Vec<_>>().join(", ");
        if !said.is_empty() {
            request.set(HeaderName::from_static(METADATA), &said)?;
        }
        if let Some(etag) = sending.if_match {
            request.set(IF_MATCH, etag)?;
        }
        if let Some(token) = sending.lock_token {
            request.set(HeaderName::from_static(api::LOCK_TOKEN), token)?;
        }
        let answer = self.call(&request).await?;
        let location = answer.headers.get(LOCATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
        match location.rsplit('/').next() {
            Some(id) if id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) => Ok(id.to_owned()),
            _ => Err(ClientError::untrusted("the response does not identify an upload: check the URL")),
        }
    }

    async fn how_far(&self, path: &str, attempts: &Attempts<'_>) -> Result<Come, Failure> {
        let mut request = Request::head(path.to_owned());
        tus(&mut request).map_err(Failure::Final)?;
        let node = self.node_for(&request, attempts.remaining()).await;
        let asked = self.whole_attempt(&node, &request, attempts.limit(), 0).await;
        let headers = self.wire.noted(&node, asked)?.headers;
        let number = |name| number(&headers, name);
        match (number(FILE_ID), number(OFFSET)) {
            (Some(file_id), _) => Ok(Come::File(file_id)),
            (None, Some(offset)) => Ok(Come::To { offset, extent_bytes: number(EXTENT_BYTES).unwrap_or(0) }),
            (None, None) => Err(Failure::Final(ClientError::untrusted("the response has no upload offset"))),
        }
    }

    /// Sends the data from `offset` on. Returns the file id if the upload is then complete.
    async fn append(
        &self,
        path: &str,
        sending: &Sending<'_>,
        offset: u64,
        digest: &Digest,
        attempts: &Attempts<'_>,
    ) -> Result<Option<u64>, Failure> {
        let source = sending.source;
        // Hash the bytes that an earlier run or parallel requests have sent.
        digest_on(source, digest, offset).await.map_err(Failure::Final)?;
        let progress =
            sending.progress.cloned().map(|progress| -> Progress { Arc::new(move |sent| progress(offset + sent)) });
        let upload = Upload { source: source.rest(offset, digest), progress };
        let request = Request::patch(path.to_owned(), offset, upload).map_err(Failure::Final)?;
        let node = self.node_for(&request, attempts.remaining()).await;
        let sent = self.whole_attempt(&node, &request, attempts.limit(), attempts.broken()).await;
        match self.wire.noted(&node, sent) {
            Ok(answer) => Ok(number(&answer.headers, FILE_ID)),
            // Another client or an earlier attempt has advanced the offset.
            Err(Failure::Final(error)) if error.code() == Some(Code::OffsetConflict) => Ok(None),
            // The upload may already be complete; its status shows that.
            Err(Failure::Final(error)) if error.code() == Some(Code::NotFound) => {
                match self.how_far(path, attempts).await? {
                    Come::File(file_id) => Ok(Some(file_id)),
                    Come::To { .. } => Ok(None),
                }
            }
            Err(failure) => Err(failure),
        }
    }

    /// One page of the caller's unfinished uploads.
    ///
    /// # Errors
    /// As every call.
    pub async fn uploads(&self, cursor: Option<&str>) -> Result<Uploads, ClientError> {
        self.call_json(&Request::get("/uploads").query_opt("cursor", cursor)).await
    }

    /// Commits a fully received upload as a file.
    ///
    /// # Errors
    /// `offset_conflict` if data is missing.
    pub async fn finish_upload(&self, finish: &Finish) -> Result<api::Stat, ClientError> {
        self.call_json(&Request::change("/uploads/finish", self.next_key(), finish)?).await
    }

    /// Aborts an upload.
    ///
    /// # Errors
    /// `not_found` if the upload does not exist.
    pub async fn give_up_upload(&self, upload_id: &str) -> Result<(), ClientError> {
        let mut request = Request::without_body(Method::DELETE, format!("/uploads/{upload_id}"));
        tus(&mut request)?;
        self.call(&request).await.map(drop)
    }
}

fn tus(request: &mut Request) -> Result<(), ClientError> {
    request.set(HeaderName::from_static(RESUMABLE), VERSION)
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// The digest of the first `bytes` of a source; `None` if the source is shorter.
async fn digest_of(source: &Source, bytes: u64) -> Result<Option<RunningDigest>, ClientError> {
    let digest = Digest::default();
    digest_on(source, &digest, bytes).await?;
    let read = digest.lock().clone();
    Ok((read.at() == bytes).then_some(read))
}
