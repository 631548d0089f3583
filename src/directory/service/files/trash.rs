//! What was deleted, and having it back.

use super::look::Paging;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, TrashPage};
use ringmaster_domain::response::Stat;
use ringmaster_domain::{FileId, FilePath, Outcome, command};

/// What became of the trash.
#[derive(Clone, Copy, Debug)]
pub struct Emptied {
    /// Entries that were there, each with all below it.
    pub removed: u64,
    /// More are left: empty it again.
    pub more: bool,
}

impl Caller {
    /// What the caller can have back, the oldest first.
    ///
    /// # Errors
    /// When the cursor is none.
    pub async fn trash(&self, Paging { cursor, limit }: Paging) -> ApiResult<TrashPage> {
        let trash = self.read_many(move |store, who| query::trash(store, who.user, cursor.as_deref(), limit));
        Ok(trash.await??)
    }

    /// Puts it back where it was, or to another path.
    ///
    /// # Errors
    /// When it is there no more, or something is where it is to go.
    pub async fn restore_trashed(&self, file_id: FileId, to: Option<FilePath>) -> ApiResult<Stat> {
        self.change_entry(|user| command::RestoreTrashed { user, file_id, to }.into()).await
    }

    /// Deletes for good what is in the trash, or one entry of it.
    ///
    /// # Errors
    /// When that entry is not there.
    pub async fn empty_trash(&self, file_id: Option<FileId>) -> ApiResult<Emptied> {
        match self.change(|user| command::EmptyTrash { user, file_id }.into()).await? {
            Outcome::Progress { rows, more } => Ok(Emptied { removed: u64::from(rows), more }),
            other => Err(ApiError::unexpected(&other)),
        }
    }
}
