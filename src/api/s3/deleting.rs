//! Objects that go.

use futures_util::{StreamExt, stream};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use super::buckets::{at, deletion, file_at, find};
use super::error::{About, of};
use super::etag::{self, names as is_named};
use super::folders;
use super::names::{self, Object};
use super::reading::check_version;
use super::session::S3Session;
use super::time::seconds;
use ringmaster_directory::service::files::Deletion;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{Etag, Precondition};
use ringmaster_protocol::problem::Code;

/// Objects of one request that are deleted at once.
const DELETED_AT_ONCE: usize = 32;
/// The most that one request may name.
const MOST_DELETED: usize = 1000;
/// How often an object is looked at that changes under its deletion.
const LOOKS: u32 = 4;

pub(super) async fn delete(door: &S3Session, input: DeleteObjectInput) -> S3Result<DeleteObjectOutput> {
    check_version(input.version_id.as_deref())?;
    let expected = Expected {
        tag: input.if_match,
        changed_at: input.if_match_last_modified_time.as_ref().map(seconds),
        size: input.if_match_size,
    };
    remove(door, &input.bucket, &input.key, &expected).await.map(|()| DeleteObjectOutput::default())
}

/// What an object has to be for its deletion.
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
        let named = |tag: &ETagCondition| stat.content.as_ref().is_none_or(|content| is_named(tag, &etag::of(content)));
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

    fn absent(&self) -> S3Result<()> {
        if self.tag.is_some() { Err(names::no_key()) } else { Ok(()) }
    }
}

/// Deletes an object. Deleting one that does not exist succeeds.
async fn remove(door: &S3Session, bucket: &str, key: &str, expected: &Expected) -> S3Result<()> {
    match names::existing(bucket, key) {
        Ok(object) if object.is_directory => remove_folder(door, bucket, &object, expected).await,
        Ok(object) => remove_file(door, bucket, &object, expected).await,
        Err(error) if *error.code() == S3ErrorCode::NoSuchKey => expected.absent(),
        Err(error) => Err(error),
    }
}

async fn remove_file(door: &S3Session, bucket: &str, object: &Object, expected: &Expected) -> S3Result<()> {
    for look in 1..=LOOKS {
        let stat = match door.caller.stat(file_at(&object.path)).await {
            Ok(stat) => stat,
            Err(error) if error.code == Code::NotFound => {
                return find(door, bucket).await.and_then(|_| expected.absent());
            }
            Err(error) => return Err(of(error, About::Object)),
        };
        let Some(content) = &stat.content else { return expected.absent() };
        expected.check(&stat)?;
        // The precondition also spares a directory that has taken the file's place. An unconditional request drops it at
        // last, so that it succeeds while the object is being replaced.
        let one_of = vec![Etag { file_id: stat.file_id, version: content.version }];
        let precondition =
            (look < LOOKS || expected.is_conditional()).then_some(Precondition { exists: false, one_of });
        match door.caller.delete(Deletion { precondition, ..deletion(file_at(&object.path)) }).await {
            Err(error) if matches!(error.code, Code::VersionConflict | Code::NotEmpty) => {}
            Err(error) if error.code == Code::NotFound => return Ok(()),
            deleted => return deleted.map_err(|error| of(error, About::Object)),
        }
    }
    Err(kept_changing())
}

async fn remove_folder(door: &S3Session, bucket: &str, object: &Object, expected: &Expected) -> S3Result<()> {
    for _ in 0..LOOKS {
        let mut modified_at = None;
        if expected.is_conditional() {
            let stat = match folders::stat(door, bucket, object).await {
                Err(error) if *error.code() == S3ErrorCode::NoSuchKey => return expected.absent(),
                found => found?,
            };
            expected.check(&stat)?;
            modified_at = Some(stat.modified_at);
        }
        match door.caller.delete_folder(at(&object.path), modified_at).await {
            Err(error) if error.code == Code::VersionConflict => {}
            Err(error) if error.code == Code::NotFound => return find(door, bucket).await.map(drop),
            deleted => return deleted.map_err(|error| of(error, About::Object)),
        }
    }
    Err(kept_changing())
}

fn kept_changing() -> S3Error {
    s3_error!(OperationAborted, "the object kept changing during its deletion: send the request again")
}

pub(super) async fn delete_many(door: &S3Session, input: DeleteObjectsInput) -> S3Result<DeleteObjectsOutput> {
    let DeleteObjectsInput { bucket, delete: Delete { objects, quiet }, .. } = input;
    if objects.is_empty() || objects.len() > MOST_DELETED {
        return Err(s3_error!(
            MalformedXML,
            "a request must delete 1 to {MOST_DELETED} objects: split larger deletions into several requests"
        ));
    }
    find(door, &bucket).await?;
    let bucket = bucket.as_str();
    let gone = stream::iter(objects).map(|object| async move {
        let expected = Expected {
            tag: object.e_tag.map(ETagCondition::ETag),
            changed_at: object.last_modified_time.as_ref().map(seconds),
            size: object.size,
        };
        let gone = match check_version(object.version_id.as_deref()) {
            Ok(()) => remove(door, bucket, &object.key, &expected).await,
            Err(error) => Err(error),
        };
        (gone, object.key)
    });
    let gone: Vec<(S3Result<()>, String)> = gone.buffered(DELETED_AT_ONCE).collect().await;
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    for (outcome, key) in gone {
        match outcome {
            Ok(()) if quiet == Some(true) => {}
            Ok(()) => deleted.push(DeletedObject { key: Some(key), ..DeletedObject::default() }),
            Err(error) => errors.push(s3s::dto::Error {
                code: Some(error.code().as_str().to_owned()),
                key: Some(key),
                message: error.message().map(str::to_owned),
                version_id: None,
            }),
        }
    }

    Ok(DeleteObjectsOutput {
        deleted: (!deleted.is_empty()).then_some(deleted),
        errors: (!errors.is_empty()).then_some(errors),
        request_charged: None,
    })
}
