//! Folder objects: the empty object `name/`, which stands for a directory.

use s3s::dto::{ETag, ETagCondition};
use s3s::{S3Result, s3_error};

use super::buckets::object_error;
use super::error::{S3ResourceKind, to_s3};
use super::etag::{self, of_md5};
use super::names::{self, ObjectPath};
use super::session::S3Session;
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::rows::FolderMetadata;
use ringmaster_domain::{BlobId, ContentId, Md5, Version};
use ringmaster_protocol::problem::Code;

/// The MD5 of zero bytes.
const EMPTY_MD5: Md5 = Md5(0xd41d_8cd9_8f00_b204_e980_0998_ecf8_427e);
/// The content type of a folder object that was stored without one, or created by another API.
const DIRECTORY_CONTENT_TYPE: &str = "application/x-directory";

/// The content id of every folder object.
pub(super) const NO_CONTENT: ContentId = ContentId(0);

/// The ETag of every folder object.
pub(super) fn tag() -> ETag {
    ETag::Strong(of_md5(EMPTY_MD5))
}

/// Finds a folder object and describes it as an empty file, so that headers and conditions are handled as for any
/// object.
pub(super) async fn stat(session: &S3Session, bucket: &str, object: &ObjectPath) -> S3Result<Stat> {
    match session.caller.folder(session.at(&object.path)).await {
        Ok((stat, metadata)) => Ok(as_empty_file(stat, metadata)),
        Err(error) => Err(object_error(session, bucket, error).await),
    }
}

/// Whether the folder object is known to have a legal hold or an unexpired retention.
pub(super) async fn has_object_lock(session: &S3Session, object: &ObjectPath) -> bool {
    let now = session.caller.node().clock.agreed_ms();
    let found = session.caller.folder(session.at(&object.path)).await.ok();
    found.and_then(|(_, metadata)| metadata.attributes).is_some_and(|attributes| {
        attributes.legal_hold == Some(true) || attributes.retain_until.is_some_and(|retain| retain.date.0 > now)
    })
}

fn as_empty_file(stat: Stat, FolderMetadata { content_type, attributes }: FolderMetadata) -> Stat {
    let content = ContentStat {
        version: Version(0),
        size: 0,
        sha256: None,
        content_type: if content_type.is_empty() { DIRECTORY_CONTENT_TYPE.to_owned() } else { content_type },
        content_id: NO_CONTENT,
        extents: 0,
        blob_id: BlobId(0),
        replicas: Vec::new(),
        attributes: VersionAttributes { md5: Some(EMPTY_MD5), ..*attributes.unwrap_or_default() }.kept(),
    };
    Stat { content: Some(content), ..stat }
}

/// Stores a folder object under `If-Match` and `If-None-Match`. Its ETag is constant, so both only ask whether it
/// exists.
pub(super) async fn put(
    session: &S3Session,
    bucket: &str,
    object: &ObjectPath,
    metadata: FolderMetadata,
    (if_match, if_none_match): (Option<ETagCondition>, Option<ETagCondition>),
) -> S3Result<Stat> {
    let failed = || s3_error!(PreconditionFailed, "the folder object does not meet the conditions of the request");
    let must_be_absent = if_none_match.is_some_and(|condition| etag::matches_tag(&condition, &tag()));
    let exists = match if_match {
        Some(condition) if must_be_absent || !etag::matches_tag(&condition, &tag()) => {
            return stat(session, bucket, object).await.and_then(|_| Err(failed()));
        }
        Some(_) => Some(true),
        None => must_be_absent.then_some(false),
    };
    match session.caller.put_folder(session.at(&object.path), metadata.clone(), exists).await {
        Ok(stat) => Ok(as_empty_file(stat, metadata)),
        Err(error) if error.code != Code::VersionConflict => Err(to_s3(error, S3ResourceKind::Object)),
        Err(_) if must_be_absent => Err(failed()),
        Err(_) => Err(names::no_key()),
    }
}
