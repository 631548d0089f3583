//! `PutObject`, and the conditions on an object that is written.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use http::HeaderMap;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result, TrailingHeaders, s3_error};
use tokio::time::Instant;

use super::body::{BodyVerification, DeclaredDigests, VerifyingBody};
use super::buckets::check_exists;
use super::error::{S3ResourceKind, to_s3};
use super::etag::{self, matches_tag as is_named};
use super::metadata::{attributes, format_checksum, media_type, put_checksum, read_tags};
use super::names::{self, ObjectPath};
use super::session::S3Session;
use super::{acl, folders, lifecycle, object_lock, payload, versions};
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::files::{ContentMetadata, DeclaredLength, StoreRequest, StoreTarget};
use ringmaster_domain::FilePath;
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::FolderMetadata;
use ringmaster_domain::terms::{Etag, Precondition, ReplaceConditions};
use ringmaster_protocol::problem::Code;

/// If receiving a body takes this long, the bucket is looked up again before the commit, which would otherwise recreate
/// a bucket that was deleted meanwhile. Faster requests skip the extra read.
const SLOW_BODY: Duration = Duration::from_millis(500);

/// An object to be stored.
pub(super) struct NewObject {
    pub(super) content_type: Option<String>,
    pub(super) attributes: VersionAttributes,
    /// `If-Match` and `If-None-Match`.
    pub(super) conditions: (Option<ETagCondition>, Option<ETagCondition>),
    pub(super) claims: DeclaredDigests,
    pub(super) body: StreamingBlob,
    pub(super) trailers: Option<TrailingHeaders>,
}

pub(super) async fn put(session: &S3Session, request: S3Request<PutObjectInput>) -> S3Result<PutObjectOutput> {
    let S3Request { input, headers, extensions, trailing_headers, .. } = request;
    let object = names::object(&input.bucket, &input.key)?;
    let attributes = attributes(&headers, input.metadata, read_tags(input.tagging.as_deref())?);
    let (body, signed) = payload::take(&extensions, input.body);
    let new = NewObject {
        claims: DeclaredDigests::of(&headers, input.content_length)?.with_payload(signed),
        content_type: input.content_type,
        attributes: protection(session, &headers, attributes).await?,
        conditions: (input.if_match, input.if_none_match),
        body,
        trailers: trailing_headers,
    };
    let stat = store(session, &input.bucket, &object, new).await?;
    let content = stat.content.as_ref().ok_or_else(names::no_key)?;
    let mut output = PutObjectOutput {
        e_tag: Some(etag::of(content)),
        expiration: lifecycle::expiration(session, &input.key, &stat).await,
        version_id: versions::id_of_write(&stat),
        ..PutObjectOutput::default()
    };
    if let Some(checksum) = content.attributes.as_ref().and_then(|attrs| attrs.checksums.first()) {
        let (value, kind) = format_checksum(checksum, 0);
        put_checksum!(output, checksum.algorithm, Some(value));
        output.checksum_type = Some(kind);
    }
    Ok(output)
}

/// Adds the attributes that a write's headers request: the ACL, the object lock, and the original date and ETag of an
/// imported version.
pub(super) async fn protection(
    session: &S3Session,
    headers: &HeaderMap,
    attributes: VersionAttributes,
) -> S3Result<VersionAttributes> {
    let (retain_until, legal_hold) = object_lock::from_headers(session, headers)?;
    let origin = super::origin::from_headers(session, headers).await?;
    Ok(VersionAttributes {
        acl: acl::from_headers(session, headers).await?,
        retain_until,
        legal_hold,
        origin,
        ..attributes
    })
}

/// Stores a file or a folder object.
pub(super) async fn store(session: &S3Session, bucket: &str, object: &ObjectPath, new: NewObject) -> S3Result<Stat> {
    if object.is_directory {
        return store_folder(session, bucket, object, new).await;
    }
    let started = Instant::now();
    let length = new.claims.length.map_or(DeclaredLength::Unknown, DeclaredLength::Known);
    let (target, condition) = target(session, bucket, &object.path, new.conditions).await?;
    let (body, verification) = VerifyingBody::upload(new.body, new.claims, new.trailers);
    let metadata = describe(media_type(new.content_type), new.attributes, &verification);
    let request = StoreRequest { target, length, digest: None };
    // The bucket check and the write's admission must both succeed before the body is read, so they run concurrently.
    let (found, admitted) = tokio::join!(check_exists(session, bucket), session.caller.admit(request));
    found?;
    let is_deleted = AtomicBool::new(false);
    let check_bucket = stream::once(async {
        let gone = started.elapsed() >= SLOW_BODY
            && check_exists(session, bucket).await.is_err_and(|error| *error.code() == S3ErrorCode::NoSuchBucket);
        is_deleted.store(gone, Ordering::Relaxed);
        gone.then(|| Err("the bucket has been deleted".to_owned()))
    });
    let mut body = body.chain(check_bucket.filter_map(ready)).boxed();
    let stored = match admitted {
        Ok(admitted) => admitted.receive(metadata, &mut body).await,
        Err(error) => Err(error),
    };
    stored.map_err(|error| {
        if is_deleted.load(Ordering::Relaxed) {
            return names::no_bucket();
        }
        condition
            .explain(verification.error().map_or_else(|| ObjectWriteFailure::Service(error), ObjectWriteFailure::Body))
    })
}

