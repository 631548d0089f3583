//! Resolves the destination of an uploaded file.

use super::upload_link::free_path;
use super::vacant_path::{PathLookup, check_destination, lookup_path};
use crate::rule_error::RuleError;
use crate::terms::{LockProof, PathRef, ReplaceConditions};
use crate::{ReadStore, UserId};

/// The destination of a file: a free path, or the existing file if `replace` allows that. An upload link always gets a
/// free name.
pub(crate) fn resolve_destination(
    store: &dyn ReadStore,
    user: UserId,
    at: &PathRef,
    replace: Option<&ReplaceConditions>,
    lock_tokens: &[LockProof],
) -> Result<PathLookup, RuleError> {
    let found = match store.scope().filter(|scope| scope.upload_only) {
        Some(scope) => PathLookup::Vacant(free_path(store, scope, at)?),
        None => lookup_path(store, user, at)?,
    };
    check_destination(store, user, found, replace, lock_tokens)
}
