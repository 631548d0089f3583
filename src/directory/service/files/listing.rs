//! Reads the metadata of entries, and lists them.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, ExtentPage, ObjectListQuery, ObjectPage, StatPage, UsageStat};
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{FileRef, PathRef};

/// Selects one page of a listing.
#[derive(Clone, Debug)]
pub struct PageParams {
    /// The cursor returned with the previous page.
    pub cursor: Option<String>,
    /// The maximum number of rows. A shorter page need not be the last, because the reads per page are bounded.
    pub limit: usize,
}

impl Caller {
    /// One entry.
    ///
    /// # Errors
    /// When the entry does not exist or is not visible.
    pub async fn stat(&self, file: FileRef) -> ApiResult<Stat> {
        Ok(self.read(move |store, principal| query::stat(store, principal.user, &file)).await??)
    }

    /// A directory's children, in the order of their names' bytes.
    ///
    /// # Errors
    /// As for [`Self::stat`], and for a file.
    pub async fn list(&self, directory: FileRef, PageParams { cursor, limit }: PageParams) -> ApiResult<StatPage> {
        let list = self.read_many(move |store, principal| {
            query::list(store, principal.user, &directory, cursor.as_deref(), limit)
        });
        Ok(list.await??)
    }

    /// The files below a directory, in the order of their S3 keys.
    ///
    /// # Errors
    /// As for [`Self::list`].
    pub async fn objects(&self, directory: PathRef, filter: ObjectListQuery) -> ApiResult<ObjectPage> {
        Ok(self.read_many(move |store, principal| query::objects(store, principal.user, &directory, &filter)).await??)
    }

    /// All own and shared entries whose paths start with `prefix`.
    ///
    /// # Errors
    /// When the cursor is invalid.
    pub async fn all(&self, prefix: Option<String>, PageParams { cursor, limit }: PageParams) -> ApiResult<StatPage> {
        let all = self.read_many(move |store, principal| {
            query::all(store, principal.user, prefix.as_deref(), cursor.as_deref(), limit)
        });
        Ok(all.await??)
    }

    /// A file's extents and the locations of their copies.
    ///
    /// # Errors
    /// As for [`Self::stat`], and for a directory.
    pub async fn extents(&self, file: FileRef, PageParams { cursor, limit }: PageParams) -> ApiResult<ExtentPage> {
        let extents = self.read_many(move |store, principal| {
            query::file_extents(store, principal.user, &file, cursor.as_deref(), limit)
        });
        Ok(extents.await??)
    }

    /// The caller's storage usage and quota.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub async fn usage(&self) -> ApiResult<UsageStat> {
        self.read(|store, principal| query::usage(store, principal.user)).await
    }
}
