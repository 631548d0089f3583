//! Calls for the retention settings of directories.

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::retention::{RetentionInfo, RetentionList, SetRetentionRequest};

impl DirectoryClient {
    /// The effective retention of a file, or of a directory's contents.
    ///
    /// # Errors
    /// `not_found` if the entry does not exist.
    pub async fn retention(&self, file: &FileSelector) -> Result<RetentionInfo, ClientError> {
        self.call_json(&DirectoryRequest::get("/retention").file(file)).await
    }

    /// The directories in the caller's tree that have their own retention settings.
    ///
    /// # Errors
    /// Only the errors common to all calls, such as an unreachable cluster.
    pub async fn retentions(&self) -> Result<RetentionList, ClientError> {
        self.call_json(&DirectoryRequest::get("/retention/all")).await
    }

    /// Sets all three retention values of a directory.
    ///
    /// # Errors
    /// `forbidden` unless the caller owns the directory, `invalid_request` for a file or a value out of bounds,
    /// `quota_exceeded` if too many directories have their own settings.
    pub async fn set_retention(&self, values: &SetRetentionRequest) -> Result<(), ClientError> {
        self.call(&DirectoryRequest::change("/retention", self.next_key(), values)?).await.map(drop)
    }
}
