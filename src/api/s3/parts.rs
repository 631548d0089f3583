//! The S3 multipart upload operations.

use http::{HeaderMap, header};
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Result, s3_error};

use super::body::{DeclaredDigests, VerifyingBody};
use super::buckets::check_exists;
use super::copying::ObjectCopySource;
use super::error::{S3ResourceKind, to_s3};
use super::etag::{self, ObjectConditions, of_md5};
use super::metadata::{attributes, format_checksum, media_type, put_checksum, read_tags};
use super::owners::ObjectOwners;
use super::session::S3Session;
use super::time::{seconds, timestamp};
use super::uploads::{self, no_upload};
use super::writing::{ObjectWriteCondition, ObjectWriteFailure, describe, protection, target, with_digests};
use super::{acl, checksums, conditions, lifecycle, names, payload, versions};
use ringmaster_directory::service::files::{ContentMetadata, PartRequest, StoreTarget};
use ringmaster_domain::attributes::{ChecksumKind, NamedText, VersionAttributes};
use ringmaster_domain::rows::{PartDigest, Upload};
use ringmaster_domain::terms::UploadPurpose;
use ringmaster_domain::{ContentId, Md5, Schema};
use ringmaster_listener::ClientOrigin;
use ringmaster_platform::hashing::Md5Hasher;
use ringmaster_protocol::problem::Code;

/// The most parts in one page.
const MAX_PARTS: i32 = 1000;

pub(super) async fn begin(
    session: &S3Session,
    request: S3Request<CreateMultipartUploadInput>,
) -> S3Result<CreateMultipartUploadOutput> {
    let S3Request { input, headers, .. } = request;
    let object = names::object(&input.bucket, &input.key)?;
    if object.is_directory {
        return Err(s3_error!(InvalidArgument, "a key that ends in a slash is a directory and cannot have content"));
    }
    check_exists(session, &input.bucket).await?;
    let attrs = attributes(&headers, input.metadata, read_tags(input.tagging.as_deref())?);
    let mut attrs = protection(session, &headers, attrs).await?;
    if let Some(kind) = &input.checksum_type {
        attrs
            .headers
            .push(NamedText { name: checksums::CHECKSUM_TYPE_HEADER.to_owned(), value: kind.as_str().to_owned() });
    }
    if let Some(name) = &input.checksum_algorithm {
        uploads::algorithm(name.as_str())?;
        attrs.headers.push(NamedText { name: uploads::ALGORITHM.to_owned(), value: name.as_str().to_owned() });
    }
    let metadata = ContentMetadata::new(media_type(input.content_type), std::sync::Arc::new(move || attrs.clone()));
    let (target, condition) =
        target(session, &input.bucket, &object.path, conditions::of_destination(&headers)?).await?;
    // A node of an earlier release would complete the upload without its condition.
    if condition != ObjectWriteCondition::None && !session.has_schema(Schema::THIRD) {
        return Err(s3_error!(
            NotImplemented,
            "until all nodes are upgraded, send the condition when completing the upload"
        ));
    }
    let upload = session
        .caller
        .begin_parts(&target, metadata)
        .await
        .map_err(|error| condition.explain(ObjectWriteFailure::Service(error)))?;
    Ok(CreateMultipartUploadOutput {
        bucket: Some(input.bucket),
        checksum_algorithm: input.checksum_algorithm,
        checksum_type: input.checksum_type,
        key: Some(input.key),
        upload_id: Some(upload.upload_id.to_string()),
        ..Default::default()
    })
}

fn part_request(upload_id: ContentId, number: i32, length: Option<u64>) -> S3Result<PartRequest> {
    let invalid = || s3_error!(InvalidArgument, "Part number must be an integer between 1 and 10000, inclusive");
    let number = u32::try_from(number).ok().filter(|number| (1..=10_000).contains(number)).ok_or_else(invalid)?;
    Ok(PartRequest { upload_id, number, length, digest: None })
}

/// The checksum that the upload was begun with. It is computed for the parts that arrive without one.
fn algorithm(upload: &Upload) -> S3Result<Option<ChecksumKind>> {
    uploads::header(upload, uploads::ALGORITHM).map(uploads::algorithm).transpose()
}

/// Stores a body as a part, and returns its verified digests.
async fn store(
    session: &S3Session,
    part: PartRequest,
    body: StreamingBlob,
    claims: DeclaredDigests,
    trailers: Option<s3s::TrailingHeaders>,
) -> S3Result<VersionAttributes> {
    let (mut body, verification) = VerifyingBody::upload(body, claims, trailers);
    match session
        .caller
        .put_part(part, describe(String::new(), VersionAttributes::default(), &verification), &mut body)
        .await
    {
        Ok(_) => Ok(with_digests(VersionAttributes::default(), &verification)),
        Err(error) => Err(verification.error().unwrap_or_else(|| to_s3(error, S3ResourceKind::Upload))),
    }
}

