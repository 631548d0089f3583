//! Objects that come in parts.

use http::HeaderMap;
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Result, s3_error};

use super::body::{Arriving, Claims};
use super::buckets::{file_at, find, missing, owner};
use super::error::{About, of};
use super::etag::{self, Conditions, of_md5};
use super::metadata::{attributes, media_type, put_checksum, read_tags, refuse_promises, written};
use super::reading::streamed;
use super::session::S3Session;
use super::time::stamp;
use super::writing::{Cause, said_at_last, source, target};
use super::{checksums, names};
use ringmaster_directory::service::files::{Described, NewPart, Paging, Target};
use ringmaster_domain::attributes::{Attributes, NamedText};
use ringmaster_domain::query::UploadStat;
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::rows::PartDigest;
use ringmaster_domain::terms::{PathRef, Purpose, Replace};
use ringmaster_domain::{ContentId, FilePath, Md5};
use ringmaster_protocol::problem::Code;

/// Parts and uploads of a page.
const PAGE: i32 = 1000;
/// Uploads of one user that are looked at for a page: nobody has more under way.
const MOST_UPLOADS: usize = 10_000;

fn no_upload() -> S3Error {
    s3_error!(NoSuchUpload, "there is no such upload: it was completed, aborted or has ended, or is another user's")
}

fn id(text: &str) -> S3Result<ContentId> {
    ContentId::parse(text).ok_or_else(no_upload)
}

pub(super) async fn begin(
    door: &S3Session,
    request: S3Request<CreateMultipartUploadInput>,
) -> S3Result<CreateMultipartUploadOutput> {
    refuse_promises(&request.headers)?;
    let S3Request { input, headers, .. } = request;
    let object = names::object(&input.bucket, &input.key)?;
    if object.is_directory {
        return Err(s3_error!(InvalidArgument, "a key that ends in a slash is a directory, which has no bytes"));
    }
    find(door, &input.bucket).await?;
    let mut said = attributes(&headers, input.metadata, read_tags(input.tagging.as_deref())?);
    if let Some(kind) = &input.checksum_type {
        said.headers.push(NamedText { name: checksums::KIND.to_owned(), value: kind.as_str().to_owned() });
    }
    let described = Described::new(media_type(input.content_type), std::sync::Arc::new(move || said.clone()));
    let target = Target::Replacing(PathRef { owner: None, path: object.path }, Replace::default());
    let begun = door.caller.begin_parts(&target, described).await.map_err(|error| of(error, About::Object))?;
    Ok(CreateMultipartUploadOutput {
        bucket: Some(input.bucket),
        checksum_algorithm: input.checksum_algorithm,
        checksum_type: input.checksum_type,
        key: Some(input.key),
        upload_id: Some(begun.upload_id.to_string()),
        ..Default::default()
    })
}

fn numbered(upload_id: &str, number: i32, length: Option<u64>) -> S3Result<NewPart> {
    let wrong = || s3_error!(InvalidArgument, "Part number must be an integer between 1 and 10000, inclusive");
    let number = u32::try_from(number).ok().filter(|number| (1..=10_000).contains(number)).ok_or_else(wrong)?;
    Ok(NewPart { upload_id: id(upload_id)?, number, length, digest: None })
}

/// Stores what comes as a part, and answers with what it has been found to be.
async fn store(
    door: &S3Session,
    part: NewPart,
    body: StreamingBlob,
    claims: Claims,
    trailers: Option<s3s::TrailingHeaders>,
) -> S3Result<Attributes> {
    let (mut body, end) = Arriving::new(body, claims, trailers);
    let said = said_at_last(Attributes::default(), end.clone());
    match door.caller.put_part(part, Some(said.clone()), &mut body).await {
        Ok(_) => Ok(said()),
        Err(error) => Err(end.error().unwrap_or_else(|| of(error, About::Upload))),
    }
}

fn tag(said: &Attributes) -> Option<ETag> {
    said.md5.map(|md5| ETag::Strong(of_md5(md5)))
}

