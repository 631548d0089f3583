//! Which upload a user may go on with.

use crate::rows::Upload;
use crate::stop::{Stop, reject, require};
use crate::{ContentId, ReadStore, RejectionKind, UserId, tables};

/// Whether whoever asks may go on with an upload of this user. A program goes on with what was begun in the directory that
/// it is bound to, for what the upload will be named is judged at its end.
pub(crate) fn is_in_reach(store: &dyn ReadStore, user: UserId, upload: &Upload) -> bool {
    store
        .scope()
        .is_none_or(|scope| scope.user == user && (scope.bound_to.is_none() || scope.bound_to == upload.within))
}

/// An upload of this user that has neither come to its end nor been given up.
pub(crate) fn known_upload(store: &dyn ReadStore, user: UserId, id: ContentId) -> Result<Upload, Stop> {
    let upload = tables::upload(store, user, id)?.filter(|upload| is_in_reach(store, user, upload));
    upload.ok_or_else(|| {
        let detail = "you have no such upload; it may have finished, expired or been cancelled: start a new upload";
        reject(RejectionKind::NotFound, detail)
    })
}

/// The same of one whose bytes come in order.
pub(crate) fn known_stream(store: &dyn ReadStore, user: UserId, id: ContentId) -> Result<Upload, Stop> {
    let upload = known_upload(store, user, id)?;
    let detail = "this is a multipart upload: upload each part, then complete it with the list of parts";
    require(upload.parts.is_none(), RejectionKind::InvalidRequest, detail)?;
    Ok(upload)
}