async fn store_folder(session: &S3Session, bucket: &str, object: &ObjectPath, new: NewObject) -> S3Result<Stat> {
    let not_empty = || {
        s3_error!(
            InvalidArgument,
            "a key that ends in a slash is a folder and must be empty: remove the slash for a file"
        )
    };
    if new.claims.length.is_some_and(|length| length > 0) {
        return Err(not_empty());
    }
    // A chunked body has no declared length, and its signatures and checksums are verified only by reading it.
    let (mut body, verification) = VerifyingBody::new(new.body, new.claims, new.trailers);
    while let Some(chunk) = body.next().await {
        let chunk =
            chunk.map_err(|error| verification.error().unwrap_or_else(|| s3_error!(IncompleteBody, "{error}")))?;
        if !chunk.is_empty() {
            return Err(not_empty());
        }
    }
    check_exists(session, bucket).await?;
    let checksums = verification.sums().and_then(|sums| sums.checksum).into_iter().collect();
    let attributes = VersionAttributes { checksums, ..new.attributes }.kept();
    let metadata = FolderMetadata { content_type: new.content_type.unwrap_or_default(), attributes };
    folders::put(session, bucket, object, metadata, new.conditions).await
}

/// Makes the directory verify an upload with `verification`, and store its digests with `attributes`.
pub(super) fn describe(
    media_type: String,
    attributes: VersionAttributes,
    verification: &BodyVerification,
) -> ContentMetadata {
    let (verified, verification) = (verification.clone(), verification.clone());
    ContentMetadata::new(media_type, Arc::new(move || with_digests(attributes.clone(), &verification)))
        .verified_by(Arc::new(move |sha256, md5| verified.verify(sha256, md5)))
}

/// Adds the digests of a verified body.
pub(super) fn with_digests(attributes: VersionAttributes, verification: &BodyVerification) -> VersionAttributes {
    match verification.sums() {
        Some(sums) => {
            VersionAttributes { md5: Some(sums.md5), checksums: sums.checksum.into_iter().collect(), ..attributes }
        }
        None => attributes,
    }
}

/// Why an object was not stored.
pub(super) enum ObjectWriteFailure {
    Service(ApiError),
    /// The body was incomplete, or did not match its declared digests.
    Body(S3Error),
}

/// The kind of condition that a write places on the existing object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ObjectWriteCondition {
    None,
    /// `If-None-Match: *`.
    Absent,
    /// The request's ETags were compared with the current version, which the commit then requires.
    Compared,
}

impl ObjectWriteCondition {
    pub(super) fn explain(self, cause: ObjectWriteFailure) -> S3Error {
        let error = match cause {
            ObjectWriteFailure::Body(error) => return error,
            ObjectWriteFailure::Service(error) => error,
        };
        match (self, error.code) {
            (Self::Absent, Code::AlreadyExists) => {
                s3_error!(
                    PreconditionFailed,
                    "an object with that key already exists, and the request forbids replacing it"
                )
            }
            (Self::Compared, Code::AlreadyExists | Code::VersionConflict) => {
                s3_error!(
                    ConditionalRequestConflict,
                    "the object was changed during the request: check it and send the request again"
                )
            }
            _ => to_s3(error, S3ResourceKind::Object),
        }
    }
}

/// Builds the target of a write from the request's conditions. ETags are compared with the current version now, and the
/// commit checks that this version is still current.
pub(super) async fn target(
    session: &S3Session,
    bucket: &str,
    path: &FilePath,
    (if_match, if_none_match): (Option<ETagCondition>, Option<ETagCondition>),
) -> S3Result<(StoreTarget, ObjectWriteCondition)> {
    let at = session.at(path);
    match (&if_match, &if_none_match) {
        (None, None) => {
            return Ok((StoreTarget::Replacing(at, ReplaceConditions::default()), ObjectWriteCondition::None));
        }
        (None, Some(ETagCondition::Any)) => return Ok((StoreTarget::New(at), ObjectWriteCondition::Absent)),
        _ => {}
    }
    let found = match session.caller.stat(session.file_at(path)).await {
        Ok(stat) => stat.content.map(|content| (stat.file_id, content)),
        Err(error) if error.code == Code::NotFound => {
            check_exists(session, bucket).await?;
            None
        }
        Err(error) => return Err(to_s3(error, S3ResourceKind::Object)),
    };
    let Some((file_id, content)) = found else {
        // No object exists, so no ETag can match.
        return if if_match.is_some() {
            Err(names::no_key())
        } else {
            Ok((StoreTarget::New(at), ObjectWriteCondition::Compared))
        };
    };
    let tag = etag::of(&content);
    let holds = if_match.is_none_or(|condition| is_named(&condition, &tag))
        && !if_none_match.is_some_and(|condition| is_named(&condition, &tag));
    if !holds {
        return Err(s3_error!(PreconditionFailed, "the object does not meet the conditions of the request"));
    }
    let one_of = vec![Etag { file_id, version: content.version }];
    let replace = ReplaceConditions { precondition: Some(Precondition { exists: false, one_of }), lock: None };
    Ok((StoreTarget::Replacing(at, replace), ObjectWriteCondition::Compared))
}
