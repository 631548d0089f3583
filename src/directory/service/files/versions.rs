//! Lists and restores old versions of files.

use super::listing::PageParams;
use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, VersionPage};
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{FileRef, LockProof, Precondition};
use ringmaster_domain::{Version, command};

impl Caller {
    /// The versions of a file, the newest first.
    ///
    /// # Errors
    /// When the caller lacks write access: old versions may contain data that a reader was not meant to see.
    pub async fn versions(&self, file: FileRef, PageParams { cursor, limit }: PageParams) -> ApiResult<VersionPage> {
        let versions = self
            .read_many(move |store, principal| query::versions(store, principal.user, &file, cursor.as_deref(), limit));
        Ok(versions.await??)
    }

    /// Makes an older version the newest one.
    ///
    /// # Errors
    /// When the version is no longer kept, the precondition fails, the file is locked, or the caller may not change it.
    pub async fn restore_version(
        &self,
        file: FileRef,
        version: Version,
        precondition: Option<Precondition>,
        lock: Option<LockProof>,
    ) -> ApiResult<Stat> {
        self.change_entry(|user| command::RestoreVersion { user, file, version, precondition, lock }.into()).await
    }
}
