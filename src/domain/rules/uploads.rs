//! Decides which uploads a caller may resume.

use crate::rows::Upload;
use crate::rule_error::{RuleError, reject, require};
use crate::{ContentId, ReadStore, RejectionKind, UserId, tables};

/// Whether the caller may resume an upload of `user`. A bound access key may resume only uploads begun under the same
/// binding; the destination itself is checked when the upload finishes.
pub(crate) fn is_upload_in_scope(store: &dyn ReadStore, user: UserId, upload: &Upload) -> bool {
    store
        .scope()
        .is_none_or(|scope| scope.user == user && (scope.bound_to.is_none() || scope.bound_to == upload.within))
}

/// The user's upload, unless it has been completed or aborted.
pub(crate) fn require_upload(store: &dyn ReadStore, user: UserId, id: ContentId) -> Result<Upload, RuleError> {
    let upload = tables::upload(store, user, id)?.filter(|upload| is_upload_in_scope(store, user, upload));
    upload.ok_or_else(|| {
        let detail = "you have no such upload; it may have finished, expired or been cancelled: start a new upload";
        reject(RejectionKind::NotFound, detail)
    })
}

/// As `require_upload`, but refuses a multipart upload.
pub(crate) fn require_sequential_upload(
    store: &dyn ReadStore,
    user: UserId,
    id: ContentId,
) -> Result<Upload, RuleError> {
    let upload = require_upload(store, user, id)?;
    let detail = "this is a multipart upload: upload each part, then complete it with the list of parts";
    require(upload.parts.is_none(), RejectionKind::InvalidRequest, detail)?;
    Ok(upload)
}
