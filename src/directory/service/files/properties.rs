//! User-defined properties of entries.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::command;
use ringmaster_domain::query::{self, PropertyList};
use ringmaster_domain::rows::Property;
use ringmaster_domain::terms::{FileRef, LockProof, Precondition};

impl Caller {
    /// All properties of an entry.
    ///
    /// # Errors
    /// When the entry does not exist or is not visible.
    pub async fn properties(&self, file: FileRef) -> ApiResult<PropertyList> {
        Ok(self.read(move |store, principal| query::properties(store, principal.user, &file)).await??)
    }

    /// The properties of several entries, in one read. Entries that are missing or not visible are left out.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub async fn properties_of_all(&self, files: Vec<FileRef>) -> ApiResult<Vec<PropertyList>> {
        let read = self.read_many(move |store, principal| {
            let lists = files.iter().map(|file| query::properties(store, principal.user, file));
            lists.filter_map(|list| list.map(Result::ok).transpose()).collect::<Result<Vec<_>, _>>()
        });
        read.await
    }

    /// Sets and removes properties atomically. Removing a missing property succeeds.
    ///
    /// # Errors
    /// When a size limit is exceeded, the precondition fails, the entry is locked, or the caller may not change it.
    pub async fn set_properties(
        &self,
        file: FileRef,
        (set, remove): (Vec<Property>, Vec<String>),
        precondition: Option<Precondition>,
        lock: Option<LockProof>,
    ) -> ApiResult<()> {
        let user = self.user().await?;
        let command = command::SetProperties { user, file, set, remove, precondition, lock };
        // Check the limits before an oversized command enters the log.
        command.check()?;
        self.change_as_user(user, command.into()).await.map(drop)
    }
}
