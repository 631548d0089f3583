//! Calls about files and extents without a usable copy. They serve the command line, and are not part of the public
//! API.

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::{DirectoryRequest, UploadBody};
use super::source::UploadSource;
use ringmaster_protocol::lost::{
    ExtentName, LostExtentList, LostFileList, ReadableResponse, WriteOffRequest, WriteOffResponse,
};

#[doc(hidden)]
impl DirectoryClient {
    /// # Errors
    /// Refused unless the caller is an admin.
    pub async fn lost_files(&self, cursor: Option<String>) -> Result<LostFileList, ClientError> {
        self.call_json(&DirectoryRequest::get("/admin/lost/files").query_opt("cursor", cursor)).await
    }

    /// # Errors
    /// Refused unless the caller is an admin.
    pub async fn lost_extents(&self, cursor: Option<String>) -> Result<LostExtentList, ClientError> {
        self.call_json(&DirectoryRequest::get("/admin/lost/extents").query_opt("cursor", cursor)).await
    }

    /// Stores the bytes of a lost extent again.
    ///
    /// # Errors
    /// Refused with `checksum_mismatch` if the data does not match the extent.
    pub async fn refill(&self, extent: &ExtentName, source: UploadSource) -> Result<(), ClientError> {
        let request =
            DirectoryRequest::upload("/admin/lost/refill", self.next_key(), UploadBody { source, progress: None })?;
        self.call(&request.query("content_id", &extent.content_id).query("offset", extent.offset)).await.map(drop)
    }

    /// # Errors
    /// Refused while a file server that holds a copy might just be restarting, because that copy could still return.
    pub async fn write_off(&self, extents: Vec<ExtentName>) -> Result<WriteOffResponse, ClientError> {
        self.call_json(&DirectoryRequest::change(
            "/admin/lost/write-off",
            self.next_key(),
            &WriteOffRequest { extents },
        )?)
        .await
    }

    /// # Errors
    /// Refused with `not_found` by a release before 0.3.0.
    pub async fn readable(&self, file_id: u64) -> Result<ReadableResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/readable").query("file_id", file_id)).await
    }
}
