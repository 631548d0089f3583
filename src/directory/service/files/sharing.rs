//! Grants: what one user lets another do with a file or a whole directory.

use super::look::Paging;
use super::names::known_length;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, Page, ShareStat, WaitingShare};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{FileId, Outcome, Permission, command};

/// What was granted to whom.
#[derive(Clone, Debug)]
pub struct Granted {
    pub file_id: FileId,
    /// The group's name, where it was shared with one.
    pub username: String,
    pub group: bool,
    pub permission: Permission,
}

impl Caller {
    /// Who has access to a file or a directory, by what is shared of itself first.
    ///
    /// # Errors
    /// When it is not the caller's.
    pub async fn shares(&self, file: FileRef) -> ApiResult<Vec<ShareStat>> {
        Ok(self.read_many(move |store, who| query::shares(store, who.user, &file)).await??)
    }

    /// A page of the entries that the caller has shared, by id, from `from` on.
    ///
    /// # Errors
    /// For an access key.
    pub async fn given_shares(&self, from: FileId) -> ApiResult<query::GivenPage> {
        Ok(self.read_many(move |store, who| query::given_shares(store, who.user, from)).await??)
    }

    /// What others have shared with the caller.
    ///
    /// # Errors
    /// When the cursor is none.
    pub async fn shared(&self, Paging { cursor, limit }: Paging) -> ApiResult<Page> {
        Ok(self.read_many(move |store, who| query::shared(store, who.user, cursor.as_deref(), limit)).await??)
    }

    /// Lets the user, or the members of the group, `with` read, or also change, a file or all that is below a directory.
    ///
    /// # Errors
    /// When it is not the caller's, or there is no such user or group.
    pub async fn share(&self, file: FileRef, with: String, permission: Permission) -> ApiResult<Granted> {
        known_length(&with)?;
        match self.change(|user| command::Share { user, file, with, permission }.into()).await? {
            Outcome::Granted { file_id, username, permission, group } => {
                Ok(Granted { file_id, username, group, permission })
            }
            other => Err(ApiError::unexpected(&other)),
        }
    }

    /// Takes that back.
    ///
    /// # Errors
    /// When it is not the caller's, or was not granted.
    pub async fn unshare(&self, file: FileRef, with: String) -> ApiResult<()> {
        known_length(&with)?;
        self.change(|user| command::Unshare { user, file, with }.into()).await.map(drop)
    }

    /// What strangers have shared with the caller, who has not answered yet.
    ///
    /// # Errors
    /// When a program asks.
    pub async fn waiting_shares(&self) -> ApiResult<Vec<WaitingShare>> {
        Ok(self.read_many(|store, who| query::waiting(store, who.user)).await??)
    }

    /// # Errors
    /// When a program asks, or nothing of that id waits.
    pub async fn answer_share(&self, file_id: FileId, accept: bool) -> ApiResult<()> {
        self.change(|user| command::AnswerShare { user, file_id, accept }.into()).await.map(drop)
    }

    /// The receiver's side of [`Self::unshare`]: the caller's own, or that of a group which the caller manages.
    ///
    /// # Errors
    /// When nothing was shared with the receiver there.
    pub async fn leave_share(&self, file: FileRef, group: Option<String>) -> ApiResult<()> {
        group.as_deref().map_or(Ok(()), known_length)?;
        self.change(|user| command::LeaveShare { user, file, group }.into()).await.map(drop)
    }
}