pub(super) async fn put(door: &S3Session, request: S3Request<UploadPartInput>) -> S3Result<UploadPartOutput> {
    let S3Request { input, headers, trailing_headers, .. } = request;
    let claims = Claims::of(&headers, input.content_length)?;
    let part = numbered(&input.upload_id, input.part_number, claims.length)?;
    let body = input.body.unwrap_or_else(|| s3s::Body::empty().into());
    let said = store(door, part, body, claims, trailing_headers).await?;
    let mut output = UploadPartOutput { e_tag: tag(&said), ..UploadPartOutput::default() };
    if let Some(checksum) = said.checksums.first() {
        put_checksum!(output, checksum.algorithm, Some(written(checksum, 0).0));
    }
    Ok(output)
}

/// A part of what is here already. Its bytes are moved: parts have their own.
pub(super) async fn copy(door: &S3Session, input: UploadPartCopyInput) -> S3Result<UploadPartCopyOutput> {
    let (bucket, from) = source(&input.copy_source)?;
    let conditions = Conditions {
        matches: input.copy_source_if_match,
        differs: input.copy_source_if_none_match,
        changed_since: input.copy_source_if_modified_since,
        unchanged_since: input.copy_source_if_unmodified_since,
    };
    let asked = input.copy_source_range.as_deref().map(range).transpose()?;
    let choose = |stat: &Stat, content: &ContentStat| {
        let outside = || s3_error!(InvalidRange, "the source has {} bytes: copy a range inside it", content.size);
        let chosen = conditions.check_source(&etag::of(content), stat.modified_at).and_then(|()| match &asked {
            Some(range) if range.end <= content.size => Ok(range.clone()),
            Some(_) => Err(outside()),
            None => Ok(0..content.size),
        });
        Ok(match chosen {
            Ok(range) => (Ok(range.end - range.start), range),
            Err(error) => (Err(error), 0..0),
        })
    };
    let (length, bytes) = match door.caller.open(file_at(&from.path), None, choose).await {
        Ok(opened) => opened,
        Err(error) => return Err(missing(door, &bucket, error).await),
    };
    let length = length?;
    let part = numbered(&input.upload_id, input.part_number, Some(length))?;
    let claims = Claims::of(&HeaderMap::new(), i64::try_from(length).ok())?;
    let body = bytes.map_or_else(|| s3s::Body::empty().into(), streamed);
    let said = store(door, part, body, claims, None).await?;
    let now = stamp(ringmaster_domain::WallTime(door.caller.node().clock.agreed_ms()));
    let result = CopyPartResult { e_tag: tag(&said), last_modified: Some(now), ..CopyPartResult::default() };
    Ok(UploadPartCopyOutput { copy_part_result: Some(result), ..Default::default() })
}

/// `bytes=0-9`, both ends included, as S3 has it for copies alone.
fn range(text: &str) -> S3Result<std::ops::Range<u64>> {
    let ends = text.strip_prefix("bytes=").and_then(|text| text.split_once('-'));
    let ends = ends.and_then(|(first, last)| Some((first.parse::<u64>().ok()?, last.parse::<u64>().ok()?)));
    let ends = ends.filter(|(first, last)| first <= last && *last < u64::MAX);
    let wrong = || s3_error!(InvalidArgument, "x-amz-copy-source-range is written bytes=FIRST-LAST");
    ends.map(|(first, last)| first..last + 1).ok_or_else(wrong)
}

/// What is to be completed, or has come already.
fn limit(asked: Option<i32>) -> S3Result<usize> {
    let asked = asked.unwrap_or(PAGE).min(PAGE);
    usize::try_from(asked).map_err(|_| s3_error!(InvalidArgument, "a page has up to {PAGE} rows, and no less than 0"))
}

