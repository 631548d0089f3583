//! Lists objects and unfinished multipart uploads by their keys.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};

use super::buckets::check_exists;
use super::error::{S3ResourceKind, to_s3};
use super::listed_metadata::{self, ListedMetadata};
use super::owners::ObjectOwners;
use super::session::S3Session;
use super::time::timestamp;
use super::{etag, folders, names, uploads, version_ids};
use ringmaster_directory::error::ApiError;
use ringmaster_domain::query::{ObjectListQuery, ObjectPage};
use ringmaster_domain::response::Stat;
use ringmaster_protocol::problem::Code;

/// The default and maximum number of objects and prefixes per page.
const MAX_KEYS: i32 = 1000;
/// The bytes of a key to percent-encode for `encoding-type=url`.
const KEY_ENCODE_SET: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'*');

/// Whether the keys in a listing are URL-encoded.
#[derive(Clone, Copy)]
struct ListingKeyEncoding {
    encoded: bool,
}

impl ListingKeyEncoding {
    fn new(requested: Option<&EncodingType>) -> S3Result<Self> {
        match requested.map(EncodingType::as_str) {
            None | Some("") => Ok(Self { encoded: false }),
            Some(EncodingType::URL) => Ok(Self { encoded: true }),
            Some(_) => Err(s3_error!(InvalidArgument, "the encoding type must be \"url\", or omitted")),
        }
    }

    fn text(self, text: String) -> String {
        if self.encoded { utf8_percent_encode(&text, KEY_ENCODE_SET).to_string() } else { text }
    }
}

fn page_limit(requested: Option<i32>) -> S3Result<i32> {
    match requested.unwrap_or(MAX_KEYS) {
        0.. => Ok(requested.unwrap_or(MAX_KEYS).min(MAX_KEYS)),
        _ => Err(s3_error!(InvalidArgument, "the page size must not be negative: a page has up to {MAX_KEYS} entries")),
    }
}

fn listing_error(error: ApiError) -> S3Error {
    match error.code {
        // A top-level file is not a bucket.
        Code::InvalidRequest => names::no_bucket(),
        _ => to_s3(error, S3ResourceKind::Bucket),
    }
}

async fn page(session: &S3Session, bucket: &str, query: ObjectListQuery) -> S3Result<ObjectPage> {
    session.caller.objects(session.at(&names::bucket(bucket)?), query).await.map_err(listing_error)
}

fn tag_and_size(stat: &Stat) -> (Option<ETag>, Option<i64>) {
    let (tag, size) = stat.content.as_ref().map_or_else(|| (folders::tag(), 0), |it| (etag::of(it), it.size));
    (Some(tag), i64::try_from(size).ok())
}

async fn page_entries(
    session: &S3Session,
    page: &ObjectPage,
    encoding: ListingKeyEncoding,
    with_owner: bool,
) -> S3Result<(Vec<Object>, Vec<CommonPrefix>)> {
    let owned = page.objects.iter().filter(|_| with_owner).map(|object| &object.stat).collect();
    let owners = ObjectOwners::of_objects(session, owned).await?;
    let object = |found: &ringmaster_domain::query::ListedObject| {
        let (e_tag, size) = tag_and_size(&found.stat);
        Object {
            e_tag,
            key: Some(encoding.text(found.key.clone())),
            last_modified: Some(timestamp(found.stat.modified_at)),
            owner: with_owner.then(|| owners.object(&found.stat)),
            size,
            storage_class: Some(ObjectStorageClass::from_static(ObjectStorageClass::STANDARD)),
            ..Object::default()
        }
    };
    let groups = page.groups.iter().map(|group| CommonPrefix { prefix: Some(encoding.text(group.clone())) });
    Ok((page.objects.iter().map(object).collect(), groups.collect()))
}

