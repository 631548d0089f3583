//! Copies one version. Its content is checked against the source's ETag before it is committed, wherever that is an
//! MD5.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use reqwest::{Body, Method, Response};
use tokio::time::{sleep, timeout};

use crate::endpoint::{S3ClientRequest, header};
use crate::error::{ImportError, ImportSide, Result};
use crate::job::ImportJob;
use crate::journal::JournalVersionRecord;
use crate::listing::{ListedS3Version, NULL};
use crate::object::{VersionProperties, check_unchanged, unreadable};
use crate::plan::new_record;
use crate::xml;
use ringmaster_platform::hashing::Md5Hasher;

const ORIGIN: &str = "x-amz-ringmaster-import";
/// A larger body is streamed.
const MAX_BUFFERED_BYTES: u64 = 256 << 10;
/// S3's limits.
const MAX_PUT_BYTES: u64 = 5 << 30;
const MAX_PARTS: u64 = 10_000;
/// The part size for a source that does not serve an object's original parts.
const PART_BYTES: u64 = 64 << 20;
const PARTS_IN_FLIGHT: usize = 4;
const CHECKSUMS: [&str; 5] = [
    "x-amz-checksum-crc32",
    "x-amz-checksum-crc32c",
    "x-amz-checksum-crc64nvme",
    "x-amz-checksum-sha1",
    "x-amz-checksum-sha256",
];

pub(crate) struct VersionTransfer<'a> {
    pub(crate) job: &'a ImportJob<'a>,
    pub(crate) key: &'a str,
    pub(crate) version: &'a ListedS3Version,
    /// The key's latest version at the destination.
    pub(crate) follows: Option<&'a ListedS3Version>,
    pub(crate) receipt: u64,
}

/// Aborts the multipart upload that a failed or interrupted transfer of this key has left, because it counts against
/// the quota.
pub(crate) async fn abort_upload(job: &ImportJob<'_>, key: &str) -> Result<()> {
    let Some(id) = job.journal.borrow().upload(key) else { return Ok(()) };
    job.destination.optional(&job.request(Method::DELETE, key).query("uploadId", &id)).await?;
    job.journal.borrow_mut().put_upload(key, None)
}

fn length(response: &Response) -> Result<u64> {
    let missing = |_| ImportError::Unsupported("the source sent it without a Content-Length".to_owned());
    header(response, "content-length").parse().map_err(missing)
}

fn damaged() -> ImportError {
    ImportError::Differs("the content that the source sent does not match its size, ETag or checksum".to_owned())
}