fn tag(attrs: &VersionAttributes) -> Option<ETag> {
    attrs.md5.map(|md5| ETag::Strong(of_md5(md5)))
}

pub(super) async fn put(session: &S3Session, request: S3Request<UploadPartInput>) -> S3Result<UploadPartOutput> {
    let S3Request { input, headers, extensions, trailing_headers, .. } = request;
    let (upload_id, upload) = uploads::require(session, &input.bucket, &input.key, &input.upload_id).await?;
    let claims = DeclaredDigests::of(&headers, input.content_length)?.or_computed(algorithm(&upload)?);
    let part = part_request(upload_id, input.part_number, claims.length)?;
    let (body, signed) = payload::take(&extensions, input.body);
    let attrs = store(session, part, body, claims.with_payload(signed), trailing_headers).await?;
    let mut output = UploadPartOutput { e_tag: tag(&attrs), ..UploadPartOutput::default() };
    if let Some(checksum) = attrs.checksums.first() {
        put_checksum!(output, checksum.algorithm, Some(format_checksum(checksum, 0).0));
    }
    Ok(output)
}

/// `UploadPartCopy`. The bytes are read and stored again, because every part has its own content.
pub(super) async fn copy(session: &S3Session, input: UploadPartCopyInput) -> S3Result<UploadPartCopyOutput> {
    let conditions = ObjectConditions {
        if_match: input.copy_source_if_match,
        if_none_match: input.copy_source_if_none_match,
        if_modified_since: input.copy_source_if_modified_since,
        if_unmodified_since: input.copy_source_if_unmodified_since,
    };
    let source = ObjectCopySource::new(session, &input.copy_source, conditions).await?;
    let requested = input.copy_source_range.as_deref().map(range).transpose()?;
    let (upload_id, upload) = uploads::require(session, &input.bucket, &input.key, &input.upload_id).await?;
    let (found, length, body) = source.open(requested.as_ref()).await?;
    let claims = DeclaredDigests::of(&HeaderMap::new(), length)?.or_computed(algorithm(&upload)?);
    let part = part_request(upload_id, input.part_number, claims.length)?;
    let attrs = store(session, part, body, claims, None).await?;
    let now = timestamp(ringmaster_domain::WallTime(session.caller.node().clock.agreed_ms()));
    let mut result = CopyPartResult { e_tag: tag(&attrs), last_modified: Some(now), ..CopyPartResult::default() };
    if let Some(checksum) = attrs.checksums.first() {
        put_checksum!(result, checksum.algorithm, Some(format_checksum(checksum, 0).0));
    }
    let copy_source_version_id = source.version_id(&found);
    Ok(UploadPartCopyOutput { copy_part_result: Some(result), copy_source_version_id, ..Default::default() })
}

/// Parses `x-amz-copy-source-range`, such as `bytes=0-9`. Both ends are required and inclusive.
fn range(text: &str) -> S3Result<std::ops::Range<u64>> {
    let ends = text.strip_prefix("bytes=").and_then(|text| text.split_once('-'));
    let ends = ends.and_then(|(first, last)| Some((first.parse::<u64>().ok()?, last.parse::<u64>().ok()?)));
    let ends = ends.filter(|(first, last)| first <= last && *last < u64::MAX);
    let invalid = || s3_error!(InvalidArgument, "x-amz-copy-source-range must have the form bytes=FIRST-LAST");
    ends.map(|(first, last)| first..last + 1).ok_or_else(invalid)
}

/// Returns the page size of `ListParts`.
fn limit(requested: Option<i32>) -> S3Result<usize> {
    let requested = requested.unwrap_or(MAX_PARTS).min(MAX_PARTS);
    usize::try_from(requested).map_err(|_| {
        s3_error!(InvalidArgument, "the page size must not be negative: a page has up to {MAX_PARTS} entries")
    })
}

