//! `DeleteObject` and `DeleteObjects`. Deleting a key or a version that does not exist succeeds, except under
//! `If-Match`.

use futures_util::{StreamExt, stream};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result, s3_error};

use super::allowed::{FORCE_DELETE, is_on};
use super::buckets::check_exists;
use super::error::{S3ResourceKind, to_s3};
use super::etag::{self, matches_tag as is_named};
use super::names::{self, ObjectPath};
use super::session::S3Session;
use super::time::seconds;
use super::{folders, origin, version_ids};
use ringmaster_directory::service::files::{ChangedVersion, ObjectDeletion};
use ringmaster_domain::attributes::ImportOrigin;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::Precondition;
use ringmaster_protocol::problem::Code;

/// Maximum concurrent deletions within one request.
const MAX_CONCURRENT_DELETES: usize = 32;
/// Maximum objects in a `DeleteObjects` request.
const MAX_DELETE_OBJECTS: usize = 1000;
/// Maximum attempts to delete an object that keeps changing.
const MAX_ATTEMPTS: u32 = 4;

pub(super) async fn delete(session: &S3Session, request: S3Request<DeleteObjectInput>) -> S3Result<DeleteObjectOutput> {
    let S3Request { input, headers, .. } = request;
    if is_on(&headers, FORCE_DELETE) {
        check_forced(session, &input).await?;
    }
    let origin = origin::from_headers(session, &headers).await?;
    if origin.is_some() && names::object(&input.bucket, &input.key)?.is_directory {
        return Err(s3_error!(InvalidArgument, "a folder object cannot have a delete marker"));
    }
    let version = version_ids::parse(input.version_id.as_deref())?;
    let conditions = DeleteConditions {
        tag: input.if_match,
        changed_at: input.if_match_last_modified_time.as_ref().map(seconds),
        size: input.if_match_size,
    };
    let bypass_governance = input.bypass_governance_retention == Some(true);
    let removal =
        DeleteObjectRequest { bucket: &input.bucket, key: &input.key, version, conditions, bypass_governance, origin };
    let deleted = removal.run(session).await?;
    Ok(DeleteObjectOutput {
        delete_marker: deleted.is_marker.then_some(true),
        version_id: deleted.id.map(version_ids::text),
        request_charged: None,
    })
}

/// Accepts MinIO's forced deletion, which removes all versions of a key and everything below it, only where a plain
/// deletion has the same result.
async fn check_forced(session: &S3Session, input: &DeleteObjectInput) -> S3Result<()> {
    let refusal = || {
        s3_error!(
            NotImplemented,
            "{FORCE_DELETE} is not implemented for prefixes and versioned buckets: delete each version, \
             as mc rm --recursive --versions --force does"
        )
    };
    if session.bucket()?.settings.versioning.is_some() || input.key.ends_with('/') {
        return Err(refusal());
    }
    let Ok(object) = names::existing(&input.bucket, &input.key) else { return Ok(()) };
    match session.caller.stat(session.file_at(&object.path)).await {
        Ok(stat) if stat.content.is_none() => Err(refusal()),
        Err(error) if error.code != Code::NotFound => Err(to_s3(error, S3ResourceKind::Object)),
        _ => Ok(()),
    }
}

/// The conditions that an object must meet to be deleted.
struct DeleteConditions {
    tag: Option<ETagCondition>,
    /// Seconds since the Unix epoch.
    changed_at: Option<i64>,
    size: Option<i64>,
}

impl DeleteConditions {
    fn are_met_by(&self, stat: &Stat) -> bool {
        let changed_at = i64::try_from(stat.modified_at.0 / 1000).ok();
        let size = stat.content.as_ref().map_or(Some(0), |content| i64::try_from(content.size).ok());
        // A delete marker has no content, and does not match even `*`.
        let tag_matches =
            |tag: &ETagCondition| stat.content.as_ref().is_some_and(|content| is_named(tag, &etag::of(content)));
        self.tag.as_ref().is_none_or(tag_matches)
            && (self.changed_at.is_none() || self.changed_at == changed_at)
            && (self.size.is_none() || self.size == size)
    }

    fn is_conditional(&self) -> bool {
        self.tag.is_some() || self.changed_at.is_some() || self.size.is_some()
    }

    fn check(&self, stat: &Stat) -> S3Result<()> {
        if self.are_met_by(stat) {
            return Ok(());
        }
        Err(s3_error!(PreconditionFailed, "the object does not meet the conditions of the request"))
    }
}

/// The deletion of one key, or of one of its versions.
struct DeleteObjectRequest<'a> {
    bucket: &'a str,
    key: &'a str,
    version: Option<VersionId>,
    conditions: DeleteConditions,
    bypass_governance: bool,
    origin: Option<ImportOrigin>,
}

