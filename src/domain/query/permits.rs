//! Authorisation of S3 requests outside a commit. `own` is the scope of the requester's access key, or the anonymous
//! scope.

use super::QueryResult;
use crate::rule_error::split_rejection;
use crate::{AccessScope, Fault, Permit, ReadStore, WallTime, rules, tables};

/// Authorises a request for the first time. Returns its permit, in which `is_delegated` says whether the request must
/// run as the bucket's owner because the requester's own rights do not cover it.
///
/// # Errors
/// When the storage fails.
pub fn authorize(store: &dyn ReadStore, own: AccessScope, mut permit: Permit, now: WallTime) -> QueryResult<Permit> {
    split_rejection(rules::needs_delegation(store, own, &permit, now).and_then(|is_delegated| {
        permit.is_delegated = is_delegated;
        rules::confine(store, own, &permit).map(|_| permit)
    }))
}

/// Authorises a request again, and returns the scope in which it reads.
///
/// # Errors
/// When the storage fails.
pub fn permitted_scope(
    store: &dyn ReadStore,
    own: AccessScope,
    permit: &Permit,
    now: WallTime,
) -> QueryResult<AccessScope> {
    split_rejection(rules::permitted_scope(store, own, permit, now))
}

/// Whether a bucket name is published, or reserved for a bucket that has been deleted.
///
/// # Errors
/// When the storage fails.
pub fn is_bucket_name_taken(store: &dyn ReadStore, name: &str) -> Result<bool, Fault> {
    Ok(tables::published(store, name)?.is_some())
}
