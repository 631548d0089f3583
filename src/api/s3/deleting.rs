//! `DeleteObject` and `DeleteObjects`. Deleting a key or a version that does not exist succeeds, except under `If-Match`.

use futures_util::{StreamExt, stream};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result, s3_error};

use super::allowed::{FORCE_DELETE, is_on};
use super::buckets::check_exists;
use super::error::{About, of};
use super::etag::{self, names as is_named};
use super::names::{self, Object};
use super::session::S3Session;
use super::time::seconds;
use super::{folders, origin, version_ids};
use ringmaster_directory::service::files::{ChangedVersion, ObjectDeletion};
use ringmaster_domain::attributes::Origin;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::Precondition;
use ringmaster_protocol::problem::Code;

/// Maximum concurrent deletions within one request.
const DELETED_AT_ONCE: usize = 32;
/// Maximum objects in a `DeleteObjects` request.
const MOST_DELETED: usize = 1000;
/// Maximum attempts to delete an object that keeps changing.
const LOOKS: u32 = 4;

pub(super) async fn delete(door: &S3Session, request: S3Request<DeleteObjectInput>) -> S3Result<DeleteObjectOutput> {
    let S3Request { input, headers, .. } = request;
    if is_on(&headers, FORCE_DELETE) {
        check_forced(door, &input).await?;
    }
    let origin = origin::from_headers(door, &headers).await?;
    if origin.is_some() && names::object(&input.bucket, &input.key)?.is_directory {
        return Err(s3_error!(InvalidArgument, "a folder object cannot have a delete marker"));
    }
    let version = version_ids::parse(input.version_id.as_deref())?;
    let expected = Expected {
        tag: input.if_match,
        changed_at: input.if_match_last_modified_time.as_ref().map(seconds),
        size: input.if_match_size,
    };
    let bypass_governance = input.bypass_governance_retention == Some(true);
    let removal = Removal { bucket: &input.bucket, key: &input.key, version, expected, bypass_governance, origin };
    let deleted = removal.run(door).await?;
    Ok(DeleteObjectOutput {
        delete_marker: deleted.is_marker.then_some(true),
        version_id: deleted.id.map(version_ids::text),
        request_charged: None,
    })
}

/// Accepts a forced deletion only where a plain one has the same result.
async fn check_forced(door: &S3Session, input: &DeleteObjectInput) -> S3Result<()> {
    let refusal = || {
        s3_error!(
            NotImplemented,
            "{FORCE_DELETE} is not implemented for prefixes and versioned buckets: delete each version, \
             as mc rm --recursive --versions --force does"
        )
    };
    if door.bucket()?.settings.versioning.is_some() || input.key.ends_with('/') {
        return Err(refusal());
    }
    let Ok(object) = names::existing(&input.bucket, &input.key) else { return Ok(()) };
    match door.caller.stat(door.file_at(&object.path)).await {
        Ok(stat) if stat.content.is_none() => Err(refusal()),
        Err(error) if error.code != Code::NotFound => Err(of(error, About::Object)),
        _ => Ok(()),
    }
}

/// The conditions that an object must meet to be deleted.
struct Expected {
    tag: Option<ETagCondition>,
    /// Seconds since the Unix epoch.
    changed_at: Option<i64>,
    size: Option<i64>,
}

impl Expected {
    fn is(&self, stat: &Stat) -> bool {
        let changed_at = i64::try_from(stat.modified_at.0 / 1000).ok();
        let size = stat.content.as_ref().map_or(Some(0), |content| i64::try_from(content.size).ok());
        // A delete marker has no content, and does not match even `*`.
        let named =
            |tag: &ETagCondition| stat.content.as_ref().is_some_and(|content| is_named(tag, &etag::of(content)));
        self.tag.as_ref().is_none_or(named)
            && (self.changed_at.is_none() || self.changed_at == changed_at)
            && (self.size.is_none() || self.size == size)
    }

    fn is_conditional(&self) -> bool {
        self.tag.is_some() || self.changed_at.is_some() || self.size.is_some()
    }

    fn check(&self, stat: &Stat) -> S3Result<()> {
        if self.is(stat) {
            return Ok(());
        }
        Err(s3_error!(PreconditionFailed, "the object does not meet the conditions of the request"))
    }
}

/// The deletion of one key, or of one of its versions.
struct Removal<'a> {
    bucket: &'a str,
    key: &'a str,
    version: Option<VersionId>,
    expected: Expected,
    bypass_governance: bool,
    origin: Option<Origin>,
}

