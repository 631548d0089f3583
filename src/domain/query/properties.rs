//! Queries for the user-defined properties of entries.

use super::Asked;
use crate::rows::Property;
use crate::rules;
use crate::stop::{Stop, settle};
use crate::terms::FileRef;
use crate::{FileId, ReadStore, UserId, tables};

/// The properties of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertyList {
    pub file_id: FileId,
    /// In the order of their names.
    pub properties: Vec<Property>,
}

/// The properties of a file or directory that the user may read.
///
/// # Errors
/// When the storage fails.
pub fn properties(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Asked<PropertyList> {
    settle(list(store, user, file))
}

fn list(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<PropertyList, Stop> {
    let entry = rules::reach(store, user, file)?.entry;
    let file_id = entry.file_id;
    let properties = if entry.properties.is_some() { tables::properties(store, file_id)? } else { Vec::new() };
    Ok(PropertyList { file_id, properties })
}
