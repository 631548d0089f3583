//! Per-directory retention of old versions and trash.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::command;
use ringmaster_domain::query::{self, RetentionStat};
use ringmaster_domain::terms::FileRef;

/// A directory's own retention settings. `None` inherits from an ancestor or the policy.
#[derive(Clone, Copy, Debug)]
pub struct RetentionOverrides {
    pub versions_keep: Option<u32>,
    pub versions_ms: Option<u64>,
    pub trash_ms: Option<u64>,
}

impl Caller {
    /// An entry's effective retention, and its own settings.
    ///
    /// # Errors
    /// When the entry does not exist or is not visible.
    pub async fn retention(&self, file: FileRef) -> ApiResult<RetentionStat> {
        Ok(self.read(move |store, principal| query::retention(store, principal.user, &file)).await??)
    }

    /// The caller's directories that have their own settings.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub async fn retentions(&self) -> ApiResult<Vec<RetentionStat>> {
        Ok(self.read_many(|store, principal| query::retentions(store, principal.user)).await??)
    }

    /// # Errors
    /// When the caller does not own the directory.
    pub async fn set_retention(&self, directory: FileRef, overrides: RetentionOverrides) -> ApiResult<()> {
        let RetentionOverrides { versions_keep, versions_ms, trash_ms } = overrides;
        let set = |user| command::SetRetention { user, directory, versions_keep, versions_ms, trash_ms };
        self.change(|user| set(user).into()).await.map(drop)
    }
}
