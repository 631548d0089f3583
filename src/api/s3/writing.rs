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

use super::body::{Arriving, Claims, End};
use super::buckets::check_exists;
use super::error::{About, of};
use super::etag::{self, names as is_named};
use super::metadata::{attributes, media_type, put_checksum, read_tags, written};
use super::names::{self, Object};
use super::session::S3Session;
use super::{acl, folders, lifecycle, object_lock, payload, versions};
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::files::{Described, Length, Storing, Target};
use ringmaster_domain::FilePath;
use ringmaster_domain::attributes::Attributes;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::FolderMetadata;
use ringmaster_domain::terms::{Etag, Precondition, Replace};
use ringmaster_protocol::problem::Code;

/// After a body that took this long, the bucket is looked up again: the commit would recreate one that has been deleted.
/// Faster requests are spared the extra read.
const SLOW_BODY: Duration = Duration::from_millis(500);

/// An object to be stored.
pub(super) struct NewObject {
    pub(super) content_type: Option<String>,
    pub(super) attributes: Attributes,
    /// `If-Match` and `If-None-Match`.
    pub(super) conditions: (Option<ETagCondition>, Option<ETagCondition>),
    pub(super) claims: Claims,
    pub(super) body: StreamingBlob,
    pub(super) trailers: Option<TrailingHeaders>,
}

pub(super) async fn put(door: &S3Session, request: S3Request<PutObjectInput>) -> S3Result<PutObjectOutput> {
    let S3Request { input, headers, extensions, trailing_headers, .. } = request;
    let object = names::object(&input.bucket, &input.key)?;
    let attributes = attributes(&headers, input.metadata, read_tags(input.tagging.as_deref())?);
    let (body, signed) = payload::take(&extensions, input.body);
    let new = NewObject {
        claims: Claims::of(&headers, input.content_length)?.with_payload(signed),
        content_type: input.content_type,
        attributes: protection(door, &headers, attributes).await?,
        conditions: (input.if_match, input.if_none_match),
        body,
        trailers: trailing_headers,
    };
    let stat = store(door, &input.bucket, &object, new).await?;
    let content = stat.content.as_ref().ok_or_else(names::no_key)?;
    let mut output = PutObjectOutput {
        e_tag: Some(etag::of(content)),
        expiration: lifecycle::expiration(door, &input.key, &stat).await,
        version_id: versions::written(&stat),
        ..PutObjectOutput::default()
    };
    if let Some(checksum) = content.attributes.as_ref().and_then(|said| said.checksums.first()) {
        let (value, kind) = written(checksum, 0);
        put_checksum!(output, checksum.algorithm, Some(value));
        output.checksum_type = Some(kind);
    }
    Ok(output)
}

/// Adds the ACL, the object lock and the origin that a write asks for.
pub(super) async fn protection(door: &S3Session, headers: &HeaderMap, attributes: Attributes) -> S3Result<Attributes> {
    let (retain_until, legal_hold) = object_lock::from_headers(door, headers)?;
    let origin = super::origin::from_headers(door, headers).await?;
    Ok(Attributes { acl: acl::from_headers(door, headers).await?, retain_until, legal_hold, origin, ..attributes })
}

/// Stores a file or a folder object.
pub(super) async fn store(door: &S3Session, bucket: &str, object: &Object, new: NewObject) -> S3Result<Stat> {
    if object.is_directory {
        return store_folder(door, bucket, object, new).await;
    }
    let started = Instant::now();
    let length = new.claims.length.map_or(Length::Unknown, Length::Known);
    let (target, condition) = target(door, bucket, &object.path, new.conditions).await?;
    let (body, end) = Arriving::upload(new.body, new.claims, new.trailers);
    let described = describe(media_type(new.content_type), new.attributes, &end);
    let storing = Storing { target, length, digest: None };
    // Both are needed before the first byte is read.
    let (found, admitted) = tokio::join!(check_exists(door, bucket), door.caller.admit(storing));
    found?;
    let is_deleted = AtomicBool::new(false);
    let check_bucket = stream::once(async {
        let gone = started.elapsed() >= SLOW_BODY
            && check_exists(door, bucket).await.is_err_and(|error| *error.code() == S3ErrorCode::NoSuchBucket);
        is_deleted.store(gone, Ordering::Relaxed);
        gone.then(|| Err("the bucket has been deleted".to_owned()))
    });
    let mut body = body.chain(check_bucket.filter_map(ready)).boxed();
    let stored = match admitted {
        Ok(admitted) => admitted.take(described, &mut body).await,
        Err(refused) => Err(refused),
    };
    stored.map_err(|error| {
        if is_deleted.load(Ordering::Relaxed) {
            return names::no_bucket();
        }
        condition.explain(end.error().map_or_else(|| Cause::Ours(error), Cause::Body))
    })
}

