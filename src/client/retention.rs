//! Calls for the retention settings of directories.

use super::directory::Directory;
use super::error::ClientError;
use super::request::Request;
use ringmaster_protocol::api::FileName;
use ringmaster_protocol::retention::{Retention, Retentions, SetRetention};

impl Directory {
    /// The effective retention of a file, or of a directory's contents.
    ///
    /// # Errors
    /// `not_found` if the entry does not exist.
    pub async fn retention(&self, file: &FileName) -> Result<Retention, ClientError> {
        self.call_json(&Request::get("/retention").file(file)).await
    }

    /// The directories in the caller's tree that have their own retention settings.
    ///
    /// # Errors
    /// As every call.
    pub async fn retentions(&self) -> Result<Retentions, ClientError> {
        self.call_json(&Request::get("/retention/all")).await
    }

    /// Sets all three retention values of a directory.
    ///
    /// # Errors
    /// `forbidden` unless the caller owns the directory, `invalid_request` for a file or a value out of bounds,
    /// `quota_exceeded` if too many directories have their own settings.
    pub async fn set_retention(&self, values: &SetRetention) -> Result<(), ClientError> {
        self.call(&Request::change("/retention", self.next_key(), values)?).await.map(drop)
    }
}
