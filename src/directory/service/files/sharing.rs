//! Shares, which give other users access to a file or a directory tree.

use super::listing::PageParams;
use super::names::check_name_length;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, PendingShareStat, ShareStat, StatPage};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{FileId, Outcome, Permission, command};

/// The result of sharing an entry.
#[derive(Clone, Debug)]
pub struct CreatedShare {
    pub file_id: FileId,
    /// The name of the receiving user or group.
    pub username: String,
    pub group: bool,
    pub permission: Permission,
}

impl Caller {
    /// The shares that give access to an entry, direct ones first.
    ///
    /// # Errors
    /// When the caller does not own the entry.
    pub async fn shares(&self, file: FileRef) -> ApiResult<Vec<ShareStat>> {
        Ok(self.read_many(move |store, principal| query::shares(store, principal.user, &file)).await??)
    }

    /// A page of the entries that the caller has shared, by id, from `from` on.
    ///
    /// # Errors
    /// For an access key.
    pub async fn given_shares(&self, from: FileId) -> ApiResult<query::OutgoingSharePage> {
        Ok(self.read_many(move |store, principal| query::outgoing_shares(store, principal.user, from)).await??)
    }

    /// The entries that others have shared with the caller.
    ///
    /// # Errors
    /// When the cursor is invalid.
    pub async fn shared(&self, PageParams { cursor, limit }: PageParams) -> ApiResult<StatPage> {
        Ok(self
            .read_many(move |store, principal| query::shared(store, principal.user, cursor.as_deref(), limit))
            .await??)
    }

    /// Gives a user or group read or write access to a file or a directory tree.
    ///
    /// # Errors
    /// When the caller does not own the entry, or there is no such user or group.
    pub async fn share(&self, file: FileRef, grantee: String, permission: Permission) -> ApiResult<CreatedShare> {
        check_name_length(&grantee)?;
        match self.change(|user| command::Share { user, file, with: grantee, permission }.into()).await? {
            Outcome::Granted { file_id, username, permission, group } => {
                Ok(CreatedShare { file_id, username, group, permission })
            }
            other => Err(ApiError::unexpected(&other)),
        }
    }

    /// Revokes a share.
    ///
    /// # Errors
    /// When the caller does not own the entry, or there is no such share.
    pub async fn unshare(&self, file: FileRef, grantee: String) -> ApiResult<()> {
        check_name_length(&grantee)?;
        self.change(|user| command::Unshare { user, file, with: grantee }.into()).await.map(drop)
    }

    /// The shares that the caller has neither accepted nor declined yet.
    ///
    /// # Errors
    /// When the caller uses an access key.
    pub async fn waiting_shares(&self) -> ApiResult<Vec<PendingShareStat>> {
        Ok(self.read_many(|store, principal| query::pending_shares(store, principal.user)).await??)
    }

    /// # Errors
    /// When the caller uses an access key, or no share of that entry is pending.
    pub async fn respond_to_share(&self, file_id: FileId, accept: bool) -> ApiResult<()> {
        self.change(|user| command::AnswerShare { user, file_id, accept }.into()).await.map(drop)
    }

    /// Gives up a share that the caller has received, or that a `group` which the caller manages has received. The
    /// owner uses [`Self::unshare`] instead.
    ///
    /// # Errors
    /// When nothing was shared with the receiver there.
    pub async fn leave_share(&self, file: FileRef, group: Option<String>) -> ApiResult<()> {
        group.as_deref().map_or(Ok(()), check_name_length)?;
        self.change(|user| command::LeaveShare { user, file, group }.into()).await.map(drop)
    }
}
