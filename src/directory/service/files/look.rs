//! Looking at entries.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, ExtentPage, ObjectPage, Page, UsageStat, Wanted};
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{FileRef, PathRef};

/// Which page of a list is asked for.
#[derive(Clone, Debug)]
pub struct Paging {
    /// Where it begins, as the page before has told.
    pub cursor: Option<String>,
    /// How many rows it has at most. It may have fewer and still have a next one: what one page reads is bounded.
    pub limit: usize,
}

impl Caller {
    /// One entry.
    ///
    /// # Errors
    /// When it is not there, or not to be seen.
    pub async fn stat(&self, file: FileRef) -> ApiResult<Stat> {
        Ok(self.read(move |store, who| query::stat(store, who.user, &file)).await??)
    }

    /// A directory's children, in the order of their names' bytes.
    ///
    /// # Errors
    /// As for [`Self::stat`], and for a file.
    pub async fn list(&self, directory: FileRef, Paging { cursor, limit }: Paging) -> ApiResult<Page> {
        let list = self.read_many(move |store, who| query::list(store, who.user, &directory, cursor.as_deref(), limit));
        Ok(list.await??)
    }

    /// The files below a directory by their keys, in the order of these.
    ///
    /// # Errors
    /// As for [`Self::list`].
    pub async fn objects(&self, directory: PathRef, wanted: Wanted) -> ApiResult<ObjectPage> {
        Ok(self.read_many(move |store, who| query::objects(store, who.user, &directory, &wanted)).await??)
    }

    /// Everything that the caller can reach, own and shared, whose path begins so.
    ///
    /// # Errors
    /// When the cursor is none.
    pub async fn all(&self, prefix: Option<String>, Paging { cursor, limit }: Paging) -> ApiResult<Page> {
        let all =
            self.read_many(move |store, who| query::all(store, who.user, prefix.as_deref(), cursor.as_deref(), limit));
        Ok(all.await??)
    }

    /// Where the bytes of a file are, extent by extent.
    ///
    /// # Errors
    /// As for [`Self::stat`], and for a directory.
    pub async fn extents(&self, file: FileRef, Paging { cursor, limit }: Paging) -> ApiResult<ExtentPage> {
        let extents =
            self.read_many(move |store, who| query::file_extents(store, who.user, &file, cursor.as_deref(), limit));
        Ok(extents.await??)
    }

    /// How much the caller has, and may have.
    ///
    /// # Errors
    /// When the proof does not hold.
    pub async fn usage(&self) -> ApiResult<UsageStat> {
        self.read(|store, who| query::usage(store, who.user)).await
    }
}
