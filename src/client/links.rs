//! Public links for downloads and uploads. [`DirectoryClient::make_key`] creates download links, and
//! [`DirectoryClient::revoke_key`] revokes both kinds.

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::keys::CreateKeyResponse;
use ringmaster_protocol::links::{CreateUploadLinkRequest, LinkList, OutgoingShareList};

impl DirectoryClient {
    /// The caller's links with their URLs. With `of`, the links to that item and the download links above it.
    ///
    /// # Errors
    /// `forbidden` for an access key; `not_found` if `of` does not exist.
    pub async fn links(&self, of: Option<&FileSelector>) -> Result<LinkList, ClientError> {
        let request = DirectoryRequest::get("/links");
        self.call_json(&match of {
            Some(file) => request.file(file),
            None => request,
        })
        .await
    }

    /// One page of the files and directories that the caller has shared.
    ///
    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn given_shares(&self, cursor: Option<String>) -> Result<OutgoingShareList, ClientError> {
        self.call_json(&DirectoryRequest::get("/shares/given").query_opt("cursor", cursor)).await
    }

    /// Creates a link through which visitors add files to a directory.
    ///
    /// # Errors
    /// `forbidden` for an access key or a read-only directory; `invalid_request` for a file, for a limit out of range,
    /// and while the cluster is being upgraded.
    pub async fn make_upload_link(&self, make: &CreateUploadLinkRequest) -> Result<CreateKeyResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/links/upload", self.next_key(), make)?).await
    }
}