pub(super) async fn list(session: &S3Session, mut input: ListObjectsInput) -> S3Result<ListObjectsOutput> {
    input.delimiter = input.delimiter.filter(|text| !text.is_empty());
    let (encoding, limit) = (ListingKeyEncoding::new(input.encoding_type.as_ref())?, page_limit(input.max_keys)?);
    let query = ObjectListQuery {
        prefix: input.prefix.clone().unwrap_or_default(),
        delimiter: input.delimiter.clone(),
        after: input.marker.clone().unwrap_or_default(),
        limit: usize::try_from(limit).unwrap_or(0),
    };
    let page = page(session, &input.bucket, query).await?;
    let (objects, groups) = page_entries(session, &page, encoding, true).await?;
    Ok(ListObjectsOutput {
        common_prefixes: Some(groups),
        contents: Some(objects),
        delimiter: input.delimiter.map(|text| encoding.text(text)),
        encoding_type: input.encoding_type,
        is_truncated: Some(page.next.is_some()),
        marker: Some(encoding.text(input.marker.unwrap_or_default())),
        max_keys: Some(limit),
        name: Some(input.bucket),
        next_marker: page.next.map(|next| encoding.text(next)),
        prefix: Some(encoding.text(input.prefix.unwrap_or_default())),
        request_charged: None,
    })
}

pub(super) async fn list_v2(
    session: &S3Session,
    request: S3Request<ListObjectsV2Input>,
) -> S3Result<S3Response<ListObjectsV2Output>> {
    Ok(session
        .with_deadline(page_v2(session, request.input, listed_metadata::is_requested(&request.uri)))
        .await?
        .output)
}

async fn page_v2(
    session: &S3Session,
    mut input: ListObjectsV2Input,
    with_metadata: bool,
) -> S3Result<S3Response<ListObjectsV2Output>> {
    input.delimiter = input.delimiter.filter(|text| !text.is_empty());
    let (encoding, limit) = (ListingKeyEncoding::new(input.encoding_type.as_ref())?, page_limit(input.max_keys)?);
    let after = match input.continuation_token.as_ref().filter(|token| !token.is_empty()) {
        Some(token) => {
            let text = URL_SAFE_NO_PAD.decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let invalid = || s3_error!(InvalidArgument, "the continuation token is not valid: restart the listing");
            text.filter(|text| !text.is_empty()).ok_or_else(invalid)?
        }
        None => input.start_after.clone().unwrap_or_default(),
    };
    let query = ObjectListQuery {
        prefix: input.prefix.clone().unwrap_or_default(),
        delimiter: input.delimiter.clone(),
        after,
        limit: listed_metadata::page_size(session, limit, with_metadata),
    };
    let page = page(session, &input.bucket, query).await?;
    let (objects, groups) = page_entries(session, &page, encoding, input.fetch_owner == Some(true)).await?;
    let mut response = S3Response::new(ListObjectsV2Output {
        key_count: i32::try_from(objects.len() + groups.len()).ok(),
        common_prefixes: Some(groups),
        contents: Some(objects),
        continuation_token: input.continuation_token,
        delimiter: input.delimiter.map(|text| encoding.text(text)),
        encoding_type: input.encoding_type,
        is_truncated: Some(page.next.is_some()),
        max_keys: Some(limit),
        name: Some(input.bucket),
        next_continuation_token: page.next.map(|next| URL_SAFE_NO_PAD.encode(next)),
        prefix: Some(encoding.text(input.prefix.unwrap_or_default())),
        request_charged: None,
        start_after: input.start_after.map(|text| encoding.text(text)),
    });
    if with_metadata {
        let objects = page.objects.iter().map(|object| (object.key.as_str(), None, &object.stat)).collect();
        response.extensions.insert(ListedMetadata::of(session, "</Contents>", objects).await?);
    }
    Ok(response)
}

/// For each entry of a `ListObjectVersions` page, whether it is a delete marker. s3s writes markers and versions as two
/// lists, but Amazon interleaves them, and minio-go relies on that order.
#[derive(Clone)]
pub(super) struct VersionOrder(Vec<bool>);

