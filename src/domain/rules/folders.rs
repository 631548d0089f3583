//! Which empty directories are worth keeping.

use super::limits::MAX_KEYS;
use crate::rows::Entry;
use crate::{Fault, ReadStore, tables};

/// Whether the directory has a share, a lock, properties, retention settings, or a key or link of its owner. Such a
/// directory outlives its last entry: deleting that entry, possibly much later, must not destroy these settings.
pub(crate) fn has_settings(store: &dyn ReadStore, directory: &Entry) -> Result<bool, Fault> {
    let id = directory.file_id;
    if directory.properties.is_some()
        || !tables::grantees(store, id, 1)?.is_empty()
        || !tables::locks(store, id)?.is_empty()
        || tables::retention(store, id)?.is_some()
    {
        return Ok(true);
    }
    for key in tables::keys_of(store, directory.owner, MAX_KEYS)? {
        if tables::access_key(store, key)?.is_some_and(|key| key.bound_to == Some(id)) {
            return Ok(true);
        }
    }
    Ok(false)
}
