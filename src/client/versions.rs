//! Calls for versions, the trash, file copies and usage.

use super::calls::PageOptions;
use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use ringmaster_protocol::api::{EntryInfo, FileSelector};
use ringmaster_protocol::versions::{
    CopyFileRequest, EmptyTrashRequest, EmptyTrashResponse, RestoreTrashedRequest, RestoreVersionRequest,
    SetQuotaRequest, TrashList, UsageInfo, UserInfo, UserList, VersionList,
};

impl DirectoryClient {
    /// One page of a file's versions, the newest first.
    ///
    /// # Errors
    /// `forbidden` if the caller may only read the file.
    pub async fn versions(&self, file: &FileSelector, page: &PageOptions) -> Result<VersionList, ClientError> {
        self.call_json(&DirectoryRequest::get("/versions").file(file).page(page)).await
    }

    /// Restores an old version as the newest. `if_match` is the expected current etag.
    ///
    /// # Errors
    /// `not_found` if the version is not retained, `version_conflict` if the etag differs.
    pub async fn restore_version(
        &self,
        restore: &RestoreVersionRequest,
        if_match: Option<&str>,
    ) -> Result<EntryInfo, ClientError> {
        let mut request = DirectoryRequest::change("/versions/restore", self.next_key(), restore)?;
        if let Some(etag) = if_match {
            request.set(http::header::IF_MATCH, etag)?;
        }
        self.call_json(&request).await
    }

    /// One page of the deleted entries that can be restored.
    ///
    /// # Errors
    /// Only the errors common to all calls, such as an unreachable cluster.
    pub async fn trash(&self, page: &PageOptions) -> Result<TrashList, ClientError> {
        self.call_json(&DirectoryRequest::get("/trash").page(page)).await
    }

    /// # Errors
    /// `not_found` if the entry is not in the caller's trash, `already_exists` if the path is taken.
    pub async fn restore_trashed(&self, restore: &RestoreTrashedRequest) -> Result<EntryInfo, ClientError> {
        self.call_json(&DirectoryRequest::change("/trash/restore", self.next_key(), restore)?).await
    }

    /// Permanently deletes one trash entry, or one batch of entries. The response says whether more remain.
    ///
    /// # Errors
    /// `not_found` if the entry does not exist.
    pub async fn empty_trash(&self, file_id: Option<u64>) -> Result<EmptyTrashResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/trash/empty", self.next_key(), &EmptyTrashRequest { file_id })?)
            .await
    }

    /// Creates a file with the content of another.
    ///
    /// # Errors
    /// `already_exists` if the path is taken, `quota_exceeded` if the tree's owner would exceed a quota.
    pub async fn copy(&self, copy: &CopyFileRequest) -> Result<EntryInfo, ClientError> {
        self.call_json(&DirectoryRequest::change("/copy", self.next_key(), copy)?).await
    }

    /// The caller's usage and quotas.
    ///
    /// # Errors
    /// Only the errors common to all calls, such as an unreachable cluster.
    pub async fn usage(&self) -> Result<UsageInfo, ClientError> {
        self.call_json(&DirectoryRequest::get("/usage")).await
    }

    /// One page of all accounts.
    ///
    /// # Errors
    /// `forbidden` unless the caller is an admin, as for `user` and `set_quota`.
    pub async fn users(&self, page: &PageOptions) -> Result<UserList, ClientError> {
        self.call_json(&DirectoryRequest::get("/admin/users").page(page)).await
    }

    /// One account.
    ///
    /// # Errors
    /// `not_found` if no account has that name.
    pub async fn user(&self, username: &str) -> Result<UserInfo, ClientError> {
        let users: UserList =
            self.call_json(&DirectoryRequest::get("/admin/users").query("username", username)).await?;
        users
            .users
            .into_iter()
            .next()
            .ok_or_else(|| ClientError::untrusted("the node's response lists no user: try another node"))
    }

    /// Sets both quotas of a user.
    ///
    /// # Errors
    /// `not_found` if the user does not exist.
    pub async fn set_quota(&self, quota: &SetQuotaRequest) -> Result<UserInfo, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/quota", self.next_key(), quota)?).await
    }
}