pub(super) async fn list(session: &S3Session, input: ListPartsInput) -> S3Result<ListPartsOutput> {
    let limit = limit(input.max_parts)?;
    let (upload_id, upload) = uploads::require(session, &input.bucket, &input.key, &input.upload_id).await?;
    let after = u32::try_from(input.part_number_marker.unwrap_or(0));
    let after = after.map_err(|_| s3_error!(InvalidArgument, "the part-number-marker must not be negative"))?;
    let page = session
        .caller
        .parts_after(upload_id, after, limit)
        .await
        .map_err(|error| to_s3(error, S3ResourceKind::Upload))?;
    let parts = page.parts.iter().take(limit).map(|(number, part)| {
        let attrs = part.attributes.as_deref().cloned().unwrap_or_default();
        let mut output = Part {
            e_tag: tag(&attrs),
            last_modified: Some(timestamp(part.put_at)),
            part_number: i32::try_from(*number).ok(),
            size: i64::try_from(part.size).ok(),
            ..Part::default()
        };
        if let Some(checksum) = attrs.checksums.first() {
            put_checksum!(output, checksum.algorithm, Some(format_checksum(checksum, 0).0));
        }
        output
    });
    let parts: Vec<Part> = parts.collect();
    let last = page.parts.last().and_then(|(number, _)| i32::try_from(*number).ok());
    let (owner, initiator) = ObjectOwners::of_uploads(session, vec![&upload]).await?.upload(&upload);
    Ok(ListPartsOutput {
        initiator: Some(initiator),
        owner: Some(owner),
        bucket: Some(input.bucket),
        checksum_algorithm: uploads::header(&upload, uploads::ALGORITHM).map(|name| name.to_owned().into()),
        checksum_type: uploads::header(&upload, checksums::CHECKSUM_TYPE_HEADER).map(|name| name.to_owned().into()),
        is_truncated: Some(page.next.is_some()),
        key: Some(input.key),
        max_parts: i32::try_from(limit).ok(),
        next_part_number_marker: last.filter(|_| page.next.is_some()),
        part_number_marker: input.part_number_marker,
        parts: Some(parts),
        storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
        upload_id: Some(input.upload_id),
        ..Default::default()
    })
}

/// The URL that a request was sent to, without its query.
fn location<T>(session: &S3Session, request: &S3Request<T>) -> Option<String> {
    let forwarded = request.extensions.get::<ClientOrigin>().and_then(|origin| origin.https);
    let is_https =
        forwarded.unwrap_or_else(|| session.caller.node().url().is_some_and(|url| url.starts_with("https://")));
    let host = request.headers.get(header::HOST)?.to_str().ok()?;
    Some(format!("{}://{host}{}", if is_https { "https" } else { "http" }, request.uri.path()))
}

pub(super) async fn complete(
    session: &S3Session,
    request: S3Request<CompleteMultipartUploadInput>,
) -> S3Result<CompleteMultipartUploadOutput> {
    let location = location(session, &request);
    let input = request.input;
    let (upload_id, path) = (uploads::id(&input.upload_id)?, uploads::path(&input.bucket, &input.key)?);
    let listed = input.multipart_upload.as_ref().and_then(|listed| listed.parts.as_deref()).unwrap_or_default();
    let list: S3Result<Vec<(u32, PartDigest)>> = listed.iter().map(digest).collect();
    let list = list?;
    if list.is_empty() {
        return Err(s3_error!(MalformedXML, "the list of parts is empty: list the parts that make up the object"));
    }
    if !list.is_sorted_by(|one, other| one.0 < other.0) {
        return Err(s3_error!(InvalidPartOrder, "the list of parts must be in ascending order, without duplicates"));
    }
    check_exists(session, &input.bucket).await?;
    let upload = uploads::find(session, upload_id, &path).await?;
    // The bucket's settings may have changed since the upload began.
    if let Some(stored) = upload.as_ref().and_then(|upload| upload.attributes.as_ref()?.acl.as_ref()) {
        acl::check(stored, session.bucket()?)?;
    }
    let checksum = checksums::of_object(session, upload_id, list.iter().map(|(number, _)| *number), &input).await?;
    // A retry of a completion that succeeded gets the first response, although its conditions no longer hold.
    let (target, condition) = if let Some(upload) = upload {
        let requested = target(session, &input.bucket, &path, (input.if_match, input.if_none_match)).await?;
        let (target, condition) = with_initial_condition(requested, upload.purpose)?;
        (Some(target), condition)
    } else {
        (None, ObjectWriteCondition::None)
    };
    let attrs = VersionAttributes {
        md5: Some(multipart_md5(&list)),
        parts: u32::try_from(list.len()).unwrap_or(0),
        checksums: checksum.into_iter().collect(),
        ..Default::default()
    };
    let completed = session.caller.complete_parts(upload_id, list.clone(), Some(attrs), target).await;
    let stat = match completed {
        Ok(stat) if stat.path == path => stat,
        Ok(_) => return Err(no_upload()),
        Err(error) if error.code == Code::InvalidRequest => {
            return Err(part_list_error(session, upload_id, &list, error).await);
        }
        Err(error) if error.code == Code::NotFound => return Err(no_upload()),
        Err(error) => return Err(condition.explain(ObjectWriteFailure::Service(error))),
    };
    let mut output = CompleteMultipartUploadOutput {
        bucket: Some(input.bucket.clone()),
        e_tag: stat.content.as_ref().map(etag::of),
        expiration: lifecycle::expiration(session, &input.key, &stat).await,
        version_id: versions::id_of_write(&stat),
        location,
        key: Some(input.key),
        ..Default::default()
    };
    let attrs = stat.content.as_ref().and_then(|content| content.attributes.as_deref());
    if let Some((checksum, parts)) = attrs.and_then(|attrs| Some((attrs.checksums.first()?, attrs.parts))) {
        let (value, kind) = format_checksum(checksum, parts);
        put_checksum!(output, checksum.algorithm, Some(value));
        output.checksum_type = Some(kind);
    }
    Ok(output)
}

