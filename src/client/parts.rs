//! Multipart uploads: numbered parts, sent in any order from any number of clients.

use http::HeaderName;
use http::header::IF_MATCH;

use super::directory::DirectoryClient;
use super::download::REPR_DIGEST;
use super::error::ClientError;
use super::request::{DirectoryRequest, UploadBody};
use super::source::UploadSource;
use ringmaster_protocol::api;
use ringmaster_protocol::uploads::{
    BeginPartsRequest, CompletePartsRequest, MultipartUploadInfo, PartInfo, PartListResponse,
};

impl DirectoryClient {
    /// Begins a multipart upload. It expires a day after its last part.
    ///
    /// # Errors
    /// As for a write or an update of the target file.
    pub async fn begin_parts(
        &self,
        begin: &BeginPartsRequest,
        if_match: Option<&str>,
    ) -> Result<MultipartUploadInfo, ClientError> {
        let mut request = DirectoryRequest::change("/uploads/parts", self.next_key(), begin)?;
        if let Some(etag) = if_match {
            request.set(IF_MATCH, etag)?;
        }
        self.call_json(&request).await
    }

    /// Uploads a part, numbered 1 to 10,000, replacing any part with that number. Safe to retry.
    ///
    /// # Errors
    /// `not_found` if the upload no longer exists, `change_under_way` if it is being completed.
    pub async fn put_part(&self, upload_id: &str, part: u32, source: UploadSource) -> Result<PartInfo, ClientError> {
        use base64::Engine as _;
        let upload = UploadBody { source: source.clone(), progress: None };
        let mut request = DirectoryRequest::put(format!("/uploads/parts/{upload_id}"), upload).query("part", part);
        if let Some(digest) = source.digest() {
            let digest = base64::prelude::BASE64_STANDARD.encode(digest.0);
            request.set(REPR_DIGEST, &format!("sha-256=:{digest}:"))?;
        }
        let stored: PartInfo = self.call_json(&request).await?;
        match source.sent_digest() {
            Some(sent) if stored.sha256 != sent.to_string() => Err(ClientError::untrusted(format!(
                "part {part} was not stored as sent (its SHA-256 is {}, expected {sent}): upload it again",
                stored.sha256
            ))),
            _ => Ok(stored),
        }
    }

    /// The parts of an upload: one page.
    ///
    /// # Errors
    /// `not_found` if the upload no longer exists.
    pub async fn parts(&self, upload_id: &str, cursor: Option<&str>) -> Result<PartListResponse, ClientError> {
        let request = DirectoryRequest::get(format!("/uploads/parts/{upload_id}")).query("limit", 1000);
        self.call_json(&request.query_opt("cursor", cursor)).await
    }

    /// Assembles the listed parts into a file. A retry with the same list resumes the completion, and gets the same
    /// result for a day.
    ///
    /// # Errors
    /// `change_under_way` or `already_exists` if the upload is being, or was, completed with another list.
    pub async fn complete_parts(
        &self,
        upload_id: &str,
        complete: &CompletePartsRequest,
        if_match: Option<&str>,
    ) -> Result<api::EntryInfo, ClientError> {
        let path = format!("/uploads/parts/{upload_id}/complete");
        let mut request = DirectoryRequest::change(path, self.next_key(), complete)?;
        if let Some(etag) = if_match {
            request.set(IF_MATCH, etag)?;
        }
        // The part list identifies the operation, so no idempotency key is needed.
        request.key = None;
        request.headers.remove(HeaderName::from_static(api::IDEMPOTENCY_KEY));
        self.call_json(&request).await
    }
}
