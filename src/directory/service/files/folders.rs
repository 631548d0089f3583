//! S3 folder objects: the empty object `name/` that stands for a directory.
//!
//! Their commands need schema 2. Until a cluster has it, a folder object is a plain directory: it has no metadata, and
//! it cannot be deleted while it has entries.

use super::objects::not_upgraded;
use super::tree::DeleteParams;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::FolderMetadata;
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{Schema, WallTime, command, query};
use ringmaster_protocol::problem::Code;

impl Caller {
    /// A folder object and its metadata.
    ///
    /// # Errors
    /// `NotFound` also for a file and for an implicit directory.
    pub async fn folder(&self, at: PathRef) -> ApiResult<(Stat, FolderMetadata)> {
        Ok(self.read(move |store, principal| query::folder(store, principal.user, &FileRef::Path(at))).await??)
    }

    /// Creates or replaces a folder object. `exists` requires that it exists already, or that it does not.
    ///
    /// # Errors
    /// `VersionConflict` if `exists` does not hold, and `AlreadyExists` if a file is in the way.
    pub async fn put_folder(&self, at: PathRef, metadata: FolderMetadata, exists: Option<bool>) -> ApiResult<Stat> {
        if self.has_second_schema().await? {
            return self.change_entry(|user| command::PutFolder { user, at, metadata, exists }.into()).await;
        }
        if metadata.attributes.as_ref().is_some_and(|attributes| attributes.acl.is_some()) {
            return Err(not_upgraded());
        }
        let found = if exists == Some(true) {
            None
        } else {
            match self.mkdir(at.clone()).await {
                Err(error) if error.code == Code::AlreadyExists => Some(error),
                created => return created,
            }
        };
        let conflict = |detail: &str| ApiError::new(Code::VersionConflict, detail);
        match self.folder(at).await {
            Ok(_) if exists == Some(false) => Err(conflict("the folder object already exists")),
            Ok((stat, _)) => Ok(stat),
            Err(error) if error.code == Code::NotFound => {
                Err(found.unwrap_or_else(|| conflict("the folder object does not exist")))
            }
            Err(error) => Err(error),
        }
    }

    /// Deletes a folder object and nothing below it. `modified_at` requires that it still has this modification time.
    ///
    /// # Errors
    /// `NotFound` if there is no such directory, and `VersionConflict` if `modified_at` does not hold.
    pub async fn delete_folder(
        &self,
        at: PathRef,
        modified_at: Option<WallTime>,
        bypass_governance: bool,
    ) -> ApiResult<()> {
        let directory = FileRef::Path(at.clone());
        if self.has_second_schema().await? {
            // No folder has an object lock before schema 3.
            let bypass_governance = bypass_governance && self.node().handle().schema() >= Schema::THIRD;
            return self
                .change(|user| command::DeleteFolder { user, directory, modified_at, bypass_governance }.into())
                .await
                .map(drop);
        }
        let file = FileRef::Id(self.folder(at).await?.0.file_id);
        let deletion = DeleteParams {
            file,
            recursive: false,
            permanently: false,
            precondition: None,
            lock: None,
            break_locks: false,
        };
        match self.delete(deletion).await {
            Err(error) if error.code == Code::NotEmpty => Ok(()),
            deleted => deleted,
        }
    }

    /// A node that lags behind may not have applied the new schema yet, so "no" is confirmed by a linearizable read.
    pub(super) async fn has_second_schema(&self) -> ApiResult<bool> {
        if self.node().handle().schema() >= Schema::SECOND {
            return Ok(true);
        }
        Ok(self.read(|store, _| query::schema(store)).await? >= Some(Schema::SECOND))
    }
}
