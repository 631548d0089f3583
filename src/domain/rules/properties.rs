//! Validates user-defined properties.

use std::collections::BTreeSet;

use crate::RejectionKind;
use crate::rows::{Property, PropertyTotals};
use crate::rule_error::{RuleError, reject, require};
use crate::tables::MAX_PROPERTIES;

/// Maximum total size of one entry's property names and values.
const MAX_BYTES: usize = 64 * 1024;
/// Maximum size of a name, including its namespace.
const MAX_NAME_BYTES: usize = 512;

pub(crate) fn check_property_name(name: &str) -> Result<(), RuleError> {
    let plain = (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.chars().any(char::is_control);
    require(
        plain,
        RejectionKind::InvalidRequest,
        "a property name is empty, too long, or has control characters: use 1 to 512 bytes",
    )
}

/// Validates a change without reading the existing properties.
pub(crate) fn check_properties(set: &[Property], remove: &[String]) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    let has_changes = !set.is_empty() || !remove.is_empty();
    require(has_changes, invalid, "the request changes no property: specify a property to set or remove")?;
    let within_limit = set.len() <= MAX_PROPERTIES && remove.len() <= MAX_PROPERTIES;
    require(within_limit, invalid, "too many properties in one request: set or remove at most 64")?;
    let (mut names, mut sum) = (BTreeSet::new(), PropertyTotals::default());
    for property in set {
        sum.add(&property.name, &property.value);
    }
    for name in set.iter().map(|property| &property.name).chain(remove) {
        check_property_name(name)?;
        if !names.insert(name) {
            return Err(reject(invalid, "a property is listed twice: set or remove each property once"));
        }
    }
    check_property_sum(&sum)
}

/// Checks the number and total size of an entry's properties.
pub(crate) fn check_property_sum(sum: &PropertyTotals) -> Result<(), RuleError> {
    require(
        sum.names as usize <= MAX_PROPERTIES && sum.bytes as usize <= MAX_BYTES,
        RejectionKind::InvalidRequest,
        "a file or directory can have at most 64 properties, of 64 KiB in total including their names: remove some, or \
         store large values as files",
    )
}
