//! What users say of an entry, by names of their own.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::command;
use ringmaster_domain::query::{self, PropertyList};
use ringmaster_domain::rows::Property;
use ringmaster_domain::terms::{FileRef, LockProof, Precondition};

impl Caller {
    /// All that is said of an entry.
    ///
    /// # Errors
    /// When it is not there, or not to be seen.
    pub async fn properties(&self, file: FileRef) -> ApiResult<PropertyList> {
        Ok(self.read(move |store, who| query::properties(store, who.user, &file)).await??)
    }

    /// Those of several entries, in one read. What is not there any more, or has none, is left out.
    ///
    /// # Errors
    /// When the proof does not hold.
    pub async fn properties_of_all(&self, files: Vec<FileRef>) -> ApiResult<Vec<PropertyList>> {
        let read = self.read_many(move |store, who| {
            let lists = files.iter().map(|file| query::properties(store, who.user, file));
            lists.filter_map(|list| list.map(Result::ok).transpose()).collect::<Result<Vec<_>, _>>()
        });
        read.await
    }

    /// Sets and removes properties, all of them or none. What is to be removed need not be there.
    ///
    /// # Errors
    /// When they are too many or too large, the entry is not as the precondition has it, is locked, or the caller may not
    /// change it.
    pub async fn set_properties(
        &self,
        file: FileRef,
        (set, remove): (Vec<Property>, Vec<String>),
        precondition: Option<Precondition>,
        lock: Option<LockProof>,
    ) -> ApiResult<()> {
        let user = self.user().await?;
        let command = command::SetProperties { user, file, set, remove, precondition, lock };
        // Before a megabyte of it is in the log.
        command.check()?;
        self.change_of(user, command.into()).await.map(drop)
    }
}
