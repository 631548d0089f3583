//! An example of a feature that needs the next schema (`domain::command::Label`).

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{command, query};

impl Caller {
    /// # Errors
    /// When the entry does not exist or is not visible.
    pub async fn label(&self, file: FileRef) -> ApiResult<Option<String>> {
        Ok(self.read(move |store, principal| query::label(store, principal.user, &file)).await??)
    }

    /// # Errors
    /// When the caller may not change it.
    pub async fn set_label(&self, file: FileRef, text: String) -> ApiResult<()> {
        self.change(|user| command::Label { user, file, text }.into()).await.map(drop)
    }

    /// Creates a directory with a label, as an example of a field added to an existing command.
    ///
    /// # Errors
    /// As for [`Self::mkdir`].
    pub async fn mkdir_with_label(&self, at: PathRef, label: String) -> ApiResult<()> {
        self.change(|user| command::Mkdir { user, at, label: Some(label), keeps_nothing: false }.into()).await.map(drop)
    }
}
