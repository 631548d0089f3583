//! For how long directories keep what is below them.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::command;
use ringmaster_domain::query::{self, RetentionStat};
use ringmaster_domain::terms::FileRef;

/// What a directory says: nothing where a directory above it, or the policy, does.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    pub versions_keep: Option<u32>,
    pub versions_ms: Option<u64>,
    pub trash_ms: Option<u64>,
}

impl Caller {
    /// What holds for an entry, and what it says itself.
    ///
    /// # Errors
    /// When it is not there, or not to be seen.
    pub async fn retention(&self, file: FileRef) -> ApiResult<RetentionStat> {
        Ok(self.read(move |store, who| query::retention(store, who.user, &file)).await??)
    }

    /// Those of the caller's directories that say something.
    ///
    /// # Errors
    /// When the proof does not hold.
    pub async fn retentions(&self) -> ApiResult<Vec<RetentionStat>> {
        Ok(self.read_many(|store, who| query::retentions(store, who.user)).await??)
    }

    /// # Errors
    /// When it is not the caller's directory.
    pub async fn set_retention(&self, directory: FileRef, says: Retention) -> ApiResult<()> {
        let Retention { versions_keep, versions_ms, trash_ms } = says;
        let set = |user| command::SetRetention { user, directory, versions_keep, versions_ms, trash_ms };
        self.change(|user| set(user).into()).await.map(drop)
    }
}