impl Removal<'_> {
    async fn run(&self, door: &S3Session) -> S3Result<ChangedVersion> {
        let deleted = match names::existing(self.bucket, self.key) {
            Ok(object) if object.is_directory => self.folder(door, &object).await.map(|()| ChangedVersion::default()),
            Ok(object) => self.file(door, &object).await,
            Err(error) => Err(error),
        };
        match deleted {
            Err(error) if *error.code() == S3ErrorCode::NoSuchKey => {
                check_exists(door, self.bucket).await?;
                // As at Amazon, conditions on the size and the time hold for a missing key, and `If-Match` does not.
                if self.expected.tag.is_some() { Err(error) } else { Ok(ChangedVersion::default()) }
            }
            deleted => deleted,
        }
    }

    async fn file(&self, door: &S3Session, object: &Object) -> S3Result<ChangedVersion> {
        let Self { version, bypass_governance, .. } = *self;
        for _ in 0..LOOKS {
            let (at, mut precondition) = (door.at(&object.path), None);
            if self.expected.is_conditional() {
                let found = door.caller.object_version(at.clone(), version).await;
                let found = found.map_err(|error| of(error, About::Object))?;
                self.expected.check(&found.stat)?;
                precondition = Some(Precondition { exists: false, one_of: vec![found.etag] });
            }
            let deletion = ObjectDeletion { at, version, precondition, bypass_governance, origin: self.origin.clone() };
            match door.caller.delete_object(deletion).await {
                // Deleting an absent key succeeds, so `NotFound` means that the caller has no access to the key.
                Err(error) if error.code == Code::NotFound => {
                    check_exists(door, self.bucket).await?;
                    return Err(s3_error!(AccessDenied, "the access key or the share does not cover this key"));
                }
                Err(error) if error.code == Code::VersionConflict && self.origin.is_none() => {}
                deleted => return deleted.map_err(|error| of(error, About::Object)),
            }
        }
        Err(kept_changing())
    }

    /// A folder object has only the null version, and leaves no delete marker.
    async fn folder(&self, door: &S3Session, object: &Object) -> S3Result<()> {
        if matches!(self.version, Some(VersionId::Of(_))) {
            return Ok(());
        }
        for _ in 0..LOOKS {
            let mut modified_at = None;
            if self.expected.is_conditional() {
                let stat = folders::stat(door, self.bucket, object).await?;
                self.expected.check(&stat)?;
                modified_at = Some(stat.modified_at);
            }
            match door.caller.delete_folder(door.at(&object.path), modified_at, self.bypass_governance).await {
                Err(error) if error.code == Code::VersionConflict => {}
                // Amazon would add a marker, and clients abandon a recursive deletion at its first error. The folder stays.
                Err(error) if error.code == Code::Forbidden && self.version.is_none() => {
                    let is_locked = folders::has_object_lock(door, object).await;
                    return if is_locked { Ok(()) } else { Err(of(error, About::Object)) };
                }
                deleted => return deleted.map_err(|error| of(error, About::Object)),
            }
        }
        Err(kept_changing())
    }
}

fn kept_changing() -> S3Error {
    s3_error!(OperationAborted, "the object kept changing during its deletion: send the request again")
}

pub(super) async fn delete_many(door: &S3Session, input: DeleteObjectsInput) -> S3Result<DeleteObjectsOutput> {
    let DeleteObjectsInput { bucket, delete: Delete { objects, quiet }, bypass_governance_retention, .. } = input;
    if objects.is_empty() || objects.len() > MOST_DELETED {
        return Err(s3_error!(
            MalformedXML,
            "a request must delete 1 to {MOST_DELETED} objects: split larger deletions into several requests"
        ));
    }
    let (bucket, bypass_governance) = (bucket.as_str(), bypass_governance_retention == Some(true));
    let gone = stream::iter(objects).map(|object| async move {
        let ObjectIdentifier { key, version_id, e_tag, last_modified_time, size } = object;
        let expected = Expected {
            tag: e_tag.map(|tag| if tag.value() == "*" { ETagCondition::Any } else { ETagCondition::ETag(tag) }),
            changed_at: last_modified_time.as_ref().map(seconds),
            size,
        };
        let gone = async {
            let version = version_ids::parse(version_id.as_deref())?;
            let door = door.for_deletion(&key, version).await?;
            Removal { bucket, key: &key, version, expected, bypass_governance, origin: None }.run(&door).await
        };
        (gone.await, Some(key), version_id)
    });
    let gone: Vec<_> = gone.buffered(DELETED_AT_ONCE).collect().await;
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    for (outcome, key, version_id) in gone {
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
