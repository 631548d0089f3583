//! Unfinished multipart uploads: finding them by id or by bucket, and what was recorded when they began.

use futures_util::{StreamExt, stream};
use s3s::dto::ChecksumAlgorithm;
use s3s::{S3Error, S3Result, s3_error};

use super::error::{S3ResourceKind, to_s3};
use super::names;
use super::session::S3Session;
use ringmaster_directory::service::files::PageParams;
use ringmaster_domain::attributes::ChecksumKind;
use ringmaster_domain::query::{MAX_PAGE, UploadStat};
use ringmaster_domain::rows::Upload;
use ringmaster_domain::terms::UploadPurpose;
use ringmaster_domain::{ContentId, FilePath, WallTime};
use ringmaster_protocol::problem::Code;

/// The header under which an upload stores the checksum algorithm that its client chose.
pub(super) const ALGORITHM: &str = "x-amz-checksum-algorithm";
const ALGORITHMS: [(&str, ChecksumKind); 5] = [
    (ChecksumAlgorithm::CRC32, ChecksumKind::Crc32),
    (ChecksumAlgorithm::CRC32C, ChecksumKind::Crc32c),
    (ChecksumAlgorithm::CRC64NVME, ChecksumKind::Crc64Nvme),
    (ChecksumAlgorithm::SHA1, ChecksumKind::Sha1),
    (ChecksumAlgorithm::SHA256, ChecksumKind::Sha256),
];
/// Maximum pages to read of one user's uploads. A user has at most 1,000 uploads, which is one page.
const MAX_PAGES: usize = 10;
/// Uploads of a deleted bucket that are aborted concurrently.
const MAX_CONCURRENT_ABORTS: usize = 32;

pub(super) fn no_upload() -> S3Error {
    s3_error!(NoSuchUpload, "this key has no such upload: it was completed, was aborted or has expired")
}

pub(super) fn id(text: &str) -> S3Result<ContentId> {
    ContentId::parse(text).ok_or_else(no_upload)
}

/// Parses the name of a checksum algorithm.
pub(super) fn algorithm(name: &str) -> S3Result<ChecksumKind> {
    let known = ALGORITHMS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
    known.map(|(_, algorithm)| *algorithm).ok_or_else(|| {
        s3_error!(NotImplemented, "unsupported checksum algorithm: use CRC32, CRC32C, CRC64NVME, SHA1 or SHA256")
    })
}

/// A header that was stored when the upload began.
pub(super) fn header<'a>(upload: &'a Upload, name: &str) -> Option<&'a str> {
    let found = upload.attributes.as_ref()?.headers.iter().find(|header| header.name == name)?;
    Some(&found.value)
}

/// The wall-clock time when the upload began. The start is stored only in the cluster's logical time. The expiry is
/// stored in both clocks, which gives the offset between them.
pub(super) fn initiated(upload: &Upload) -> WallTime {
    WallTime(upload.wall_expires_at.0.saturating_sub(upload.expires_at.0.saturating_sub(upload.since.0)))
}

/// The path that a multipart upload writes to, if that is in the tree of the request's bucket.
fn destination<'a>(session: &S3Session, upload: &'a Upload) -> Option<&'a FilePath> {
    let (UploadPurpose::Write { at, .. }, Ok(bucket)) = (&upload.purpose, session.bucket()) else { return None };
    let is_in_tree = match &at.owner {
        Some(owner) => *owner == bucket.owner,
        // Without an explicit owner, the path is in the tree of the user that the request runs as. That is the bucket's
        // owner, unless the requester has access through a share.
        None => session.guest().is_some() || session.requester().is_none_or(|user| user == bucket.owner_id),
    };
    (is_in_tree && upload.parts.is_some()).then_some(&at.path)
}

/// The path of the file that an upload to this key becomes.
pub(super) fn path(bucket: &str, key: &str) -> S3Result<FilePath> {
    let object = names::object(bucket, key).ok().filter(|object| !object.is_directory);
    object.map(|object| object.path).ok_or_else(no_upload)
}

/// An unfinished upload, or `None` if there is none with this id. An upload to another path is `NoSuchUpload`.
pub(super) async fn find(session: &S3Session, id: ContentId, path: &FilePath) -> S3Result<Option<Upload>> {
    match session.caller.upload_in_parts(id).await {
        Ok(found) if destination(session, &found.upload) == Some(path) => Ok(Some(found.upload)),
        Ok(_) => Err(no_upload()),
        Err(error) if error.code == Code::NotFound => Ok(None),
        Err(error) => Err(to_s3(error, S3ResourceKind::Upload)),
    }
}

/// The unfinished upload that a request names by bucket, key and id.
pub(super) async fn require(session: &S3Session, bucket: &str, key: &str, text: &str) -> S3Result<(ContentId, Upload)> {
    let id = id(text)?;
    Ok((id, find(session, id, &path(bucket, key)?).await?.ok_or_else(no_upload)?))
}

/// The caller's unfinished uploads to a bucket, with their keys, in no particular order.
pub(super) async fn in_bucket(session: &S3Session, bucket: &FilePath) -> S3Result<Vec<(String, UploadStat)>> {
    let (mut found, mut cursor) = (Vec::new(), None);
    for _ in 0..MAX_PAGES {
        let page = session.caller.uploads(PageParams { cursor, limit: MAX_PAGE }).await;
        let page = page.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?;
        let keyed = |stat: UploadStat| Some((names::key(bucket, destination(session, &stat.upload)?)?, stat));
        found.extend(page.uploads.into_iter().filter_map(keyed));
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }
    Ok(found)
}

/// Aborts the uploads of a bucket that has been deleted. An upload that is left over cannot be completed without its
/// bucket, and expires.
pub(super) async fn abort_all(session: &S3Session, ids: Vec<ContentId>) {
    let abort = |id| async move {
        if let Err(error) = session.caller.end_upload(id).await
            && error.code != Code::NotFound
        {
            tracing::warn!(code = error.code.as_str(), "an upload to a deleted bucket was not aborted; it will expire");
        }
    };
    stream::iter(ids).for_each_concurrent(MAX_CONCURRENT_ABORTS, abort).await;
}
