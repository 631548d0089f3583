//! Operations for mounts, which address entries by id and name and use their POSIX attributes. These operations need
//! schema 2.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream;

use super::one_blob::DeclaredBody;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::posix::{ChildRef, Inode, InodeKind, MAX_LINK_BYTES, PosixChange, UnixNanos};
use ringmaster_domain::query::{self, InodePage};
use ringmaster_domain::terms::{FileRef, LockProof};
use ringmaster_domain::{FileId, Outcome, Schema, command};

/// An entry to create. See [`command::MakeInode`].
#[derive(Clone, Debug)]
pub struct NewInode {
    pub at: ChildRef,
    pub kind: InodeKind,
    pub rdev: u32,
    pub set: PosixChange,
    /// The target of a symbolic link.
    pub target: Option<String>,
    pub content_type: String,
    pub writer: u64,
}

/// The entry that a change acted on, and the directories whose times it changed.
#[derive(Clone, Debug)]
pub struct ChangedInode {
    pub inode: Inode,
    pub parents: Vec<Inode>,
}

pub(super) fn changed(outcome: Outcome) -> ApiResult<ChangedInode> {
    match outcome {
        Outcome::Inode { inode, parents } => Ok(ChangedInode { inode: *inode, parents }),
        other => Err(ApiError::unexpected(&other)),
    }
}

impl Caller {
    /// # Errors
    /// When the entry does not exist or is not visible.
    pub async fn inode(&self, file: FileRef) -> ApiResult<Inode> {
        self.require_inodes().await?;
        Ok(self.read(move |store, principal| query::inode(store, principal.user, &file)).await??)
    }

    /// # Errors
    /// As for [`Self::inode`], and when the name is not valid.
    pub async fn lookup(&self, child: ChildRef) -> ApiResult<Inode> {
        self.require_inodes().await?;
        Ok(self.read(move |store, principal| query::lookup(store, principal.user, &child)).await??)
    }

    /// The children of a directory whose names follow `after`.
    ///
    /// # Errors
    /// As for [`Self::inode`], and for a file.
    pub async fn inodes(&self, directory: FileId, after: String, limit: usize) -> ApiResult<InodePage> {
        self.require_inodes().await?;
        Ok(self
            .read_many(move |store, principal| query::inodes(store, principal.user, directory, &after, limit))
            .await??)
    }

    /// Creates an entry. Only a symbolic link involves file servers.
    ///
    /// # Errors
    /// When the name is taken, or the caller may not write to the directory.
    #[inline(never)]
    pub fn create_inode(&self, new: NewInode) -> BoxFuture<'_, ApiResult<ChangedInode>> {
        Box::pin(async move {
            let NewInode { at, kind, rdev, set, target, content_type, writer } = new;
            let length = target.as_ref().map_or(0, |target| target.len() as u64);
            let is_valid = |target: &String| (1..=MAX_LINK_BYTES).contains(&length) && !target.contains('\0');
            if (kind == InodeKind::Symlink) != target.is_some() || !target.as_ref().is_none_or(is_valid) {
                return Err(ApiError::invalid(
                    "a symbolic link needs a target of 1 to 4,095 bytes without NUL, and other kinds take no target",
                ));
            }
            self.require_inodes().await?;
            let make = |user, data| {
                let (at, content_type) = (at.clone(), content_type.clone());
                Ok(command::MakeInode { user, at, kind, rdev, set, data, content_type, writer }.into())
            };
            let mut body = stream::iter(target.map(|target| Ok::<_, String>(Bytes::from(target))));
            let declared = DeclaredBody { length: Some(length), digest: None };
            changed(self.change_with_blob(declared, &mut body, Arc::new(|_, _| Ok(Ok(()))), &make).await?)
        })
    }

    /// # Errors
    /// When the caller may not change the entry, or it is locked.
    pub async fn set_inode(&self, file: FileRef, set: PosixChange, lock: Option<LockProof>) -> ApiResult<Inode> {
        Ok(changed(self.change(|user| command::SetInode { user, file, set, lock }.into()).await?)?.inode)
    }

    /// # Errors
    /// When the entry is of the other kind, is a directory with children, or may not be deleted.
    pub async fn unlink(&self, at: ChildRef, directory: bool, time: Option<UnixNanos>) -> ApiResult<ChangedInode> {
        changed(self.change(|user| command::Unlink { user, at, directory, time }.into()).await?)
    }

    /// # Errors
    /// When the source may not be moved, or the destination cannot be replaced.
    pub async fn rename_inode(
        &self,
        from: ChildRef,
        to: ChildRef,
        no_replace: bool,
        time: Option<UnixNanos>,
    ) -> ApiResult<ChangedInode> {
        changed(self.change(|user| command::Rename { user, from, to, no_replace, time }.into()).await?)
    }

    /// Refuses at schema 1. A change without a blob needs no such check, because the leader refuses its command.
    pub(super) async fn require_inodes(&self) -> ApiResult<()> {
        if self.node().handle().schema() < Schema::SECOND
            && self.read(|store, _| query::schema(store)).await? < Some(Schema::SECOND)
        {
            return Err(ApiError::invalid(
                "patches and mounts are not available until all directory nodes are upgraded",
            ));
        }
        Ok(())
    }
}
