//! Lists, restores and empties the trash.

use super::listing::PageParams;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, TrashPage};
use ringmaster_domain::response::Stat;
use ringmaster_domain::{FileId, FilePath, Outcome, command};

#[derive(Clone, Copy, Debug)]
pub struct EmptyTrashProgress {
    /// The trash entries removed; a directory counts once.
    pub removed: u64,
    /// Whether entries remain, so that the call must be repeated.
    pub more: bool,
}

impl Caller {
    /// The caller's restorable entries, the oldest first.
    ///
    /// # Errors
    /// When the cursor is invalid.
    pub async fn trash(&self, PageParams { cursor, limit }: PageParams) -> ApiResult<TrashPage> {
        let trash =
            self.read_many(move |store, principal| query::trash(store, principal.user, cursor.as_deref(), limit));
        Ok(trash.await??)
    }

    /// Restores an entry to its original path, or to `to`.
    ///
    /// # Errors
    /// When the entry is not in the trash, or the destination exists.
    pub async fn restore_trashed(&self, file_id: FileId, to: Option<FilePath>) -> ApiResult<Stat> {
        self.change_entry(|user| command::RestoreTrashed { user, file_id, to }.into()).await
    }

    /// Permanently deletes one entry of the trash, or all of them.
    ///
    /// # Errors
    /// When the entry is not in the trash.
    pub async fn empty_trash(&self, file_id: Option<FileId>) -> ApiResult<EmptyTrashProgress> {
        match self.change(|user| command::EmptyTrash { user, file_id }.into()).await? {
            Outcome::Progress { rows, more } => Ok(EmptyTrashProgress { removed: u64::from(rows), more }),
            other => Err(ApiError::unexpected(&other)),
        }
    }
}