impl VersionTransfer<'_> {
    /// Returns the version as the destination has stored it.
    pub(crate) async fn run(&self) -> Result<ListedS3Version> {
        let Self { job, key, version, .. } = *self;
        let mut record = JournalVersionRecord { listed: version.listed, receipt: self.receipt, ..new_record(version) };
        let stored = if version.is_marker {
            job.journal.borrow_mut().put(key, record)?;
            let request = job.request(Method::DELETE, key).header(ORIGIN, self.origin(""));
            job.destination.call(&request).await.map(|(response, _)| response)
        } else if version.size > MAX_PUT_BYTES || (version.size > 0 && self.source_parts() > 1) {
            // Box the large multipart future, so that it does not enlarge the future of every small transfer.
            Box::pin(self.multipart(&mut record)).await
        } else {
            self.single(&mut record).await
        };
        let dest = match stored {
            Ok(response) => {
                let id = if version.is_null { NULL } else { header(&response, "x-amz-version-id") };
                ListedS3Version { id: id.into(), ..version.clone() }
            }
            // An earlier attempt may have succeeded without a response.
            Err(error) if error.status() == 412 || (error.code() == "NoSuchKey" && key.ends_with('/')) => {
                let latest = job.lister(ImportSide::Destination).latest(key).await?;
                if latest.as_ref().map(ListedS3Version::identity) == self.follows.map(ListedS3Version::identity) {
                    // The latest version is the expected one, so the write was refused because its receipt (an
                    // idempotency token) was already used. An earlier attempt has stored the version, and it was erased
                    // since. Its identity is unknown, so record the receipt instead.
                    job.journal.borrow_mut().put(key, JournalVersionRecord { here: Some(self.receipt), ..record })?;
                    return Err(ImportError::Conflict("it was deleted here".to_owned()));
                }
                let latest = latest.filter(|latest| latest.content() == record.content);
                latest.ok_or_else(|| ImportError::Conflict("it was changed here during the import".to_owned()))?
            }
            Err(error) if error.code() == "BadDigest" => return Err(damaged()),
            Err(error) => return Err(error),
        };
        job.journal.borrow_mut().put(key, JournalVersionRecord { here: Some(dest.identity()), ..record })?;
        Ok(dest)
    }

    fn source_parts(&self) -> u64 {
        let parts = self.version.etag.split_once('-').and_then(|(_, parts)| parts.parse().ok());
        parts.filter(|parts| *parts <= MAX_PARTS).unwrap_or(0)
    }

    fn md5(&self) -> Option<Vec<u8>> {
        hex::decode(&*self.version.etag).ok().filter(|md5| md5.len() == 16)
    }

    fn origin(&self, etag: &str) -> String {
        let null = if self.version.is_null { "&null" } else { "" };
        let follows = self.follows.map(|latest| format!("&follows={}@{}", latest.id, latest.date_ms));
        format!(
            "date={}&receipt={}&etag={}{null}{}",
            self.version.date_ms,
            self.receipt,
            crate::signature::encode(etag),
            follows.unwrap_or_default()
        )
    }

    fn read(&self, method: Method) -> S3ClientRequest {
        self.job.version_request(ImportSide::Source, method, self.key, self.version)
    }

    /// Records the intent to store the version.
    fn begin(&self, record: &mut JournalVersionRecord, properties: &VersionProperties) -> Result<()> {
        self.job.check_importable(properties)?;
        record.baseline = Some(properties.baseline());
        self.job.journal.borrow_mut().put(self.key, *record)
    }

    async fn single(&self, record: &mut JournalVersionRecord) -> Result<Response> {
        let _stream =
            if self.version.size > MAX_BUFFERED_BYTES { Some(self.job.streams.acquire().await) } else { None };
        let (mut backoff, mut is_md5) = (self.job.source.backoff(), true);
        loop {
            let mut is_encrypted = false;
            let attempt = async {
                let request = self.read(Method::GET).header("x-amz-checksum-mode", "ENABLED");
                let response = self.job.source.send(&request).await.map_err(unreadable)?;
                let properties = self.job.properties(self.key, self.version, &response).await?;
                if length(&response)? != self.version.size {
                    return Err(damaged());
                }
                is_encrypted = properties.is_encrypted;
                self.begin(record, &properties)?;
                self.relay(self.put(&properties, &response, is_md5), response).await
            };
            let result = attempt.await;
            match result {
                Err(error) if error.code() == "BadDigest" && is_encrypted && is_md5 => is_md5 = false,
                Err(error) => backoff.after(error).await?,
                stored => return stored,
            }
        }
    }

    fn put(&self, properties: &VersionProperties, response: &Response, is_md5: bool) -> S3ClientRequest {
        let mut put = self.job.request(Method::PUT, self.key).headers(properties.headers());
        // The checksum of a multipart object ends in its number of parts, and is not that of the content.
        let mut checksums = CHECKSUMS.into_iter().map(|name| (name, header(response, name)));
        if let Some((name, value)) = checksums.find(|(_, value)| !value.is_empty() && !value.contains('-')) {
            put = put.header(name, value);
        }
        match self.md5() {
            _ if self.key.ends_with('/') => put.header(ORIGIN, self.origin("")),
            Some(md5) if is_md5 => put.header("content-md5", STANDARD.encode(md5)).header(ORIGIN, self.origin("")),
            // The ETag of this encrypted object looks like an MD5, but is not one. Append `-1`, as in a multipart ETag:
            // the destination sends no encryption header, so clients would otherwise check their downloads against it
            // and reject them.
            Some(_) => put.header(ORIGIN, self.origin(&format!("{}-1", self.version.etag))),
            None => put.header(ORIGIN, self.origin(&self.version.etag)),
        }
    }

    /// Sends the body of `response` as that of `put`, once.
    async fn relay(&self, put: S3ClientRequest, mut response: Response) -> Result<Response> {
        let ImportJob { source, destination, progress, .. } = self.job;
        let length = length(&response)?;
        if length <= MAX_BUFFERED_BYTES {
            let body = source.read(&mut response, MAX_BUFFERED_BYTES as usize).await?;
            progress.bytes.update(|bytes| bytes + length);
            return destination.send(&put.body(body)).await;
        }
        let (sender, mut receiver) = tokio::sync::mpsc::channel::<std::io::Result<bytes::Bytes>>(1);
        let body = Body::wrap_stream(stream::poll_fn(move |context| receiver.poll_recv(context)));
        // `pump` forwards the body and never succeeds, so only the destination's response completes the transfer. Its
        // error names the side that failed or stalled.
        let pump = async {
            while let Some(chunk) = source.chunk(&mut response).await? {
                progress.bytes.update(|bytes| bytes + chunk.len() as u64);
                if timeout(destination.timeout, sender.send(Ok(chunk)))
                    .await
                    .map_err(|_| destination.stalled())?
                    .is_err()
                {
                    break;
                }
            }
            drop(sender);
            sleep(destination.timeout).await;
            Err::<Response, _>(destination.stalled())
        };
        let put = put.header("content-length", length);
        tokio::select! {
            failed = pump => failed,
            stored = destination.send_body(&put, Some(body)) => stored,
        }
    }

    async fn multipart(&self, record: &mut JournalVersionRecord) -> Result<Response> {
        let Self { job, key, version, .. } = *self;
        let properties = job.source_properties(key, version).await?;
        self.begin(record, &properties)?;
        let has_parts = match job.source.call(&self.read(Method::HEAD).query("partNumber", "1")).await {
            Ok((first, _)) => {
                header(&first, "x-amz-mp-parts-count") == self.source_parts().to_string()
                    && length(&first)? < version.size
            }
            Err(ImportError::Refused { .. }) => false,
            Err(error) => return Err(error),
        };
        let suffix = if properties.is_encrypted && self.md5().is_some() { "-1" } else { "" };
        let create = job.request(Method::POST, key).query("uploads", "").headers(properties.headers()).body("");
        let (_, text) =
            job.destination.call(&create.header(ORIGIN, self.origin(&format!("{}{suffix}", version.etag)))).await?;
        let id = xml::text(xml::parse(&text, "InitiateMultipartUploadResult")?.root_element(), "UploadId").to_owned();
        job.journal.borrow_mut().put_upload(key, Some(id.clone()))?;
        let completed = self.send_parts(&id, has_parts, has_parts && !properties.is_encrypted).await;
        if completed.is_ok() {
            job.journal.borrow_mut().put_upload(key, None)?;
        } else {
            // If this fails too, the next run aborts the upload.
            drop(abort_upload(job, key).await);
        }
        completed
    }

    async fn send_parts(&self, id: &str, has_parts: bool, checks_etag: bool) -> Result<Response> {
        let size = self.version.size;
        let part_bytes = PART_BYTES.max(size.div_ceil(MAX_PARTS));
        let count = if has_parts { self.source_parts() } else { size.div_ceil(part_bytes) };
        let parts = stream::iter(1..=count).map(|number| {
            let (get, text) = (self.read(Method::GET), number.to_string());
            let range = format!("bytes={}-{}", (number - 1) * part_bytes, size.min(number * part_bytes) - 1);
            let get = if has_parts { get.query("partNumber", &text) } else { get.header("range", range) };
            self.send_part(
                get,
                self.job.request(Method::PUT, self.key).query("uploadId", id).query("partNumber", &text),
            )
        });
        let parts: Vec<(String, u64)> = parts.buffered(PARTS_IN_FLIGHT).try_collect().await?;
        let (mut md5, mut body) = (Md5Hasher::new(), String::from("<CompleteMultipartUpload>"));
        for ((etag, _), number) in parts.iter().zip(1..) {
            md5.update(&hex::decode(etag).unwrap_or_default());
            body.push_str(&format!("<Part><PartNumber>{number}</PartNumber><ETag>\"{etag}\"</ETag></Part>"));
        }
        let is_intact = !checks_etag || self.version.etag.starts_with(&hex::encode(md5.finish()));
        if !is_intact || parts.iter().map(|(_, length)| length).sum::<u64>() != size {
            return Err(damaged());
        }
        let complete = self.job.request(Method::POST, self.key).query("uploadId", id);
        let (response, text) = self.job.destination.call(&complete.body(body + "</CompleteMultipartUpload>")).await?;
        xml::parse(&text, "CompleteMultipartUploadResult")?;
        Ok(response)
    }

    /// Returns the part's MD5 and its length.
    async fn send_part(&self, get: S3ClientRequest, put: S3ClientRequest) -> Result<(String, u64)> {
        let _stream = self.job.streams.acquire().await;
        let mut backoff = self.job.source.backoff();
        loop {
            let attempt = async {
                let response = self.job.source.send(&get).await.map_err(unreadable)?;
                check_unchanged(self.version, &response)?;
                let length = length(&response)?;
                let stored = self.relay(put.clone(), response).await?;
                Ok::<_, ImportError>((header(&stored, "etag").trim_matches('"').to_owned(), length))
            };
            match attempt.await {
                Err(error) => backoff.after(error).await?,
                stored => return stored,
            }
        }
    }
}
