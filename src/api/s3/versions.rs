//! Finds or changes the version that a request names, and explains why there is none.

use http::{HeaderMap, HeaderName, HeaderValue, header};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use super::buckets::object_error;
use super::error::{S3ResourceKind, to_s3};
use super::folders;
use super::names::{self, ObjectPath};
use super::session::S3Session;
use super::version_ids::{parse, text};
use crate::headers::dates::http_date;
use ringmaster_directory::error::ApiError;
use ringmaster_domain::query::ObjectVersion;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::{Etag, VersionChange};
use ringmaster_protocol::problem::Code;

const DELETE_MARKER: HeaderName = HeaderName::from_static("x-amz-delete-marker");
const VERSION_ID: HeaderName = HeaderName::from_static("x-amz-version-id");

/// The `x-amz-version-id` of a write, which Amazon leaves out for the null version.
pub(super) fn id_of_write(stat: &Stat) -> Option<String> {
    let content = stat.content.as_ref()?;
    let id = VersionId::Of(Etag { file_id: stat.file_id, version: content.version });
    content.attributes.as_ref()?.versioned.then(|| text(id))
}

/// The `x-amz-version-id` of a read that asked for `id` and found `stat`.
pub(super) fn id_of_read(session: &S3Session, id: Option<VersionId>, stat: &Stat) -> Option<String> {
    id.map(text).or_else(|| id_of_write(stat)).or_else(|| is_versioned(session).then(|| text(VersionId::Null)))
}

fn is_versioned(session: &S3Session) -> bool {
    session.bucket().is_ok_and(|bucket| bucket.settings.versioning.is_some())
}

/// A version of an object that is not a delete marker.
pub(super) struct FoundObjectVersion {
    /// `content` is always set, even for a folder object.
    pub(super) stat: Stat,
    pub(super) version_id: Option<String>,
}

/// Finds the version that a request names, or else the current one.
pub(super) async fn find(
    session: &S3Session,
    bucket: &str,
    key: &str,
    version: Option<&str>,
) -> S3Result<FoundObjectVersion> {
    let (object, id) = (names::existing(bucket, key)?, parse(version)?);
    let stat = stat(session, bucket, &object, id).await?;
    Ok(FoundObjectVersion { version_id: id_of_read(session, id, &stat), stat })
}

/// As [`find`], for a parsed request.
pub(super) async fn stat(
    session: &S3Session,
    bucket: &str,
    object: &ObjectPath,
    id: Option<VersionId>,
) -> S3Result<Stat> {
    if object.is_directory {
        check_folder(id)?;
        return folders::stat(session, bucket, object).await;
    }
    match session.caller.object_version(session.at(&object.path), id).await {
        Ok(found) if found.is_marker => Err(marker_error(&found, id)),
        Ok(found) => Ok(found.stat),
        Err(error) => Err(not_found_error(session, bucket, id, error).await),
    }
}

/// Changes the version that a request names, or else the current one. Returns its id.
pub(super) async fn change(
    session: &S3Session,
    bucket: &str,
    key: &str,
    version: Option<&str>,
    change: VersionChange,
) -> S3Result<Option<String>> {
    let (object, id) = (names::existing(bucket, key)?, parse(version)?);
    if object.is_directory {
        check_folder(id)?;
    }
    match session.caller.set_version(session.at(&object.path), object.is_directory, id, change).await {
        Ok(changed) => Ok(changed.id.map(text)),
        Err(error) => {
            if matches!(error.code, Code::NotFound | Code::InvalidRequest) {
                stat(session, bucket, &object, id).await?;
            }
            Err(to_s3(error, S3ResourceKind::Object))
        }
    }
}

/// The error for a file whose bytes could not be found: it may be a directory or have a delete marker.
pub(super) async fn read_error(
    session: &S3Session,
    bucket: &str,
    object: &ObjectPath,
    id: Option<VersionId>,
    error: ApiError,
) -> S3Error {
    if !matches!(error.code, Code::NotFound | Code::InvalidRequest) {
        return to_s3(error, S3ResourceKind::Object);
    }
    if error.code == Code::NotFound && !is_versioned(session) {
        return not_found_error(session, bucket, id, error).await;
    }
    // If this second lookup finds a version, it was written after the read failed.
    stat(session, bucket, object, id).await.err().unwrap_or_else(names::no_key)
}

/// Folder objects have only the null version.
fn check_folder(id: Option<VersionId>) -> S3Result<()> {
    if matches!(id, Some(VersionId::Of(_))) { Err(no_version()) } else { Ok(()) }
}

fn no_version() -> S3Error {
    s3_error!(NoSuchVersion, "this key has no version with that id: list its versions")
}

async fn not_found_error(session: &S3Session, bucket: &str, id: Option<VersionId>, error: ApiError) -> S3Error {
    let mut error = object_error(session, bucket, error).await;
    if *error.code() == S3ErrorCode::NoSuchKey {
        if id.is_some_and(|id| id != VersionId::Null || is_versioned(session)) {
            return no_version();
        }
        error.set_headers(HeaderMap::from_iter([(DELETE_MARKER, HeaderValue::from_static("false"))]));
    }
    error
}

/// A key whose latest version is a delete marker does not exist. Asked for by its id, a marker can only be deleted.
fn marker_error(found: &ObjectVersion, requested: Option<VersionId>) -> S3Error {
    let mut headers = vec![(DELETE_MARKER, "true".to_owned()), (VERSION_ID, text(found.id))];
    let mut error = names::no_key();
    if requested.is_some() {
        error = s3_error!(MethodNotAllowed, "this version is a delete marker, which can only be deleted");
        headers.push((header::LAST_MODIFIED, http_date(found.stat.modified_at)));
        headers.push((header::ALLOW, "DELETE".to_owned()));
    }
    error.set_headers(headers.into_iter().filter_map(|(name, value)| Some((name, value.parse().ok()?))).collect());
    error
}
