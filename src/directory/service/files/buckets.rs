//! Buckets: their creation, settings and names. A bucket name is resolved separately for each user. A bucket can also
//! *publish* its name, which makes the name cluster-wide.

use std::collections::BTreeSet;

use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, BucketNameStat, BucketPage, BucketSettingsStat, PublicAclFile, ResolvedBucket};
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::{BucketChange, LifecycleDay, ObjectLockSettings, PublicAccessBlock};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{FileId, command};
use ringmaster_protocol::ticket::CLOCK_TOLERANCE_MS;

impl Caller {
    /// A page of the caller's own buckets and of the shared ones that resolve for the caller.
    ///
    /// # Errors
    /// When the caller is not authenticated.
    pub async fn buckets(&self, prefix: String, after: Option<String>, limit: usize) -> ApiResult<BucketPage> {
        Ok(self
            .read_many(move |store, principal| query::buckets(store, principal.user, &prefix, after.as_deref(), limit))
            .await??)
    }

    /// Creates a bucket and applies `settings` in the same commit. With `keeps_nothing` it has no old versions and no
    /// trash, until versioning is enabled.
    ///
    /// # Errors
    /// When the name already resolves for the caller, or a setting is refused.
    pub async fn create_bucket(&self, name: String, keeps_nothing: bool, settings: Vec<BucketChange>) -> ApiResult<()> {
        if settings.is_empty() && !self.has_second_schema().await? {
            // Until all nodes are upgraded, no name is published and a bucket is a plain directory.
            return self.make_directory(super::path_ref(&name, None)?, keeps_nothing).await.map(drop);
        }
        self.change(|user| command::CreateBucket { user, name, keeps_nothing, settings }.into()).await.map(drop)
    }

    /// A bucket and its small settings, for everybody with access to it.
    ///
    /// # Errors
    /// When it is not a bucket, or not visible to the caller.
    pub async fn bucket(&self, bucket: FileRef) -> ApiResult<ResolvedBucket> {
        Ok(self.read(move |store, principal| query::bucket(store, principal.user, &bucket)).await??)
    }

    /// The entries in `stats` that are public through their own ACL. Nothing is read unless one has a public ACL.
    ///
    /// # Errors
    /// When the caller is not authenticated.
    pub async fn public_files(&self, stats: &[Stat]) -> ApiResult<BTreeSet<FileId>> {
        let acls: Vec<_> = stats.iter().filter_map(PublicAclFile::of).collect();
        if acls.is_empty() {
            return Ok(BTreeSet::new());
        }
        self.read(move |store, _| query::public_files(store, &acls)).await
    }

    /// # Errors
    /// When the caller does not own the bucket.
    pub async fn bucket_settings(&self, bucket: FileRef) -> ApiResult<BucketSettingsStat> {
        Ok(self.read(move |store, principal| query::bucket_settings(store, principal.user, &bucket)).await??)
    }

    /// # Errors
    /// When the caller does not own the bucket, the access key lacks the right `manage`, or the setting is invalid.
    pub async fn set_bucket(&self, bucket: FileRef, change: BucketChange) -> ApiResult<()> {
        if let BucketChange::ObjectLock(ObjectLockSettings { default: Some(default) }) = &change {
            self.check_lock_period(default.period_ms())?;
        }
        self.change(|user| command::SetBucket { user, bucket, change }.into()).await.map(drop)
    }

    /// # Errors
    /// When an object lock of this many milliseconds exceeds `s3.max_retention_days`.
    pub fn check_lock_period(&self, ms: u64) -> ApiResult<()> {
        // Allow for clock skew, because the client computes the retention date with its own clock.
        let days = ms.saturating_sub(CLOCK_TOLERANCE_MS).div_ceil(LifecycleDay::REAL.ms);
        match self.node().settings.max_retention_days {
            Some(max) if days > u64::from(max) => Err(ApiError::invalid(format!(
                "an object lock can last at most {max} days here, not {days}: shorten it, or ask an admin to raise \
                 `s3.max_retention_days`"
            ))),
            _ => Ok(()),
        }
    }

    /// Makes another user's published name resolve for the caller, or ends that.
    ///
    /// # Errors
    /// When no bucket that is shared with the caller has published the name.
    pub async fn attach_bucket(&self, name: String, attach: bool) -> ApiResult<()> {
        self.change(|user| command::AttachBucket { user, name, attach }.into()).await.map(drop)
    }

    /// At most `limit` published and reserved names, and no more than 1,000, that sort after `after`.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub async fn bucket_names(&self, after: Option<String>, limit: usize) -> ApiResult<Vec<BucketNameStat>> {
        self.read_many_as_admin(move |store| query::bucket_names(store, after.as_deref(), limit)).await
    }

    /// # Errors
    /// When the caller is not an admin, or the name is neither published nor reserved.
    pub async fn free_bucket_name(&self, name: String) -> ApiResult<()> {
        self.change(|user| command::FreeBucketName { user, name }.into()).await.map(drop)
    }

    /// The public access block that applies to every bucket.
    ///
    /// # Errors
    /// When the caller is not authenticated.
    pub async fn public_access_block(&self) -> ApiResult<PublicAccessBlock> {
        self.read(|store, _| query::cluster_public_access_block(store)).await
    }

    /// # Errors
    /// When the caller is not an admin.
    pub async fn set_public_access_block(&self, block: PublicAccessBlock) -> ApiResult<()> {
        self.change(|user| command::SetPublicAccessBlock { user, block }.into()).await.map(drop)
    }
}