/// Adds the condition of `CreateMultipartUpload` to those of the completion, because minio-go does not repeat it. The
/// key must still be absent, or still have the version that met the condition.
fn with_initial_condition(
    requested: (StoreTarget, ObjectWriteCondition),
    initial: UploadPurpose,
) -> S3Result<(StoreTarget, ObjectWriteCondition)> {
    let UploadPurpose::Write { replace: initial, .. } = initial else { return Ok(requested) };
    match (initial, requested) {
        (Some(initial), requested) if initial.precondition.is_none() => Ok(requested),
        (None, (StoreTarget::Replacing(at, _), ObjectWriteCondition::None) | (StoreTarget::New(at), _)) => {
            Ok((StoreTarget::New(at), ObjectWriteCondition::Absent))
        }
        (Some(initial), (StoreTarget::Replacing(at, now), condition))
            if condition == ObjectWriteCondition::None || now == initial =>
        {
            Ok((StoreTarget::Replacing(at, initial), condition))
        }
        _ => Err(s3_error!(PreconditionFailed, "the object does not meet the condition with which the upload began")),
    }
}

/// Parses an entry of the part list: the part's number, and the MD5 in its ETag.
fn digest(part: &CompletedPart) -> S3Result<(u32, PartDigest)> {
    let number = part.part_number.and_then(|number| u32::try_from(number).ok());
    let number = number.ok_or_else(|| s3_error!(MalformedXML, "a part in the list has no number"))?;
    let text = part.e_tag.as_ref().map(|tag| tag.value().trim_matches('"')).filter(|text| text.len() == 32);
    let md5 = text.and_then(|text| u128::from_str_radix(text, 16).ok());
    let md5 = md5.ok_or_else(|| {
        s3_error!(InvalidPart, "the ETag of part {number} in the list does not match the uploaded part")
    })?;
    Ok((number, PartDigest::Md5(Md5(md5))))
}

/// The MD5 of the MD5s of parts.
fn multipart_md5(list: &[(u32, PartDigest)]) -> Md5 {
    let mut hash = Md5Hasher::new();
    for (_, digest) in list {
        if let PartDigest::Md5(md5) = digest {
            hash.update(&md5.0.to_be_bytes());
        }
    }
    Md5(u128::from_be_bytes(hash.finish()))
}

/// Chooses the error for a rejected part list: `EntityTooSmall` if every listed part matches, otherwise `InvalidPart`.
async fn part_list_error(
    session: &S3Session,
    upload_id: ContentId,
    list: &[(u32, PartDigest)],
    error: ringmaster_directory::error::ApiError,
) -> S3Error {
    let known = match session.caller.all_parts(upload_id).await {
        Ok((_, known)) => known,
        Err(error) => return to_s3(error, S3ResourceKind::Upload),
    };
    let has = |(number, digest): &(u32, PartDigest)| match digest {
        PartDigest::Md5(md5) => {
            known.get(number).is_some_and(|part| part.attributes.as_ref().is_some_and(|attrs| attrs.md5 == Some(*md5)))
        }
        PartDigest::Sha256(_) => false,
    };
    if list.iter().all(has) {
        s3_error!(EntityTooSmall, "{}", error.detail)
    } else {
        s3_error!(InvalidPart, "{}", error.detail)
    }
}

pub(super) async fn abort(
    session: &S3Session,
    input: AbortMultipartUploadInput,
) -> S3Result<AbortMultipartUploadOutput> {
    let (upload_id, upload) = uploads::require(session, &input.bucket, &input.key, &input.upload_id).await?;
    let initiated = seconds(&timestamp(uploads::initiated(&upload)));
    if input.if_match_initiated_time.as_ref().is_some_and(|expected| seconds(expected) != initiated) {
        return Err(s3_error!(PreconditionFailed, "the upload's initiation time does not match the request"));
    }
    let ended = session.caller.end_upload(upload_id).await;
    ended.map(|()| AbortMultipartUploadOutput::default()).map_err(|error| to_s3(error, S3ResourceKind::Upload))
}