impl VersionOrder {
    /// Interleaves the delete markers and versions in the XML response. Returns `None` unless it has both. Searching
    /// for tags is safe, because keys and other text in the document are escaped.
    pub(super) fn apply(&self, document: &[u8]) -> Option<Bytes> {
        let text = std::str::from_utf8(document).ok()?;
        let span = |name: &str| {
            let end = format!("</{name}>");
            Some(text.find(&format!("<{name}>"))?..text.rfind(&end)? + end.len())
        };
        let (markers, versions) = (span("DeleteMarker")?, span("Version")?);
        let mut ordered = [text.get(..markers.start)?, text.get(markers.end..versions.start)?].concat();
        let rest = text.get(versions.end..)?;
        let mut markers = text.get(markers)?.split_inclusive("</DeleteMarker>");
        let mut versions = text.get(versions)?.split_inclusive("</Version>");
        for is_marker in &self.0 {
            ordered.push_str(if *is_marker { markers.next()? } else { versions.next()? });
        }
        Some((ordered + rest).into())
    }
}

/// `ListObjectVersions`.
pub(super) async fn versions(
    session: &S3Session,
    request: S3Request<ListObjectVersionsInput>,
) -> S3Result<S3Response<ListObjectVersionsOutput>> {
    Ok(session
        .with_deadline(version_page(session, request.input, listed_metadata::is_requested(&request.uri)))
        .await?
        .output)
}

async fn version_page(
    session: &S3Session,
    input: ListObjectVersionsInput,
    with_metadata: bool,
) -> S3Result<S3Response<ListObjectVersionsOutput>> {
    let (encoding, limit) = (ListingKeyEncoding::new(input.encoding_type.as_ref())?, page_limit(input.max_keys)?);
    let query = ObjectListQuery {
        prefix: input.prefix.unwrap_or_default(),
        delimiter: input.delimiter.filter(|text| !text.is_empty()),
        after: input.key_marker.unwrap_or_default(),
        limit: listed_metadata::page_size(session, limit, with_metadata),
    };
    let after = version_ids::parse(input.version_id_marker.as_deref())?;
    if after.is_some() && query.after.is_empty() {
        return Err(s3_error!(InvalidArgument, "a version-id-marker needs a key-marker"));
    }
    let bucket = session.at(&names::bucket(&input.bucket)?);
    let page = session.caller.object_versions(bucket, query.clone(), after).await.map_err(listing_error)?;
    let owners =
        ObjectOwners::of_objects(session, page.versions.iter().map(|(_, found)| &found.stat).collect()).await?;
    let mut extensions = http::Extensions::new();
    extensions.insert(VersionOrder(page.versions.iter().map(|(_, found)| found.is_marker).collect()));
    if with_metadata {
        let objects = (page.versions.iter().filter(|(_, found)| !found.is_marker))
            .map(|(key, found)| (key.as_str(), Some(found.id), &found.stat))
            .collect();
        extensions.insert(ListedMetadata::of(session, "</Version>", objects).await?);
    }
    let (mut listed, mut markers) = (Vec::new(), Vec::new());
    for (key, found) in page.versions {
        let (key, version_id) = (Some(encoding.text(key)), Some(version_ids::text(found.id)));
        let (is_latest, owner) = (Some(found.is_latest), Some(owners.object(&found.stat)));
        let last_modified = Some(timestamp(found.stat.modified_at));
        if found.is_marker {
            markers.push(DeleteMarkerEntry { is_latest, key, last_modified, owner, version_id });
            continue;
        }
        let (e_tag, size) = tag_and_size(&found.stat);
        listed.push(ObjectVersion {
            e_tag,
            is_latest,
            key,
            last_modified,
            owner,
            size,
            storage_class: Some(ObjectVersionStorageClass::from_static(ObjectVersionStorageClass::STANDARD)),
            version_id,
            ..ObjectVersion::default()
        });
    }
    let groups = page.groups.into_iter().map(|group| CommonPrefix { prefix: Some(encoding.text(group)) });
    let output = ListObjectVersionsOutput {
        common_prefixes: Some(groups.collect()),
        delete_markers: Some(markers),
        delimiter: query.delimiter.map(|text| encoding.text(text)),
        encoding_type: input.encoding_type,
        is_truncated: Some(page.next.is_some()),
        key_marker: Some(encoding.text(query.after)),
        max_keys: Some(limit),
        name: Some(input.bucket),
        next_version_id_marker: page.next.as_ref().map(|(_, id)| version_ids::text(*id)),
        next_key_marker: page.next.map(|(key, _)| encoding.text(key)),
        prefix: Some(encoding.text(query.prefix)),
        request_charged: None,
        version_id_marker: Some(input.version_id_marker.unwrap_or_default()),
        versions: Some(listed),
    };
    let mut response = S3Response::new(output);
    response.extensions = extensions;
    Ok(response)
}

