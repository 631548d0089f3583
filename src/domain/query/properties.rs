//! Queries for the user-defined properties of entries.

use super::QueryResult;
use crate::rows::Property;
use crate::rule_error::{RuleError, split_rejection};
use crate::rules;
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
pub fn properties(store: &dyn ReadStore, user: UserId, file: &FileRef) -> QueryResult<PropertyList> {
    split_rejection(list(store, user, file))
}

fn list(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<PropertyList, RuleError> {
    let entry = rules::resolve(store, user, file)?.entry;
    let file_id = entry.file_id;
    let properties = if entry.properties.is_some() { tables::properties(store, file_id)? } else { Vec::new() };
    Ok(PropertyList { file_id, properties })
}
