//! Reads and replaces the notification rules of a bucket.

use crate::error::{ApiError, ApiResult};
use crate::notifications::events;
use crate::service::caller::Caller;
use ringmaster_domain::rows::NotificationRule;
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{Schema, command, query};

impl Caller {
    /// Whether the cluster's schema has `Attributes::is_copy`.
    pub fn can_mark_copies(&self) -> bool {
        self.node().handle().schema() >= Schema::THIRD
    }

    /// # Errors
    /// When the caller does not own the bucket.
    pub async fn notification_rules(&self, bucket: FileRef) -> ApiResult<Vec<NotificationRule>> {
        Ok(self.read(move |store, principal| query::notification_rules(store, principal.user, &bucket)).await??)
    }

    /// # Errors
    /// When the caller does not own the bucket, the access key lacks the right `manage`, an event is not supported, or
    /// a target is not available to the bucket's owner.
    pub async fn set_notification_rules(&self, bucket: FileRef, rules: Vec<NotificationRule>) -> ApiResult<()> {
        let owner = self.bucket(bucket.clone()).await?.owner;
        for rule in &rules {
            events::check_names(&rule.events).map_err(ApiError::invalid)?;
            if !self.node().webhooks.allows(&rule.target, &owner) {
                return Err(ApiError::invalid(format!(
                    "no webhook named `{:.64}` is available to the bucket's owner: ask an admin to add it to `s3.webhooks`",
                    rule.target
                )));
            }
        }
        self.change(|user| command::SetNotifications { user, bucket, rules }.into()).await.map(drop)
    }
}
