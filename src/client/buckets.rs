//! The calls for buckets and their settings.

use super::calls::PageOptions;
use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::buckets::{
    BucketList, BucketNameRequest, BucketSettingsResponse, EntryInfoWithAcl, EntryListWithAcl, LifecycleDryRunRequest,
    LifecycleRemovalList, PublicAccessBlockConfig, PublishedNameList, SetBucketRequest,
};

impl DirectoryClient {
    /// One page of the caller's buckets, including the shared ones that S3 lists.
    ///
    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn buckets(&self, cursor: Option<&str>) -> Result<BucketList, ClientError> {
        self.call_json(&DirectoryRequest::get("/buckets").query("limit", 1000).query_opt("cursor", cursor)).await
    }

    /// Like [`Self::stat`], and reports whether the file is public through its own ACL.
    ///
    /// # Errors
    /// As for [`Self::stat`].
    pub async fn marked_stat(&self, file: &FileSelector) -> Result<EntryInfoWithAcl, ClientError> {
        self.call_json(&DirectoryRequest::get("/stat").file(file)).await
    }

    /// Like [`Self::list`], and reports which files are public through their own ACL.
    ///
    /// # Errors
    /// As for [`Self::list`].
    pub async fn marked_list(
        &self,
        directory: &FileSelector,
        page: &PageOptions,
    ) -> Result<EntryListWithAcl, ClientError> {
        self.call_json(&DirectoryRequest::get("/list").file(directory).page(page)).await
    }

    /// Like [`Self::all`], and reports which files are public through their own ACL.
    ///
    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn marked_all(&self, prefix: Option<&str>, page: &PageOptions) -> Result<EntryListWithAcl, ClientError> {
        self.call_json(&DirectoryRequest::get("/all").query_opt("prefix", prefix).page(page)).await
    }

    /// All settings of a bucket.
    ///
    /// # Errors
    /// `forbidden` if it is another user's, `invalid_request` if it is not a top-level directory.
    pub async fn bucket_settings(&self, bucket: &FileSelector) -> Result<BucketSettingsResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/buckets/settings").file(bucket)).await
    }

    /// Replaces or removes one setting of a bucket.
    ///
    /// # Errors
    /// `invalid_request` if the value is not valid, `forbidden` for an access key without the `manage` right.
    pub async fn set_bucket(&self, change: &SetBucketRequest) -> Result<(), ClientError> {
        self.call(&DirectoryRequest::change("/buckets/settings", self.next_key(), change)?).await.map(drop)
    }

    /// One page of the items that lifecycle rules would remove now. Nothing is changed.
    ///
    /// # Errors
    /// `invalid_request` if the rules are not valid.
    pub async fn lifecycle_dry_run(
        &self,
        request: &LifecycleDryRunRequest,
    ) -> Result<LifecycleRemovalList, ClientError> {
        self.call_json(&DirectoryRequest::change("/buckets/dry-run", self.next_key(), request)?).await
    }

    /// Sets whether a published name resolves to the shared bucket in the caller's S3 requests.
    ///
    /// # Errors
    /// `not_found` if no accessible bucket has published the name.
    pub async fn attach_bucket(&self, name: &BucketNameRequest, attached: bool) -> Result<(), ClientError> {
        let path = if attached { "/buckets/attach" } else { "/buckets/detach" };
        self.call(&DirectoryRequest::change(path, self.next_key(), name)?).await.map(drop)
    }

    /// One page of the cluster's published and reserved bucket names.
    ///
    /// # Errors
    /// `forbidden` unless the caller is an admin.
    pub async fn bucket_names(&self, cursor: Option<&str>) -> Result<PublishedNameList, ClientError> {
        self.call_json(&DirectoryRequest::get("/admin/buckets").query("limit", 1000).query_opt("cursor", cursor)).await
    }

    /// Frees a published or reserved name, so that another bucket can publish it.
    ///
    /// # Errors
    /// `forbidden` unless the caller is an admin.
    pub async fn free_bucket_name(&self, name: &BucketNameRequest) -> Result<(), ClientError> {
        self.call(&DirectoryRequest::change("/admin/buckets/free", self.next_key(), name)?).await.map(drop)
    }

    /// The public access block that applies to every bucket.
    ///
    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn public_access_block(&self) -> Result<PublicAccessBlockConfig, ClientError> {
        self.call_json(&DirectoryRequest::get("/public-access-block")).await
    }

    /// Replaces the public access block that applies to every bucket.
    ///
    /// # Errors
    /// `forbidden` unless the caller is an admin.
    pub async fn set_public_access_block(&self, block: &PublicAccessBlockConfig) -> Result<(), ClientError> {
        self.call(&DirectoryRequest::change("/admin/public-access-block", self.next_key(), block)?).await.map(drop)
    }
}
