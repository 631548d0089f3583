//! File uploads through `/write` and `/update`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::HeaderName;
use http::header::{CONTENT_TYPE, IF_MATCH};

use super::directory::DirectoryClient;
use super::download::REPR_DIGEST;
use super::error::ClientError;
use super::request::{DirectoryRequest, UploadBody};
use super::resumable::ResumableUploadSpec;
use super::source::{ProgressCallback, UploadSource};
use ringmaster_protocol::api;
use ringmaster_protocol::uploads::UploadTargetQuery;

/// The `ETag` of a version. It includes the file id, because version numbers recur when a file is deleted and
/// recreated.
pub fn etag(file_id: u64, version: u64) -> String {
    format!("\"{file_id}-{version}\"")
}

/// Options for creating a file.
#[derive(Clone, Default)]
pub struct WriteOptions {
    /// The media type; `None` selects the server's default.
    pub content_type: Option<String>,
    pub progress: Option<ProgressCallback>,
}

/// Options for storing a new version.
#[derive(Clone, Default)]
pub struct UpdateOptions {
    pub content_type: Option<String>,
    /// Needed while the file is locked.
    pub lock_token: Option<String>,
    /// The update is refused unless the file has this [`etag`].
    pub if_match: Option<String>,
    pub progress: Option<ProgressCallback>,
}

impl DirectoryClient {
    /// Stores a new file at `file.path`, with its missing parents.
    ///
    /// # Errors
    /// `already_exists` if the path is taken.
    pub async fn write(
        &self,
        file: &api::FileSelector,
        source: UploadSource,
        options: WriteOptions,
    ) -> Result<api::EntryInfo, ClientError> {
        let spec = ResumableUploadSpec {
            target: target(file, false),
            source: &source,
            content_type: options.content_type.as_deref(),
            lock_token: None,
            if_match: None,
            progress: options.progress.as_ref(),
        };
        if spec.is_large() {
            return self.upload_resumable(&spec).await;
        }
        let upload = UploadBody { source: source.clone(), progress: options.progress };
        let mut request = DirectoryRequest::upload("/write", self.next_key(), upload)?.file(file);
        if let Some(content_type) = &options.content_type {
            request.set(CONTENT_TYPE, content_type)?;
        }
        self.store(request, &source).await
    }

    /// Stores a new version of an existing file.
    ///
    /// # Errors
    /// `not_found`, `locked` or `version_conflict` if the file is missing, locked or has another etag.
    pub async fn update(
        &self,
        file: &api::FileSelector,
        source: UploadSource,
        options: UpdateOptions,
    ) -> Result<api::EntryInfo, ClientError> {
        let spec = ResumableUploadSpec {
            target: target(file, true),
            source: &source,
            content_type: options.content_type.as_deref(),
            lock_token: options.lock_token.as_deref(),
            if_match: options.if_match.as_deref(),
            progress: options.progress.as_ref(),
        };
        if spec.is_large() {
            return self.upload_resumable(&spec).await;
        }
        let upload = UploadBody { source: source.clone(), progress: options.progress };
        let mut request = DirectoryRequest::upload("/update", self.next_key(), upload)?.file(file);
        let headers = [
            (CONTENT_TYPE, &options.content_type),
            (IF_MATCH, &options.if_match),
            (HeaderName::from_static(api::LOCK_TOKEN), &options.lock_token),
        ];
        for (name, value) in headers {
            if let Some(value) = value {
                request.set(name, value)?;
            }
        }
        self.store(request, &source).await
    }

    /// Uploads the source with its digest, if known, and compares the digests of the stored and the sent data.
    async fn store(&self, mut request: DirectoryRequest, source: &UploadSource) -> Result<api::EntryInfo, ClientError> {
        if let Some(digest) = source.digest() {
            request.set(REPR_DIGEST, &format!("sha-256=:{}:", BASE64_STANDARD.encode(digest.0)))?;
        }
        if let Some(modified) = source.modified() {
            request.set(HeaderName::from_static(api::MTIME), modified)?;
        }
        let stat: api::EntryInfo = self.call_json(&request).await?;
        match (source.sent_digest(), &stat.sha256) {
            (Some(sent), Some(stored)) if *stored != sent.to_string() => Err(ClientError::untrusted(format!(
                "the stored data differs from the data sent (its SHA-256 is {stored}, expected {sent}): upload it \
                 again as a new version"
            ))),
            _ => Ok(stat),
        }
    }
}

fn target(file: &api::FileSelector, update: bool) -> UploadTargetQuery {
    UploadTargetQuery { file_id: file.file_id, path: file.path.clone(), owner: file.owner.clone(), update }
}
