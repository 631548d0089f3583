//! Previews the effect of lifecycle rules. Rules are changed like other bucket settings.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, LifecyclePreview};
use ringmaster_domain::rows::Lifecycle;
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{FileId, WallTime};

impl Caller {
    /// A page of what the bucket's rules, or the given `rules` instead, would remove now.
    ///
    /// # Errors
    /// When the caller does not own the bucket, or the rules or the cursor are invalid.
    pub async fn lifecycle_dry_run(
        &self,
        bucket: FileRef,
        rules: Option<Lifecycle>,
        cursor: Option<String>,
    ) -> ApiResult<LifecyclePreview> {
        let (rules, time) = (rules.map(Lifecycle::with_ids), self.node().lifecycle_time());
        let preview = self.read_many(move |store, principal| {
            query::lifecycle_preview(store, principal.user, &bucket, rules, cursor.as_deref(), time)
        });
        Ok(preview.await??)
    }

    /// A bucket's rules according to this node's applied state. They are used to report the expiry date of an object
    /// that the caller has already read or written, so no permission is checked.
    ///
    /// # Errors
    /// When the node cannot read its state.
    pub async fn local_lifecycle(&self, bucket: FileId) -> ApiResult<Option<Lifecycle>> {
        Ok(self.node().handle().read_local(move |store| query::bucket_lifecycle(store, bucket)).await?)
    }

    /// When a move last changed an object's key, according to this node's applied state. No permission is checked.
    ///
    /// # Errors
    /// When the node cannot read its state.
    #[doc(hidden)]
    pub async fn local_last_moved(&self, id: FileId) -> ApiResult<Option<WallTime>> {
        Ok(self.node().handle().read_local(move |store| query::last_moved_at(store, id)).await?)
    }
}
