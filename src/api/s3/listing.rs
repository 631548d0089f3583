//! Lists objects and unfinished multipart uploads by their keys.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::buckets::{at, find, owner};
use super::error::{About, of};
use super::reading::ONLY_VERSION;
use super::session::S3Session;
use super::time::stamp;
use super::{etag, folders, names, uploads};
use ringmaster_domain::query::{ObjectPage, Wanted};
use ringmaster_protocol::problem::Code;

/// The most objects and prefixes of a page, and as many as one has where nobody says how many.
const PAGE: i32 = 1000;
/// What stands as it is in a key that is told in the form of a url.
const PLAIN: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'*');

/// How the keys of an answer are written.
#[derive(Clone, Copy)]
struct Written {
    encoded: bool,
}

impl Written {
    fn new(asked: Option<&EncodingType>) -> S3Result<Self> {
        match asked.map(EncodingType::as_str) {
            None => Ok(Self { encoded: false }),
            Some(EncodingType::URL) => Ok(Self { encoded: true }),
            Some(_) => Err(s3_error!(InvalidArgument, "the encoding type must be \"url\", or omitted")),
        }
    }

    fn text(self, text: String) -> String {
        if self.encoded { utf8_percent_encode(&text, PLAIN).to_string() } else { text }
    }
}

fn most(asked: Option<i32>) -> S3Result<i32> {
    match asked.unwrap_or(PAGE) {
        0.. => Ok(asked.unwrap_or(PAGE).min(PAGE)),
        _ => Err(s3_error!(InvalidArgument, "the page size must not be negative: a page has up to {PAGE} entries")),
    }
}

async fn page(door: &S3Session, bucket: &str, wanted: Wanted) -> S3Result<ObjectPage> {
    let path = names::bucket(bucket)?;
    door.caller.objects(at(&path), wanted).await.map_err(|error| match error.code {
        // A file at the root of a tree is no bucket.
        Code::InvalidRequest => names::no_bucket(),
        _ => of(error, About::Bucket),
    })
}

fn told(page: &ObjectPage, written: Written, with_owner: bool) -> (Vec<Object>, Vec<CommonPrefix>) {
    let object = |found: &ringmaster_domain::query::Object| {
        let (tag, size) = match &found.stat.content {
            Some(content) => (etag::of(content), content.size),
            None => (folders::tag(), 0),
        };
        Object {
            e_tag: Some(tag),
            key: Some(written.text(found.key.clone())),
            last_modified: Some(stamp(found.stat.modified_at)),
            owner: with_owner.then(|| owner(&found.stat)),
            size: i64::try_from(size).ok(),
            storage_class: Some(ObjectStorageClass::from_static(ObjectStorageClass::STANDARD)),
            ..Object::default()
        }
    };
    let groups = page.groups.iter().map(|group| CommonPrefix { prefix: Some(written.text(group.clone())) });
    (page.objects.iter().map(object).collect(), groups.collect())
}

pub(super) async fn list(door: &S3Session, mut input: ListObjectsInput) -> S3Result<ListObjectsOutput> {
    input.delimiter = input.delimiter.filter(|text| !text.is_empty());
    let (written, limit) = (Written::new(input.encoding_type.as_ref())?, most(input.max_keys)?);
    let wanted = Wanted {
        prefix: input.prefix.clone().unwrap_or_default(),
        delimiter: input.delimiter.clone(),
        after: input.marker.clone().unwrap_or_default(),
        limit: usize::try_from(limit).unwrap_or(0),
    };
    let page = page(door, &input.bucket, wanted).await?;
    let (objects, groups) = told(&page, written, true);
    Ok(ListObjectsOutput {
        common_prefixes: Some(groups),
        contents: Some(objects),
        delimiter: input.delimiter.map(|text| written.text(text)),
        encoding_type: input.encoding_type,
        is_truncated: Some(page.next.is_some()),
        marker: Some(written.text(input.marker.unwrap_or_default())),
        max_keys: Some(limit),
        name: Some(input.bucket),
        next_marker: page.next.map(|next| written.text(next)),
        prefix: Some(written.text(input.prefix.unwrap_or_default())),
        request_charged: None,
    })
}

pub(super) async fn list_v2(door: &S3Session, mut input: ListObjectsV2Input) -> S3Result<ListObjectsV2Output> {
    input.delimiter = input.delimiter.filter(|text| !text.is_empty());
    let (written, limit) = (Written::new(input.encoding_type.as_ref())?, most(input.max_keys)?);
    let after = match input.continuation_token.as_ref().filter(|token| !token.is_empty()) {
        Some(token) => {
            let text = URL_SAFE_NO_PAD.decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let wrong = || s3_error!(InvalidArgument, "the continuation token is not valid: restart the listing");
            text.filter(|text| !text.is_empty()).ok_or_else(wrong)?
        }
        None => input.start_after.clone().unwrap_or_default(),
    };
    let wanted = Wanted {
        prefix: input.prefix.clone().unwrap_or_default(),
        delimiter: input.delimiter.clone(),
        after,
        limit: usize::try_from(limit).unwrap_or(0),
    };
    let page = page(door, &input.bucket, wanted).await?;
    let (objects, groups) = told(&page, written, input.fetch_owner == Some(true));
    Ok(ListObjectsV2Output {
        key_count: i32::try_from(objects.len() + groups.len()).ok(),
        common_prefixes: Some(groups),
        contents: Some(objects),
        continuation_token: input.continuation_token,
        delimiter: input.delimiter.map(|text| written.text(text)),
        encoding_type: input.encoding_type,
        is_truncated: Some(page.next.is_some()),
        max_keys: Some(limit),
        name: Some(input.bucket),
        next_continuation_token: page.next.map(|next| URL_SAFE_NO_PAD.encode(next)),
        prefix: Some(written.text(input.prefix.unwrap_or_default())),
        request_charged: None,
        start_after: input.start_after.map(|text| written.text(text)),
    })
}

