//! S3 folder objects.

use super::QueryResult;
use crate::response::Stat;
use crate::rows::FolderMetadata;
use crate::rule_error::{RuleError, require, split_rejection};
use crate::rules::{self, EntryDescriber};
use crate::terms::FileRef;
use crate::{ReadStore, RejectionKind, UserId};

/// A folder object and its metadata. Files and implicit directories are rejected as `NotFound`.
///
/// # Errors
/// When the storage fails.
pub fn folder(store: &dyn ReadStore, user: UserId, directory: &FileRef) -> QueryResult<(Stat, FolderMetadata)> {
    split_rejection(find(store, user, directory))
}

fn find(store: &dyn ReadStore, user: UserId, directory: &FileRef) -> Result<(Stat, FolderMetadata), RuleError> {
    let (resolved, only_child) = rules::resolve_or_scope_ancestor(store, user, directory)?;
    require(resolved.entry.is_folder_object(), RejectionKind::NotFound, "there is no folder object at this path")?;
    let stat = EntryDescriber::new(store).stat(&resolved.entry, resolved.path, resolved.access)?;
    // An access key sees the directories above its own, but not their metadata.
    let metadata = resolved.entry.folder.filter(|_| only_child.is_none()).unwrap_or_default();
    Ok((stat, *metadata))
}
