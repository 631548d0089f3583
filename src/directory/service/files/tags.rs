//! The tags of files.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::attributes::NamedText;
use ringmaster_domain::command;
use ringmaster_domain::terms::FileRef;

impl Caller {
    /// Replaces all tags of a file, without creating a new version.
    ///
    /// # Errors
    /// When the file is missing, a directory or locked, or the caller may not write to it.
    pub async fn set_tags(&self, file: FileRef, tags: Vec<NamedText>) -> ApiResult<()> {
        let set = |user| command::SetTags { user, file, tags, precondition: None, lock: None };
        self.change(|user| set(user).into()).await.map(drop)
    }
}
