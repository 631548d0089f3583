//! Creates directories, and moves, copies and deletes entries. No file data is transferred.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::attributes::{ReplacementMetadata, Tags, VersionAttributes};
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::{FileRef, LockProof, PathRef, Precondition, ReplaceConditions};
use ringmaster_domain::{Command, FingerprintInput, Outcome, Schema, command};
use ringmaster_protocol::problem::Code;

/// The parameters of a move or rename.
#[derive(Clone, Debug)]
pub struct MoveParams {
    pub from: FileRef,
    pub to: PathRef,
    pub lock: Option<LockProof>,
    /// Lets the owner override other users' locks.
    pub break_locks: bool,
    pub precondition: Option<Precondition>,
    pub overwrite: OverwriteMode,
}

/// The kind of entry that a move or copy may overwrite.
#[derive(Clone, Debug)]
pub enum OverwriteMode {
    Nothing,
    /// A file. A copy becomes its next version; a move deletes it.
    File(ReplaceConditions),
    /// A file, or a directory, which is deleted recursively.
    Anything(ReplaceConditions),
}

impl OverwriteMode {
    /// The `replace` and `replace_directory` fields of a command.
    fn into_fields(self) -> (Option<ReplaceConditions>, bool) {
        match self {
            Self::Nothing => (None, false),
            Self::File(replace) => (Some(replace), false),
            Self::Anything(replace) => (Some(replace), true),
        }
    }
}

/// The parameters of a copy, which shares the source's data.
#[derive(Clone, Debug)]
pub struct CopyParams {
    pub from: FileRef,
    pub to: PathRef,
    /// Metadata that replaces the source's.
    pub description: Option<ReplacementMetadata>,
    pub tags: Option<Tags>,
    /// Applies to the source.
    pub precondition: Option<Precondition>,
    pub overwrite: OverwriteMode,
}

#[derive(Clone, Debug)]
pub struct DeleteParams {
    pub file: FileRef,
    pub recursive: bool,
    /// Bypasses the trash.
    pub permanently: bool,
    pub precondition: Option<Precondition>,
    pub lock: Option<LockProof>,
    /// Lets the owner override other users' locks.
    pub break_locks: bool,
}

impl Caller {
    /// Makes a directory, with its missing parents.
    ///
    /// # Errors
    /// When the path exists, or the caller lacks permission.
    pub async fn mkdir(&self, at: PathRef) -> ApiResult<Stat> {
        self.make_directory(at, false).await
    }

    /// With `keeps_nothing`, neither old versions nor deleted entries are kept below the directory.
    pub(super) async fn make_directory(&self, at: PathRef, keeps_nothing: bool) -> ApiResult<Stat> {
        let make = |user| command::Mkdir {
            user,
            at,
            #[cfg(feature = "next-schema")]
            label: None,
            keeps_nothing,
        };
        self.change_entry(|user| make(user).into()).await
    }

    /// Moves or renames a file, or a directory with all that is below it.
    ///
    /// # Errors
    /// When the destination exists, the entry is locked, or the caller lacks permission.
    pub async fn rename(&self, params: MoveParams) -> ApiResult<Stat> {
        self.relocate(params, false).await
    }

    /// As [`Self::rename`], except that a file moved over a file becomes its next version, which is how editors save. A
    /// cluster that is still at schema 1 deletes the destination instead.
    ///
    /// # Errors
    /// As for [`Self::rename`].
    pub async fn rename_as_version(&self, params: MoveParams) -> ApiResult<Stat> {
        self.relocate(params, self.node().handle().schema() >= Schema::SECOND).await
    }

    async fn relocate(&self, params: MoveParams, as_version: bool) -> ApiResult<Stat> {
        let MoveParams { from, to, lock, break_locks, precondition, overwrite } = params;
        let (replace, replace_directory) = overwrite.into_fields();
        let rename = |user| command::Move {
            user,
            from,
            to,
            lock,
            break_locks,
            precondition,
            replace,
            replace_directory,
            as_version,
        };
        self.change_entry(|user| rename(user).into()).await
    }

    /// Copies a file. Both files then reference the same data.
    ///
    /// # Errors
    /// When the destination exists, or the caller lacks permission.
    pub async fn copy(&self, copy: CopyParams) -> ApiResult<Stat> {
        self.copy_version(copy, None, VersionAttributes::default()).await
    }

    /// As [`Self::copy`], from one version of the source. The copy gets the ACL and the object lock of `protection`.
    ///
    /// # Errors
    /// As for [`Self::copy`], and when there is no such version.
    pub async fn copy_version(
        &self,
        copy: CopyParams,
        mut version: Option<VersionId>,
        protection: VersionAttributes,
    ) -> ApiResult<Stat> {
        if version == Some(VersionId::Null) && !self.has_second_schema().await? {
            version = None;
        }
        let CopyParams { from, to, description, tags, precondition, overwrite } = copy;
        let VersionAttributes { acl, retain_until, legal_hold, .. } = protection;
        let (replace, replace_directory) = overwrite.into_fields();
        let copy = |user| command::CopyFile {
            user,
            from,
            to,
            described: description,
            tags,
            precondition,
            replace,
            replace_directory,
            version,
            acl,
            retain_until,
            legal_hold,
        };
        self.change_entry(|user| copy(user).into()).await
    }

    /// Deletes a file or a directory. In a versioned bucket a directory takes several commits, so a failure can leave
    /// it partly deleted.
    ///
    /// # Errors
    /// When the precondition fails, the entry is locked or not empty, or the caller lacks permission.
    pub async fn delete(&self, deletion: DeleteParams) -> ApiResult<()> {
        let DeleteParams { file, recursive, permanently, precondition, lock, break_locks } = deletion;
        let delete = |user| command::Delete { user, file, recursive, precondition, lock, permanently, break_locks };
        let mut outcome = self.change(|user| delete.clone()(user).into()).await?;
        let (mut name, node) = (self.operation_key(), self.node());
        while matches!(outcome, Outcome::Progress { more: true, .. }) {
            let user = self.user().await?;
            let command = Command::from(delete.clone()(user));
            // Each step has its own operation, so that a client's retry replays the finished steps and runs only the
            // others.
            name.id = format!("d:{}", hex::encode(node.data_key().mac("step of a deletion", &[name.id.as_bytes()])));
            let operation = name.operation(node, user, &FingerprintInput::change(command.clone()));
            outcome = match self.propose(operation, command).await {
                // Another request has deleted the rest.
                Err(error) if error.code == Code::NotFound => return Ok(()),
                outcome => outcome?,
            };
        }
        Ok(())
    }
}