/// What clients empty a bucket by: each object has the one version of a bucket that never kept any.
pub(super) async fn versions(door: &S3Session, input: ListObjectVersionsInput) -> S3Result<ListObjectVersionsOutput> {
    let objects = ListObjectsInput {
        bucket: input.bucket,
        delimiter: input.delimiter,
        encoding_type: input.encoding_type,
        marker: input.key_marker,
        max_keys: input.max_keys,
        prefix: input.prefix,
        ..ListObjectsInput::default()
    };
    let listed = list(door, objects).await?;
    let version = |object: Object| ObjectVersion {
        e_tag: object.e_tag,
        is_latest: Some(true),
        key: object.key,
        last_modified: object.last_modified,
        owner: object.owner,
        size: object.size,
        storage_class: Some(ObjectVersionStorageClass::from_static(ObjectVersionStorageClass::STANDARD)),
        version_id: Some(ONLY_VERSION.to_owned()),
        ..ObjectVersion::default()
    };
    Ok(ListObjectVersionsOutput {
        common_prefixes: listed.common_prefixes,
        delimiter: listed.delimiter,
        encoding_type: listed.encoding_type,
        next_version_id_marker: listed.next_marker.is_some().then(|| ONLY_VERSION.to_owned()),
        is_truncated: listed.is_truncated,
        key_marker: listed.marker,
        max_keys: listed.max_keys,
        name: listed.name,
        next_key_marker: listed.next_marker,
        prefix: listed.prefix,
        versions: Some(listed.contents.unwrap_or_default().into_iter().map(version).collect()),
        ..ListObjectVersionsOutput::default()
    })
}

/// `ListMultipartUploads`, ordered by key and then by upload id.
pub(super) async fn multipart_uploads(
    door: &S3Session,
    input: ListMultipartUploadsInput,
) -> S3Result<ListMultipartUploadsOutput> {
    let (written, limit) = (Written::new(input.encoding_type.as_ref())?, most(input.max_uploads)?);
    let owner = owner(&find(door, &input.bucket).await?);
    let found = uploads::in_bucket(door, &names::bucket(&input.bucket)?).await?;
    let (prefix, delimiter) = (input.prefix.as_deref().unwrap_or_default(), input.delimiter.as_deref());
    let key_marker = input.key_marker.as_deref().unwrap_or_default();
    let id_marker = input.upload_id_marker.as_deref().filter(|marker| !marker.is_empty());
    // A common prefix is one row without an upload id, so a page that ends on it continues behind all of its keys.
    let mut rows = BTreeMap::new();
    for (key, stat) in &found {
        let Some(rest) = key.strip_prefix(prefix) else { continue };
        let end = delimiter.filter(|text| !text.is_empty()).and_then(|text| Some(rest.find(text)? + text.len()));
        let (key, id) = match end {
            Some(end) => (&key[..prefix.len() + end], None),
            None => (key.as_str(), Some(stat.upload_id.to_string())),
        };
        if key > key_marker || (key == key_marker && id_marker.is_some() && id.as_deref() > id_marker) {
            rows.insert((key, id), uploads::initiated(&stat.upload));
        }
    }
    let length = usize::try_from(limit).unwrap_or(0);
    let next = rows.keys().take(length).next_back().filter(|_| rows.len() > length).cloned();
    let (mut listed, mut groups) = (Vec::new(), Vec::new());
    for ((key, upload_id), initiated) in rows.into_iter().take(length) {
        let key = Some(written.text(key.to_owned()));
        if upload_id.is_none() {
            groups.push(CommonPrefix { prefix: key });
            continue;
        }
        listed.push(MultipartUpload {
            initiated: Some(stamp(initiated)),
            initiator: Some(Initiator { display_name: owner.display_name.clone(), id: owner.id.clone() }),
            key,
            owner: Some(owner.clone()),
            storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
            upload_id,
            ..MultipartUpload::default()
        });
    }
    Ok(ListMultipartUploadsOutput {
        bucket: Some(input.bucket),
        common_prefixes: Some(groups),
        delimiter: input.delimiter.map(|text| written.text(text)),
        encoding_type: input.encoding_type,
        is_truncated: Some(next.is_some()),
        key_marker: input.key_marker.map(|text| written.text(text)),
        max_uploads: Some(limit),
        next_key_marker: next.as_ref().map(|(key, _)| written.text((*key).to_owned())),
        next_upload_id_marker: next.and_then(|(_, id)| id),
        prefix: input.prefix.map(|text| written.text(text)),
        request_charged: None,
        upload_id_marker: input.upload_id_marker,
        uploads: Some(listed),
    })
}