impl DeleteObjectRequest<'_> {
    async fn run(&self, session: &S3Session) -> S3Result<ChangedVersion> {
        let deleted = match names::existing(self.bucket, self.key) {
            Ok(object) if object.is_directory => {
                self.folder(session, &object).await.map(|()| ChangedVersion::default())
            }
            Ok(object) => self.file(session, &object).await,
            Err(error) => Err(error),
        };
        match deleted {
            Err(error) if *error.code() == S3ErrorCode::NoSuchKey => {
                check_exists(session, self.bucket).await?;
                // As at Amazon, conditions on the size and the time hold for a missing key, and `If-Match` does not.
                if self.conditions.tag.is_some() { Err(error) } else { Ok(ChangedVersion::default()) }
            }
            deleted => deleted,
        }
    }

    async fn file(&self, session: &S3Session, object: &ObjectPath) -> S3Result<ChangedVersion> {
        let Self { version, bypass_governance, .. } = *self;
        for _ in 0..MAX_ATTEMPTS {
            let (at, mut precondition) = (session.at(&object.path), None);
            if self.conditions.is_conditional() {
                let found = session.caller.object_version(at.clone(), version).await;
                let found = found.map_err(|error| to_s3(error, S3ResourceKind::Object))?;
                self.conditions.check(&found.stat)?;
                precondition = Some(Precondition { exists: false, one_of: vec![found.etag] });
            }
            let deletion = ObjectDeletion { at, version, precondition, bypass_governance, origin: self.origin.clone() };
            match session.caller.delete_object(deletion).await {
                // Deleting an absent key succeeds, so `NotFound` means that the caller has no access to the key.
                Err(error) if error.code == Code::NotFound => {
                    check_exists(session, self.bucket).await?;
                    return Err(s3_error!(AccessDenied, "the access key or the share does not cover this key"));
                }
                Err(error) if error.code == Code::VersionConflict && self.origin.is_none() => {}
                deleted => return deleted.map_err(|error| to_s3(error, S3ResourceKind::Object)),
            }
        }
        Err(kept_changing())
    }

    /// Deletes a folder object, whose key ends in a slash. It has only the null version, and leaves no delete marker.
    async fn folder(&self, session: &S3Session, object: &ObjectPath) -> S3Result<()> {
        if matches!(self.version, Some(VersionId::Of(_))) {
            return Ok(());
        }
        for _ in 0..MAX_ATTEMPTS {
            let mut modified_at = None;
            if self.conditions.is_conditional() {
                let stat = folders::stat(session, self.bucket, object).await?;
                self.conditions.check(&stat)?;
                modified_at = Some(stat.modified_at);
            }
            match session.caller.delete_folder(session.at(&object.path), modified_at, self.bypass_governance).await {
                Err(error) if error.code == Code::VersionConflict => {}
                // If object lock protects the folder, keep it but report success. Amazon would succeed by adding a
                // delete marker, and clients abandon a recursive deletion at its first error.
                Err(error) if error.code == Code::Forbidden && self.version.is_none() => {
                    let is_locked = folders::has_object_lock(session, object).await;
                    return if is_locked { Ok(()) } else { Err(to_s3(error, S3ResourceKind::Object)) };
                }
                deleted => return deleted.map_err(|error| to_s3(error, S3ResourceKind::Object)),
            }
        }
        Err(kept_changing())
    }
}

fn kept_changing() -> S3Error {
    s3_error!(OperationAborted, "the object kept changing during its deletion: send the request again")
}

pub(super) async fn delete_many(session: &S3Session, input: DeleteObjectsInput) -> S3Result<DeleteObjectsOutput> {
    let DeleteObjectsInput { bucket, delete: Delete { objects, quiet }, bypass_governance_retention, .. } = input;
    if objects.is_empty() || objects.len() > MAX_DELETE_OBJECTS {
        return Err(s3_error!(
            MalformedXML,
            "a request must delete 1 to {MAX_DELETE_OBJECTS} objects: split larger deletions into several requests"
        ));
    }
    let (bucket, bypass_governance) = (bucket.as_str(), bypass_governance_retention == Some(true));
    let result = stream::iter(objects).map(|object| async move {
        let ObjectIdentifier { key, version_id, e_tag, last_modified_time, size } = object;
        let conditions = DeleteConditions {
            tag: e_tag.map(|tag| if tag.value() == "*" { ETagCondition::Any } else { ETagCondition::ETag(tag) }),
            changed_at: last_modified_time.as_ref().map(seconds),
            size,
        };
        let result = async {
            let version = version_ids::parse(version_id.as_deref())?;
            let session = session.for_deletion(&key, version).await?;
            DeleteObjectRequest { bucket, key: &key, version, conditions, bypass_governance, origin: None }
                .run(&session)
                .await
        };
        (result.await, Some(key), version_id)
    });
    let result: Vec<_> = result.buffered(MAX_CONCURRENT_DELETES).collect().await;
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    for (outcome, key, version_id) in result {
        match outcome {
            Ok(_) if quiet == Some(true) => {}
            Ok(ChangedVersion { id, is_marker }) => deleted.push(DeletedObject {
                delete_marker: is_marker.then_some(true),
                delete_marker_version_id: id.filter(|_| is_marker).map(version_ids::text),
                key,
                version_id,
            }),
            Err(error) => errors.push(s3s::dto::Error {
                code: Some(error.code().as_str().to_owned()),
                key,
                message: error.message().map(str::to_owned),
                version_id,
            }),
        }
    }

    Ok(DeleteObjectsOutput {
        deleted: (!deleted.is_empty()).then_some(deleted),
        errors: (!errors.is_empty()).then_some(errors),
        request_charged: None,
    })
}
