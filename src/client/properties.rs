//! The calls about properties.

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::properties::{PropertiesResponse, SetPropertiesRequest};

impl DirectoryClient {
    /// The properties of a file or a directory.
    ///
    /// # Errors
    /// `not_found` if the entry does not exist.
    pub async fn properties(&self, file: &FileSelector) -> Result<PropertiesResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/properties").file(file)).await
    }

    /// Sets and removes properties atomically. `if_match` is the expected current etag.
    ///
    /// # Errors
    /// `forbidden` without write access, `locked` if another user has locked the file, `invalid_request` if the
    /// properties would exceed their count or size limit.
    pub async fn set_properties(
        &self,
        change: &SetPropertiesRequest,
        if_match: Option<&str>,
    ) -> Result<(), ClientError> {
        let mut request = DirectoryRequest::change("/properties", self.next_key(), change)?;
        if let Some(etag) = if_match {
            request.set(http::header::IF_MATCH, etag)?;
        }
        self.call(&request).await.map(drop)
    }
}
