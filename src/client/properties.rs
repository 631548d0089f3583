//! The calls about properties.

use super::directory::Directory;
use super::error::ClientError;
use super::request::Request;
use ringmaster_protocol::api::FileName;
use ringmaster_protocol::properties::{Properties, SetProperties};

impl Directory {
    /// The properties of a file or a directory.
    ///
    /// # Errors
    /// `not_found` if the entry does not exist.
    pub async fn properties(&self, file: &FileName) -> Result<Properties, ClientError> {
        self.call_json(&Request::get("/properties").file(file)).await
    }

    /// Sets and removes properties atomically. `if_match` is the expected current etag.
    ///
    /// # Errors
    /// `forbidden` without write access, `locked` if another user has locked the file, `invalid_request` if the
    /// properties would exceed their count or size limit.
    pub async fn set_properties(&self, change: &SetProperties, if_match: Option<&str>) -> Result<(), ClientError> {
        let mut request = Request::change("/properties", self.next_key(), change)?;
        if let Some(etag) = if_match {
            request.set(http::header::IF_MATCH, etag)?;
        }
        self.call(&request).await.map(drop)
    }
}
