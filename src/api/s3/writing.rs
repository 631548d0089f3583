//! Objects on their way in, copied and deleted.

use std::sync::Arc;

use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Result, s3_error};

use super::body::{Arriving, Claims, End};
use super::buckets::{at, check_policy, file_at, find, missing};
use super::error::{About, of};
use super::etag::{self, Conditions, names as is_named};
use super::metadata::{attributes, media_type, put_checksum, read_tags, refuse_promises, written};
use super::names::{self, Object};
use super::reading::{check_version, stat};
use super::session::S3Session;
use super::time::stamp;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::files::{Copy, Described, Length, Over, Storing, Target};
use ringmaster_domain::FilePath;
use ringmaster_domain::attributes::{Attributes, Description, Tags};
use ringmaster_domain::terms::{Etag, Precondition, Replace};
use ringmaster_protocol::problem::Code;

pub(super) async fn put(door: &S3Session, request: S3Request<PutObjectInput>) -> S3Result<PutObjectOutput> {
    refuse_promises(&request.headers)?;
    let S3Request { input, headers, trailing_headers, .. } = request;
    if input.write_offset_bytes.is_some() {
        return Err(s3_error!(NotImplemented, "nothing is appended to objects: put the whole, or send it in parts"));
    }
    let object = names::object(&input.bucket, &input.key)?;
    let claims = Claims::of(&headers, input.content_length)?;
    if object.is_directory {
        return make_directory(door, &input.bucket, &object, claims.length).await;
    }
    let said = attributes(&headers, input.metadata, read_tags(input.tagging.as_deref())?);
    let length = claims.length.map_or(Length::Unknown, Length::Known);
    let (target, condition) = target(door, &input.bucket, &object.path, (input.if_match, input.if_none_match)).await?;
    let body = input.body.unwrap_or_else(|| s3s::Body::empty().into());
    let (mut body, end) = Arriving::new(body, claims, trailing_headers);
    let described = Described::new(media_type(input.content_type), said_at_last(said, end.clone()));
    let storing = Storing { target, length, digest: None };
    // Asked together, because both are answered before a byte is asked for.
    let (bucket, admitted) = tokio::join!(find(door, &input.bucket), door.caller.admit(storing));
    bucket?;
    let stored = match admitted {
        Ok(admitted) => admitted.take(described, &mut body).await,
        Err(refused) => Err(refused),
    };
    let stat =
        stored.map_err(|error| condition.explain(end.error().map_or_else(|| Cause::Ours(error), Cause::Body)))?;
    let content = stat.content.as_ref().ok_or_else(names::no_key)?;
    let mut output = PutObjectOutput { e_tag: Some(etag::of(content)), ..PutObjectOutput::default() };
    if let Some(checksum) = content.attributes.as_ref().and_then(|said| said.checksums.first()) {
        let (value, kind) = written(checksum, 0);
        put_checksum!(output, checksum.algorithm, Some(value));
        output.checksum_type = Some(kind);
    }
    Ok(output)
}

/// What was said when the request began, with what is known of its bytes now.
pub(super) fn said_at_last(said: Attributes, end: End) -> Arc<dyn Fn() -> Attributes + Send + Sync> {
    Arc::new(move || {
        let mut said = said.clone();
        if let Some(sums) = end.sums() {
            said.md5 = Some(sums.md5);
            said.checksums = sums.checksum.into_iter().collect();
        }
        said
    })
}

/// Why something was not stored.
pub(super) enum Cause {
    Ours(ApiError),
    /// The body was none that was announced.
    Body(S3Error),
}

/// What a request asks of what is there before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    None,
    /// `If-None-Match: *`.
    Absent,
    /// Tags, which were compared with those of the version that the commit asks for.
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
                s3_error!(PreconditionFailed, "there is an object of that key already, and none is to be replaced")
            }
            (Self::Compared, Code::AlreadyExists | Code::VersionConflict) => {
                s3_error!(
                    ConditionalRequestConflict,
                    "the object was changed during the request: look at it and send it again"
                )
            }
            _ => of(error, About::Object),
        }
    }
}

/// What an object's bytes are to become, under the conditions of a request. Those by tag are looked at now, and hold for the
/// version that they were compared with: the commit asks whether it still is there.
pub(super) async fn target(
    door: &S3Session,
    bucket: &str,
    path: &FilePath,
    (matches, differs): (Option<ETagCondition>, Option<ETagCondition>),
) -> S3Result<(Target, Condition)> {
    let at = at(path);
    match (&matches, &differs) {
        (None, None) => return Ok((Target::Replacing(at, Replace::default()), Condition::None)),
        (None, Some(ETagCondition::Any)) => return Ok((Target::New(at), Condition::Absent)),
        _ => {}
    }
    let found = match door.caller.stat(file_at(path)).await {
        Ok(stat) => stat.content.map(|content| (stat.file_id, content)),
        Err(error) if error.code == Code::NotFound => {
            find(door, bucket).await?;
            None
        }
        Err(error) => return Err(of(error, About::Object)),
    };
    let Some((file_id, content)) = found else {
        // There is nothing that would match.
        return if matches.is_some() { Err(names::no_key()) } else { Ok((Target::New(at), Condition::Compared)) };
    };
    let tag = etag::of(&content);
    let holds = matches.is_none_or(|condition| is_named(&condition, &tag))
        && !differs.is_some_and(|condition| is_named(&condition, &tag));
    if !holds {
        return Err(s3_error!(PreconditionFailed, "the object is not as the conditions of the request want it"));
    }
    let one_of = vec![Etag { file_id, version: content.version }];
    let replace = Replace { precondition: Some(Precondition { exists: false, one_of }), lock: None };
    Ok((Target::Replacing(at, replace), Condition::Compared))
}