/// `ListMultipartUploads`, ordered by key and then by upload id.
pub(super) async fn multipart_uploads(
    session: &S3Session,
    input: ListMultipartUploadsInput,
) -> S3Result<ListMultipartUploadsOutput> {
    let (encoding, limit) = (ListingKeyEncoding::new(input.encoding_type.as_ref())?, page_limit(input.max_uploads)?);
    check_exists(session, &input.bucket).await?;
    let found = uploads::in_bucket(session, &names::bucket(&input.bucket)?).await?;
    let owners = ObjectOwners::of_uploads(session, found.iter().map(|(_, it)| &it.upload).collect()).await?;
    let (prefix, delimiter) = (input.prefix.as_deref().unwrap_or_default(), input.delimiter.as_deref());
    let key_marker = input.key_marker.as_deref().unwrap_or_default();
    let id_marker = input.upload_id_marker.as_deref().filter(|marker| !marker.is_empty());
    // A common prefix is one row without an upload id. If a page ends with it, the next page therefore starts after all
    // keys with that prefix.
    let mut rows = BTreeMap::new();
    for (key, stat) in &found {
        let Some(rest) = key.strip_prefix(prefix) else { continue };
        let end = delimiter.filter(|text| !text.is_empty()).and_then(|text| Some(rest.find(text)? + text.len()));
        let (key, id) = match end {
            Some(end) => (&key[..prefix.len() + end], None),
            None => (key.as_str(), Some(stat.upload_id.to_string())),
        };
        if key > key_marker || (key == key_marker && id_marker.is_some() && id.as_deref() > id_marker) {
            rows.insert((key, id), &stat.upload);
        }
    }
    let length = usize::try_from(limit).unwrap_or(0);
    let next = rows.keys().take(length).next_back().filter(|_| rows.len() > length).cloned();
    let (mut listed, mut groups) = (Vec::new(), Vec::new());
    for ((key, upload_id), upload) in rows.into_iter().take(length) {
        let key = Some(encoding.text(key.to_owned()));
        if upload_id.is_none() {
            groups.push(CommonPrefix { prefix: key });
            continue;
        }
        let (owner, initiator) = owners.upload(upload);
        listed.push(MultipartUpload {
            initiated: Some(timestamp(uploads::initiated(upload))),
            initiator: Some(initiator),
            key,
            owner: Some(owner),
            storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
            upload_id,
            ..MultipartUpload::default()
        });
    }
    Ok(ListMultipartUploadsOutput {
        bucket: Some(input.bucket),
        common_prefixes: Some(groups),
        delimiter: input.delimiter.map(|text| encoding.text(text)),
        encoding_type: input.encoding_type,
        is_truncated: Some(next.is_some()),
        key_marker: input.key_marker.map(|text| encoding.text(text)),
        max_uploads: Some(limit),
        next_key_marker: next.as_ref().map(|(key, _)| encoding.text((*key).to_owned())),
        next_upload_id_marker: next.and_then(|(_, id)| id),
        prefix: input.prefix.map(|text| encoding.text(text)),
        request_charged: None,
        upload_id_marker: input.upload_id_marker,
        uploads: Some(listed),
    })
}
