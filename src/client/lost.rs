//! Calls about files and extents without a usable copy. They serve the command line, and are not part of the public API.

use super::directory::Directory;
use super::error::ClientError;
use super::request::{Request, Upload};
use super::source::Source;
use ringmaster_protocol::lost::{ExtentName, LostExtents, LostFiles, Readable, WriteOff, WrittenOff};

#[doc(hidden)]
impl Directory {
    /// # Errors
    /// Refused unless the caller is an admin.
    pub async fn lost_files(&self, cursor: Option<String>) -> Result<LostFiles, ClientError> {
        self.call_json(&Request::get("/admin/lost/files").query_opt("cursor", cursor)).await
    }

    /// # Errors
    /// Refused unless the caller is an admin.
    pub async fn lost_extents(&self, cursor: Option<String>) -> Result<LostExtents, ClientError> {
        self.call_json(&Request::get("/admin/lost/extents").query_opt("cursor", cursor)).await
    }

    /// Stores the bytes of a lost extent again.
    ///
    /// # Errors
    /// Refused with `checksum_mismatch` if the data does not match the extent.
    pub async fn refill(&self, extent: &ExtentName, source: Source) -> Result<(), ClientError> {
        let request = Request::upload("/admin/lost/refill", self.next_key(), Upload { source, progress: None })?;
        self.call(&request.query("content_id", &extent.content_id).query("offset", extent.offset)).await.map(drop)
    }

    /// # Errors
    /// Refused while a file server with a copy may only be restarting.
    pub async fn write_off(&self, extents: Vec<ExtentName>) -> Result<WrittenOff, ClientError> {
        self.call_json(&Request::change("/admin/lost/write-off", self.next_key(), &WriteOff { extents })?).await
    }

    /// # Errors
    /// Refused with `not_found` by a release before 0.3.0.
    pub async fn readable(&self, file_id: u64) -> Result<Readable, ClientError> {
        self.call_json(&Request::get("/readable").query("file_id", file_id)).await
    }
}
