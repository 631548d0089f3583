//! Queries for backup and restore.

use crate::path::MAX_COMPONENTS;
use crate::rows::{ContentState, NO_PARENT, REAP_PARENT, RestoreProgress, Server, TRASH_PARENT};
use crate::{BlobId, ContentId, Fault, FileId, ReadStore, Schema, rules, tables};

/// The state of the cluster's running or finished restore.
///
/// # Errors
/// When the storage fails.
pub fn restore(store: &dyn ReadStore) -> Result<Option<RestoreProgress>, Fault> {
    tables::restore(store)
}

/// # Errors
/// When the storage fails.
pub fn is_restoring(store: &dyn ReadStore) -> Result<bool, Fault> {
    Ok(tables::restore(store)?.is_some_and(|restore| !restore.done))
}

/// Whether the cluster has never had an account.
///
/// # Errors
/// When the storage fails.
pub fn is_unused(store: &dyn ReadStore) -> Result<bool, Fault> {
    rules::is_unused(store)
}

/// The ids in `contents` that have no sealed content.
///
/// # Errors
/// When the storage fails.
pub fn missing_contents(store: &dyn ReadStore, contents: &[ContentId]) -> Result<Vec<ContentId>, Fault> {
    let mut missing = Vec::new();
    for id in contents {
        let exists = tables::content(store, *id)?.is_some_and(|content| content.state == ContentState::Sealed);
        if !exists {
            missing.push(*id);
        }
    }
    Ok(missing)
}

/// A file's path as `OWNER:/PATH`, for display only. Parts that cannot be resolved, for example because an invariant is
/// broken, appear as `?`.
///
/// # Errors
/// When the storage fails.
pub fn full_path(store: &dyn ReadStore, file: FileId) -> Result<String, Fault> {
    let Some(entry) = tables::entry(store, file)? else { return Ok("?".to_owned()) };
    let owner = match tables::user(store, entry.owner)? {
        Some(user) => user.username,
        None => "?".to_owned(),
    };
    let (mut names, mut parent) = (vec![entry.name], entry.parent);
    while parent != NO_PARENT {
        if parent == REAP_PARENT || parent == TRASH_PARENT {
            // A deleted entry has a numeric internal name and no path.
            names.pop();
            names.push("(deleted)".to_owned());
            break;
        }
        let ancestor = if names.len() <= MAX_COMPONENTS { tables::entry(store, parent)? } else { None };
        let Some(ancestor) = ancestor else {
            names.push("?".to_owned());
            break;
        };
        if ancestor.parent != NO_PARENT {
            names.push(ancestor.name);
        }
        parent = ancestor.parent;
    }
    names.reverse();
    Ok(format!("{owner}:/{}", names.join("/")))
}

/// Whether an extent references the blob.
///
/// # Errors
/// When the storage fails.
pub fn is_referenced(store: &dyn ReadStore, blob: BlobId) -> Result<bool, Fault> {
    Ok(super::extent_of_blob(store, &tables::servers(store)?, blob)?.is_some())
}

/// The servers that may store a blob: first those with a referenced copy, then those with a garbage row for it.
///
/// # Errors
/// When the storage fails.
pub fn holders(store: &dyn ReadStore, blob: BlobId) -> Result<Vec<Server>, Fault> {
    let (mut referenced, mut garbage) = (Vec::new(), Vec::new());
    for server in tables::servers(store)? {
        let id = server.server_id;
        if tables::placement(store, id, blob)?.is_some() {
            referenced.push(server);
        } else if !tables::garbage_of(store, id, blob, 1)?.is_empty() {
            garbage.push(server);
        }
    }
    referenced.append(&mut garbage);
    Ok(referenced)
}

/// The cluster's schema; `None` before bootstrap.
///
/// # Errors
/// When the storage fails.
pub fn schema(store: &dyn ReadStore) -> Result<Option<Schema>, Fault> {
    tables::schema(store)
}