pub(super) async fn list(door: &S3Session, input: ListPartsInput) -> S3Result<ListPartsOutput> {
    let (upload_id, limit) = (id(&input.upload_id)?, limit(input.max_parts)?);
    let after = u32::try_from(input.part_number_marker.unwrap_or(0));
    let after = after.map_err(|_| s3_error!(InvalidArgument, "the part-number-marker must not be negative"))?;
    let page = door.caller.parts_after(upload_id, after, limit).await.map_err(|error| of(error, About::Upload))?;
    let parts = page.parts.iter().take(limit).map(|(number, part)| {
        let said = part.attributes.as_deref().cloned().unwrap_or_default();
        let mut told = Part {
            e_tag: tag(&said),
            last_modified: Some(stamp(part.put_at)),
            part_number: i32::try_from(*number).ok(),
            size: i64::try_from(part.size).ok(),
            ..Part::default()
        };
        if let Some(checksum) = said.checksums.first() {
            put_checksum!(told, checksum.algorithm, Some(written(checksum, 0).0));
        }
        told
    });
    let parts: Vec<Part> = parts.collect();
    let last = page.parts.last().and_then(|(number, _)| i32::try_from(*number).ok());
    Ok(ListPartsOutput {
        bucket: Some(input.bucket),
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

pub(super) async fn uploads(
    door: &S3Session,
    input: ListMultipartUploadsInput,
) -> S3Result<ListMultipartUploadsOutput> {
    let limit = limit(input.max_uploads)?;
    let bucket = names::bucket(&input.bucket)?;
    let owner = owner(&find(door, &input.bucket).await?);
    let (prefix, marker) = (input.prefix.clone().unwrap_or_default(), input.key_marker.clone().unwrap_or_default());
    let after = (marker.clone(), input.upload_id_marker.clone().unwrap_or_default());
    let is_after = |key: &str, id: &str| match after.1.as_str() {
        "" => key > after.0.as_str(),
        marker => (key, id) > (after.0.as_str(), marker),
    };
    let (mut found, mut cursor, mut seen) = (Vec::new(), None, 0);
    loop {
        let page =
            door.caller.uploads(Paging { cursor, limit: 1000 }).await.map_err(|error| of(error, About::Bucket))?;
        seen += page.uploads.len();
        for upload in page.uploads.iter().filter(|upload| upload.upload.parts.is_some()) {
            let key = key(&bucket, upload).filter(|key| key.starts_with(&prefix));
            let Some(key) = key else { continue };
            let id = upload.upload_id.to_string();
            if is_after(&key, &id) {
                found.push((key, id));
            }
        }
        cursor = page.next;
        if cursor.is_none() || seen >= MOST_UPLOADS {
            break;
        }
    }
    found.sort_unstable();
    let (mut uploads, mut groups, mut last) = (Vec::new(), Vec::<String>::new(), None);
    let mut truncated = false;
    for (key, id) in found {
        let delimiter = input.delimiter.as_deref().filter(|text| !text.is_empty());
        let end = delimiter.and_then(|text| Some(key[prefix.len()..].find(text)? + prefix.len() + text.len()));
        let group = end.map(|end| key[..end].to_owned());
        if group.is_some() && groups.last() == group.as_ref() {
            continue;
        }
        if uploads.len() + groups.len() >= limit {
            truncated = true;
            break;
        }
        last = Some((key.clone(), id.clone()));
        match group {
            Some(group) => groups.push(group),
            None => uploads.push(MultipartUpload {
                key: Some(key),
                owner: Some(owner.clone()),
                storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
                upload_id: Some(id),
                ..MultipartUpload::default()
            }),
        }
    }
    let (next_key, next_id) = last.filter(|_| truncated).unzip();
    Ok(ListMultipartUploadsOutput {
        bucket: Some(input.bucket),
        common_prefixes: Some(groups.into_iter().map(|group| CommonPrefix { prefix: Some(group) }).collect()),
        delimiter: input.delimiter,
        is_truncated: Some(truncated),
        key_marker: input.key_marker,
        max_uploads: i32::try_from(limit).ok(),
        next_key_marker: next_key,
        next_upload_id_marker: next_id,
        prefix: input.prefix,
        upload_id_marker: input.upload_id_marker,
        uploads: Some(uploads),
        ..Default::default()
    })
}

/// The key of what an upload is to become, if that is in the bucket.
fn key(bucket: &FilePath, upload: &UploadStat) -> Option<String> {
    match &upload.upload.purpose {
        Purpose::Write { at, .. } if at.owner.is_none() => names::key(bucket, &at.path),
        _ => None,
    }
}

pub(super) async fn complete(
    door: &S3Session,
    input: CompleteMultipartUploadInput,
) -> S3Result<CompleteMultipartUploadOutput> {
    let upload_id = id(&input.upload_id)?;
    let object = names::object(&input.bucket, &input.key)?;
    let listed = input.multipart_upload.as_ref().and_then(|listed| listed.parts.as_deref()).unwrap_or_default();
    let list: S3Result<Vec<(u32, PartDigest)>> = listed.iter().map(digest).collect();
    let list = list?;
    if list.is_empty() {
        return Err(s3_error!(MalformedXML, "the list has no part: name those that the object is made of"));
    }
    if !list.is_sorted_by(|one, other| one.0 < other.0) {
        return Err(s3_error!(InvalidPartOrder, "the list of parts must be in the order of their numbers, each once"));
    }
    let checksum = checksums::whole(door, upload_id, list.iter().map(|(number, _)| *number), &input).await?;
    let (target, condition) = target(door, &input.bucket, &object.path, (input.if_match, input.if_none_match)).await?;
    let said = Attributes {
        md5: Some(joined(&list)),
        parts: u32::try_from(list.len()).unwrap_or(0),
        checksums: checksum.into_iter().collect(),
        ..Default::default()
    };
    let completed = door.caller.complete_parts(upload_id, list.clone(), Some(said), Some(target)).await;
    let stat = match completed {
        Ok(stat) => stat,
        Err(error) if error.code == Code::InvalidRequest => return Err(unlisted(door, upload_id, &list, error).await),
        Err(error) if error.code == Code::NotFound => return Err(no_upload()),
        Err(error) => return Err(condition.explain(Cause::Ours(error))),
    };
    let mut output = CompleteMultipartUploadOutput {
        bucket: Some(input.bucket.clone()),
        e_tag: stat.content.as_ref().map(etag::of),
        location: Some(format!("/{}/{}", input.bucket, input.key)),
        key: Some(input.key),
        ..Default::default()
    };
    let said = stat.content.as_ref().and_then(|content| content.attributes.as_deref());
    if let Some((checksum, parts)) = said.and_then(|said| Some((said.checksums.first()?, said.parts))) {
        let (value, kind) = written(checksum, parts);
        put_checksum!(output, checksum.algorithm, Some(value));
        output.checksum_type = Some(kind);
    }
    Ok(output)
}

/// How a list names a part: by the MD5 that it was answered with.
fn digest(part: &CompletedPart) -> S3Result<(u32, PartDigest)> {
    let number = part.part_number.and_then(|number| u32::try_from(number).ok());
    let number = number.ok_or_else(|| s3_error!(MalformedXML, "a part of the list has no number"))?;
    let text = part.e_tag.as_ref().map(|tag| tag.value().trim_matches('"')).filter(|text| text.len() == 32);
    let md5 = text.and_then(|text| u128::from_str_radix(text, 16).ok());
    let md5 = md5
        .ok_or_else(|| s3_error!(InvalidPart, "part {number} is not listed with the ETag that it was answered with"))?;
    Ok((number, PartDigest::Md5(Md5(md5))))
}

/// The MD5 of the MD5s of parts.
fn joined(list: &[(u32, PartDigest)]) -> Md5 {
    use s3s::crypto::Checksum as _;
    let mut hash = s3s::crypto::Md5::new();
    for (_, digest) in list {
        if let PartDigest::Md5(md5) = digest {
            hash.update(&md5.0.to_be_bytes());
        }
    }
    Md5(u128::from_be_bytes(hash.finalize()))
}

/// What is wrong with a list, in the codes by which clients tell it apart.
async fn unlisted(
    door: &S3Session,
    upload_id: ContentId,
    list: &[(u32, PartDigest)],
    error: ringmaster_directory::error::ApiError,
) -> S3Error {
    let known = match door.caller.all_parts(upload_id).await {
        Ok((_, known)) => known,
        Err(error) => return of(error, About::Upload),
    };
    let has = |(number, digest): &(u32, PartDigest)| match digest {
        PartDigest::Md5(md5) => {
            known.get(number).is_some_and(|part| part.attributes.as_ref().is_some_and(|said| said.md5 == Some(*md5)))
        }
        PartDigest::Sha256(_) => false,
    };
    if list.iter().all(has) {
        s3_error!(EntityTooSmall, "{}", error.detail)
    } else {
        s3_error!(InvalidPart, "{}", error.detail)
    }
}

pub(super) async fn abort(door: &S3Session, input: AbortMultipartUploadInput) -> S3Result<AbortMultipartUploadOutput> {
    let ended = door.caller.end_upload(id(&input.upload_id)?).await;
    ended.map(|()| AbortMultipartUploadOutput::default()).map_err(|error| of(error, About::Upload))
}