async fn make_directory(
    door: &S3Session,
    bucket: &str,
    object: &Object,
    length: Option<u64>,
) -> S3Result<PutObjectOutput> {
    if length.is_none_or(|length| length > 0) {
        return Err(s3_error!(
            InvalidArgument,
            "a key that ends in a slash is a directory, which has no bytes: leave the slash out for a file"
        ));
    }
    find(door, bucket).await?;
    match door.caller.mkdir(at(&object.path)).await {
        Ok(_) => {}
        // Whoever asks again means the one that is there.
        Err(error) if error.code == Code::AlreadyExists => {
            let there = door.caller.stat(file_at(&object.path)).await;
            if there.is_ok_and(|stat| stat.content.is_some()) {
                return Err(of(error, About::Object));
            }
        }
        Err(error) => return Err(of(error, About::Object)),
    }
    Ok(PutObjectOutput { e_tag: Some(ETag::Strong(super::reading::OF_NOTHING.to_owned())), ..Default::default() })
}

/// The place of a copy's source.
pub(super) fn source(from: &CopySource) -> S3Result<(String, Object)> {
    let CopySource::Bucket { bucket, key, version_id } = from else {
        return Err(s3_error!(NotImplemented, "the source of a copy is named by its bucket and key"));
    };
    check_version(version_id.as_deref())?;
    Ok((bucket.to_string(), names::existing(bucket, key)?))
}

pub(super) async fn copy(door: &S3Session, request: S3Request<CopyObjectInput>) -> S3Result<CopyObjectOutput> {
    refuse_promises(&request.headers)?;
    let S3Request { input, headers, .. } = request;
    let (from_bucket, from) = source(&input.copy_source)?;
    let to = names::object(&input.bucket, &input.key)?;
    let replaces = |directive: &str| directive == MetadataDirective::REPLACE;
    let described = input.metadata_directive.as_ref().is_some_and(|directive| replaces(directive.as_str()));
    let tagged = input.tagging_directive.as_ref().is_some_and(|directive| replaces(directive.as_str()));
    if from.path == to.path && !described && !tagged {
        return Err(s3_error!(
            InvalidRequest,
            "This copy request is illegal because it is trying to copy an object to itself without changing the object's \
             metadata, storage class, website redirect location or encryption attributes."
        ));
    }
    let source = match door.caller.stat(file_at(&from.path)).await {
        Ok(stat) => stat,
        Err(error) => return Err(missing(door, &from_bucket, error).await),
    };
    if from.is_directory && to.is_directory && source.content.is_none() {
        let made = make_directory(door, &input.bucket, &to, Some(0)).await?;
        let result = CopyObjectResult {
            e_tag: made.e_tag,
            last_modified: Some(stamp(source.modified_at)),
            ..Default::default()
        };
        return Ok(CopyObjectOutput { copy_object_result: Some(result), ..Default::default() });
    }
    let content =
        source.content.as_ref().filter(|_| !from.is_directory && !to.is_directory).ok_or_else(names::no_key)?;
    let conditions = Conditions {
        matches: input.copy_source_if_match,
        differs: input.copy_source_if_none_match,
        changed_since: input.copy_source_if_modified_since,
        unchanged_since: input.copy_source_if_unmodified_since,
    };
    conditions.check_source(&etag::of(content), source.modified_at)?;
    find(door, &input.bucket).await?;
    let said = attributes(&headers, input.metadata, Vec::new());
    let described = described.then(|| Description {
        content_type: media_type(input.content_type),
        mtime: said.mtime,
        headers: said.headers,
    });
    let tags = if tagged { Some(Tags(read_tags(input.tagging.as_deref())?)) } else { None };
    let one_of = vec![Etag { file_id: source.file_id, version: content.version }];
    let copy = Copy {
        from: file_at(&from.path),
        to: at(&to.path),
        described,
        tags,
        precondition: Some(Precondition { exists: false, one_of }),
        over: Over::File(Replace::default()),
    };
    let copied = door.caller.copy(copy).await.map_err(|error| Condition::Compared.explain(Cause::Ours(error)))?;
    let tag = copied.content.as_ref().map(etag::of);
    let result = CopyObjectResult { e_tag: tag, last_modified: Some(stamp(copied.modified_at)), ..Default::default() };
    Ok(CopyObjectOutput { copy_object_result: Some(result), ..Default::default() })
}

pub(super) async fn set_acl(door: &S3Session, request: S3Request<PutObjectAclInput>) -> S3Result<PutObjectAclOutput> {
    refuse_promises(&request.headers)?;
    let found = stat(door, &request.input.bucket, &request.input.key).await?;
    check_policy(request.input.access_control_policy.as_ref(), &found)?;
    Ok(PutObjectAclOutput::default())
}
