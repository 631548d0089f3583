//! Limits what a read-only key may see beyond the current files. A download link is such a key, and anybody may hold
//! it.

use super::resolve::{access_through, locate};
use crate::iam::Action;
use crate::response::AccessLevel;
use crate::rows::Bucket;
use crate::rule_error::{RuleError, require, split_rejection};
use crate::{AccessScope, Fault, FileId, Permission, ReadStore, RejectionKind, ScopedStore, UserId, tables};

/// Whether the key also works as a download link. Every generated key that is read-only and bound to an entry does.
fn is_link(store: &dyn ReadStore, scope: &AccessScope) -> Result<bool, Fault> {
    if scope.permission != Permission::Read || scope.bound_to.is_none() {
        return Ok(false);
    }
    Ok(tables::access_key(store, scope.key)?.is_none_or(|row| row.bound_to.is_some() && row.imported_id.is_none()))
}

/// Refuses a request that comes from a link. It guards reads of bucket settings and of unfinished uploads.
pub(crate) fn check_not_link(store: &dyn ReadStore, scope: Option<&AccessScope>) -> Result<(), RuleError> {
    let detail = "a share link or a bound read-only key cannot see bucket settings or unfinished uploads: use a login or \
         another key";
    scope.map_or(Ok(()), |scope| require(!is_link(store, scope)?, RejectionKind::Forbidden, detail))
}

/// Whether an S3 action reveals data that a link must not see. Clients read the other settings before they download.
pub(super) fn is_closed_to_links(action: Action, bucket: Option<&Bucket>) -> bool {
    match action {
        Action::GetBucketPolicy | Action::ListBucketMultipartUploads | Action::ListMultipartUploadParts => true,
        Action::GetBucketNotification | Action::GetBucketTagging | Action::GetLifecycleConfiguration => true,
        Action::GetBucketAcl => bucket.is_some_and(|bucket| bucket.acl.is_some()),
        _ => false,
    }
}

/// Whether a request may read an entry's old versions although its access key or a `Deny` keeps it from writing. It may
/// if it does not come from a link, and its user owns the entry or has a write share.
pub(crate) fn key_reads_history(store: &dyn ReadStore, user: UserId, entry: FileId) -> Result<bool, Fault> {
    if store.scope().map_or(Ok(false), |scope| is_link(store, scope))? {
        return Ok(false);
    }
    let Ok((entry, _, mut path_ids)) = split_rejection(locate(store, entry))? else { return Ok(false) };
    path_ids.push(entry.file_id);
    Ok(access_through(&ScopedStore::unscoped(store), user, entry.owner, &path_ids)? >= Some(AccessLevel::Write))
}
