//! Files as S3 objects: addressed by path and version id.
//!
//! The commands on versions need schema 2. Until a cluster has it, no bucket has versioning, and the older commands
//! serve the one version that each object has.

use super::tree::DeleteParams;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::attributes::{ImportOrigin, Tags};
use ringmaster_domain::query::{self, ObjectListQuery, ObjectVersion, ObjectVersionPage};
use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::{FileRef, PathRef, Precondition, VersionChange};
use ringmaster_domain::{Command, Outcome, Schema, command};
use ringmaster_protocol::problem::Code;

/// The deletion of an object, or of one version of it.
#[derive(Clone, Debug)]
pub struct ObjectDeletion {
    pub at: PathRef,
    /// The version to delete. If it is `None`, a versioned bucket gets a delete marker instead.
    pub version: Option<VersionId>,
    /// Applies to the named version, or else to the latest one.
    pub precondition: Option<Precondition>,
    pub bypass_governance: bool,
    /// Set if the delete marker is imported from another store.
    pub origin: Option<ImportOrigin>,
}

/// The version that a request created, changed or deleted.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChangedVersion {
    /// `None` in a bucket without versioning.
    pub id: Option<VersionId>,
    pub is_marker: bool,
}

fn changed(outcome: Outcome) -> ApiResult<ChangedVersion> {
    match outcome {
        Outcome::Version { id, marker } => Ok(ChangedVersion { id, is_marker: marker }),
        other => Err(ApiError::unexpected(&other)),
    }
}

pub(super) fn not_upgraded() -> ApiError {
    ApiError::invalid("this is not possible until every directory node is upgraded")
}

impl Caller {
    /// The version with this id, or else the latest one. It may be a delete marker.
    ///
    /// # Errors
    /// `NotFound` if there is no such file or version, and `Forbidden` if the caller may not read old versions.
    pub async fn object_version(&self, at: PathRef, id: Option<VersionId>) -> ApiResult<ObjectVersion> {
        Ok(self.read(move |store, principal| query::object_version(store, principal.user, &at, id)).await??)
    }

    /// A page of the versions and delete markers in a bucket.
    ///
    /// # Errors
    /// As for [`Self::objects`], and `Forbidden` if the caller may not read old versions.
    pub async fn object_versions(
        &self,
        bucket: PathRef,
        filter: ObjectListQuery,
        after: Option<VersionId>,
    ) -> ApiResult<ObjectVersionPage> {
        Ok(self
            .read_many(move |store, principal| query::object_versions(store, principal.user, &bucket, &filter, after))
            .await??)
    }

    /// Checks that versions can have an [`ImportOrigin`].
    ///
    /// # Errors
    /// Until the cluster has schema 3.
    pub async fn check_imports_supported(&self) -> ApiResult<()> {
        let is_supported = self.node().handle().schema() >= Schema::THIRD
            || self.read(|store, _| query::schema(store)).await? >= Some(Schema::THIRD);
        if is_supported { Ok(()) } else { Err(not_upgraded()) }
    }

    /// Deletes a file or one of its versions. Deleting one that does not exist succeeds.
    ///
    /// # Errors
    /// `VersionConflict` if the precondition does not hold, and `Forbidden` if an object lock protects the version.
    pub async fn delete_object(&self, deletion: ObjectDeletion) -> ApiResult<ChangedVersion> {
        let ObjectDeletion { at, version, precondition, bypass_governance, origin } = deletion;
        if self.has_second_schema().await? {
            let delete = |user, without_marker| {
                let (at, precondition) = (at.clone(), precondition.clone());
                Command::from(command::DeleteObject {
                    user,
                    at,
                    version,
                    precondition,
                    bypass_governance,
                    without_marker,
                    origin: origin.clone(),
                })
            };
            return changed(match self.change(|user| delete(user, false)).await {
                // While the directory's disks are full, a command that may add a delete marker is refused. Retry
                // without a marker, so that deletion still works in a bucket without versioning.
                Err(error) if error.code == Code::DirectoryFull => self.change(|user| delete(user, true)).await?,
                outcome => outcome?,
            });
        }
        let delete = async {
            self.object_version(at.clone(), version).await?;
            let (file, lock) = (FileRef::Path(at), None);
            self.delete(DeleteParams {
                file,
                recursive: false,
                permanently: false,
                precondition,
                lock,
                break_locks: false,
            })
            .await
        };
        match delete.await {
            Err(error) if !matches!(error.code, Code::NotFound | Code::NotEmpty) => Err(error),
            _ => Ok(ChangedVersion::default()),
        }
    }

    /// Changes the tags, the ACL or the object lock of a version, or of a folder object.
    ///
    /// # Errors
    /// When there is no such version, it is a delete marker, or the caller may not change it in this way.
    pub async fn set_version(
        &self,
        at: PathRef,
        folder: bool,
        version: Option<VersionId>,
        change: VersionChange,
    ) -> ApiResult<ChangedVersion> {
        if self.has_second_schema().await? {
            return changed(
                self.change(|user| command::SetVersion { user, at, folder, version, change }.into()).await?,
            );
        }
        if folder {
            self.folder(at.clone()).await?;
        } else {
            self.object_version(at.clone(), version).await?;
        }
        match change {
            VersionChange::Tags(Tags(tags)) if !folder => self.set_tags(FileRef::Path(at), tags).await?,
            // Before schema 2 every object is private, so removing its ACL changes nothing.
            VersionChange::Acl { acl: None } => {}
            _ => return Err(not_upgraded()),
        }
        Ok(ChangedVersion::default())
    }
}