async fn store_folder(door: &S3Session, bucket: &str, object: &Object, new: NewObject) -> S3Result<Stat> {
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
    let (mut body, end) = Arriving::new(new.body, new.claims, new.trailers);
    while let Some(chunk) = body.next().await {
        let chunk = chunk.map_err(|error| end.error().unwrap_or_else(|| s3_error!(IncompleteBody, "{error}")))?;
        if !chunk.is_empty() {
            return Err(not_empty());
        }
    }
    check_exists(door, bucket).await?;
    let checksums = end.sums().and_then(|sums| sums.checksum).into_iter().collect();
    let attributes = Attributes { checksums, ..new.attributes }.kept();
    let metadata = FolderMetadata { content_type: new.content_type.unwrap_or_default(), attributes };
    folders::put(door, bucket, object, metadata, new.conditions).await
}

/// Makes the directory verify an upload with `verification`, and store its digests with `attributes`.
pub(super) fn describe(media_type: String, attributes: Attributes, end: &End) -> Described {
    let (verified, end) = (end.clone(), end.clone());
    Described::new(media_type, Arc::new(move || with_sums(attributes.clone(), &end)))
        .verified_by(Arc::new(move |sha256, md5| verified.verify(sha256, md5)))
}

/// Adds the digests of a verified body.
pub(super) fn with_sums(attributes: Attributes, end: &End) -> Attributes {
    match end.sums() {
        Some(sums) => Attributes { md5: Some(sums.md5), checksums: sums.checksum.into_iter().collect(), ..attributes },
        None => attributes,
    }
}

/// Why an object was not stored.
pub(super) enum Cause {
    Ours(ApiError),
    /// The body was incomplete, or did not match its declared digests.
    Body(S3Error),
}

/// The kind of condition that a write places on the existing object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    None,
    /// `If-None-Match: *`.
    Absent,
    /// The request's ETags were compared with the current version, which the commit then requires.
    Compared,
}

impl Condition {
    pub(super) fn explain(self, cause: Cause) -> S3Error {
        let error = match cause {
            Cause::Body(error) => return error,
            Cause::Ours(error) => error,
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
            _ => of(error, About::Object),
        }
    }
}

/// Builds the target of a write from the request's conditions. ETags are compared with the current version now, and the
/// commit checks that this version is still current.
pub(super) async fn target(
    door: &S3Session,
    bucket: &str,
    path: &FilePath,
    (matches, differs): (Option<ETagCondition>, Option<ETagCondition>),
) -> S3Result<(Target, Condition)> {
    let at = door.at(path);
    match (&matches, &differs) {
        (None, None) => return Ok((Target::Replacing(at, Replace::default()), Condition::None)),
        (None, Some(ETagCondition::Any)) => return Ok((Target::New(at), Condition::Absent)),
        _ => {}
    }
    let found = match door.caller.stat(door.file_at(path)).await {
        Ok(stat) => stat.content.map(|content| (stat.file_id, content)),
        Err(error) if error.code == Code::NotFound => {
            check_exists(door, bucket).await?;
            None
        }
        Err(error) => return Err(of(error, About::Object)),
    };
    let Some((file_id, content)) = found else {
        // No object exists, so no ETag can match.
        return if matches.is_some() { Err(names::no_key()) } else { Ok((Target::New(at), Condition::Compared)) };
    };
    let tag = etag::of(&content);
    let holds = matches.is_none_or(|condition| is_named(&condition, &tag))
        && !differs.is_some_and(|condition| is_named(&condition, &tag));
    if !holds {
        return Err(s3_error!(PreconditionFailed, "the object does not meet the conditions of the request"));
    }
    let one_of = vec![Etag { file_id, version: content.version }];
    let replace = Replace { precondition: Some(Precondition { exists: false, one_of }), lock: None };
    Ok((Target::Replacing(at, replace), Condition::Compared))
}
