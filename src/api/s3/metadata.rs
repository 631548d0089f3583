//! An object's stored headers, user metadata, tags and checksum.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue};
use s3s::dto::{ChecksumType, GetObjectOutput, HeadObjectOutput, Metadata, Tag};
use s3s::{S3Error, S3Result, s3_error};

use super::etag;
use super::time::stamp;
use crate::headers::dates::read_seconds;
use ringmaster_domain::attributes::{Attributes, Checksum, NamedText};
use ringmaster_domain::response::{ContentStat, Stat};

/// Assigns a checksum to the output field for its algorithm.
macro_rules! put_checksum {
    ($into:expr, $algorithm:expr, $value:expr) => {
        match $algorithm {
            ringmaster_domain::attributes::Algorithm::Crc32 => $into.checksum_crc32 = $value,
            ringmaster_domain::attributes::Algorithm::Crc32c => $into.checksum_crc32c = $value,
            ringmaster_domain::attributes::Algorithm::Crc64Nvme => $into.checksum_crc64nvme = $value,
            ringmaster_domain::attributes::Algorithm::Sha1 => $into.checksum_sha1 = $value,
            ringmaster_domain::attributes::Algorithm::Sha256 => $into.checksum_sha256 = $value,
        }
    };
}
pub(super) use put_checksum;

const METADATA: &str = "x-amz-meta-";
const CACHE_CONTROL: &str = "cache-control";
const CONTENT_DISPOSITION: &str = "content-disposition";
const CONTENT_ENCODING: &str = "content-encoding";
const CONTENT_LANGUAGE: &str = "content-language";
const EXPIRES: &str = "expires";
const REDIRECT: &str = "x-amz-website-redirect-location";
/// The headers, besides user metadata, that are stored and returned unchanged.
const KEPT: [&str; 6] = [CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_ENCODING, CONTENT_LANGUAGE, EXPIRES, REDIRECT];
/// The header in which rclone and other tools send the modification time, in fractional seconds.
const MTIME: &str = "x-amz-meta-mtime";
/// The media type of an object that is stored without one.
const OCTETS: &str = "binary/octet-stream";
/// Amazon's limits on the number of tags, and on the characters in a tag's key and value.
const MOST_TAGS: usize = 10;
const LONGEST_TAG: usize = 128;
const LONGEST_VALUE: usize = 256;

/// Whether a header is user metadata.
pub(super) fn is_metadata(name: &str) -> bool {
    name.starts_with(METADATA)
}

/// Whether a header only describes the object. Such a header is text, which s3s must not parse.
pub(super) fn is_descriptive(name: &str) -> bool {
    is_metadata(name) || KEPT.contains(&name) || matches!(name, "content-type" | "x-amz-tagging")
}

/// The text of a descriptive header. Repeated lines are joined, and tabs, which cannot be stored, become spaces.
pub(super) fn text(headers: &HeaderMap, name: &str) -> Option<String> {
    let line = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).replace('\t', " ");
    let lines: Vec<String> = headers.get_all(name).iter().map(line).collect();
    (!lines.is_empty()).then(|| lines.join(","))
}

/// The user metadata of a request.
pub(super) fn user_metadata(headers: &HeaderMap) -> Metadata {
    let entry = |name: &str| Some((name.strip_prefix(METADATA)?.to_owned(), text(headers, name)?));
    headers.keys().filter_map(|name| entry(name.as_str())).collect()
}

/// The stored headers that tell caches how long to keep an object. A 304 repeats them (RFC 9110, section 15.4.5).
pub(super) fn cache_headers(content: &ContentStat) -> HeaderMap {
    let stored = |name: &'static str| {
        let header = content.attributes.as_ref()?.headers.iter().find(|header| header.name == name)?;
        Some((http::HeaderName::from_static(name), HeaderValue::from_str(&header.value).ok()?))
    };
    [CACHE_CONTROL, EXPIRES].into_iter().filter_map(stored).collect()
}

/// The attributes that a request gives its object, apart from the media type.
pub(super) fn attributes(headers: &HeaderMap, metadata: Option<Metadata>, tags: Vec<NamedText>) -> Attributes {
    let is_framing = |coding: &str| coding.trim().eq_ignore_ascii_case("aws-chunked");
    let said = |name: &&str| {
        let mut value = text(headers, name)?;
        // The framing of the request body is not an encoding of the object.
        if *name == CONTENT_ENCODING {
            value =
                value.split(',').filter(|coding| !is_framing(coding)).collect::<Vec<_>>().join(",").trim().to_owned();
        }
        (!value.is_empty()).then(|| NamedText { name: (*name).to_owned(), value })
    };
    let metadata = metadata.unwrap_or_default().into_iter();
    let metadata = metadata.map(|(name, value)| NamedText { name: format!("{METADATA}{name}"), value });
    let mut headers: Vec<NamedText> = KEPT.iter().filter_map(said).chain(metadata).collect();
    headers.sort_by(|one, other| one.name.cmp(&other.name));
    let mtime = headers.iter().find(|header| header.name == MTIME).and_then(|header| read_seconds(&header.value));
    Attributes { mtime, headers, tags, ..Attributes::default() }
}

/// The media type that a request gives its object.
pub(super) fn media_type(said: Option<String>) -> String {
    said.filter(|said| !said.is_empty()).unwrap_or_else(|| OCTETS.to_owned())
}

/// Moves the user metadata of a response into `headers` as UTF-8. s3s would encode it by RFC 2047, as Amazon does.
pub(super) fn send_unencoded(output: &mut GetObjectOutput, headers: &mut HeaderMap) -> S3Result<()> {
    for (name, value) in output.metadata.take().unwrap_or_default() {
        let name = http::HeaderName::try_from(format!("{METADATA}{name}")).map_err(S3Error::internal_error)?;
        headers.insert(name, HeaderValue::from_str(&value).map_err(S3Error::internal_error)?);
    }
    Ok(())
}

/// Whether the client is one of MinIO's SDKs that send and read metadata as UTF-8. Other clients fail on such headers.
pub(super) fn reads_utf8(request: &HeaderMap) -> bool {
    let agent = request.get(http::header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.contains(" minio-java/") || agent.contains(" minio-go/"))
}

/// Parses the tags of `x-amz-tagging`, which has the form of a query string.
pub(super) fn read_tags(text: Option<&str>) -> S3Result<Vec<NamedText>> {
    let pairs = url::form_urlencoded::parse(text.unwrap_or_default().as_bytes());
    check_tags(pairs.map(|(name, value)| NamedText { name: name.into_owned(), value: value.into_owned() }).collect())
}

/// Converts and validates the tags of a `Tagging` document.
pub(super) fn tags_of(set: Vec<Tag>) -> S3Result<Vec<NamedText>> {
    check_tags(named_tags(set))
}

pub(super) fn named_tags(set: Vec<Tag>) -> Vec<NamedText> {
    let named = |tag: Tag| NamedText { name: tag.key.unwrap_or_default(), value: tag.value.unwrap_or_default() };
    set.into_iter().map(named).collect()
}

fn check_tags(tags: Vec<NamedText>) -> S3Result<Vec<NamedText>> {
    let mut names: Vec<&str> = tags.iter().map(|tag| tag.name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    let fits = |tag: &NamedText| {
        (1..=LONGEST_TAG).contains(&tag.name.chars().count()) && tag.value.chars().count() <= LONGEST_VALUE
    };
    if names.len() != tags.len() || tags.len() > MOST_TAGS || !tags.iter().all(fits) {
        return Err(s3_error!(
            InvalidTag,
            "an object can have at most {MOST_TAGS} tags, with unique names of 1 to {LONGEST_TAG} characters and \
             values of at most {LONGEST_VALUE}"
        ));
    }
    Ok(tags)
}

/// Converts tags for a response, sorted by name as at Amazon.
pub(super) fn tag_set(tags: &[NamedText]) -> Vec<Tag> {
    let mut tags: Vec<&NamedText> = tags.iter().collect();
    tags.sort_by(|one, other| one.name.cmp(&other.name));
    tags.iter().map(|tag| Tag { key: Some(tag.name.clone()), value: Some(tag.value.clone()) }).collect()
}

/// The response headers of an object, apart from its length and its [`cache_headers`].
pub(super) fn head(stat: &Stat, content: &ContentStat, with_checksum: bool) -> GetObjectOutput {
    let nothing = Attributes::default();
    let said = content.attributes.as_deref().unwrap_or(&nothing);
    let header = |name: &str| said.headers.iter().find(|header| header.name == name).map(|header| header.value.clone());
    let metadata = said
        .headers
        .iter()
        .filter_map(|header| Some((header.name.strip_prefix(METADATA)?.to_owned(), header.value.clone())));
    let mut metadata: Metadata = metadata.collect();
    // A file uploaded through another API reports its modification time too.
    if let Some(mtime) = said.mtime {
        let time = || format!("{}.{:03}", mtime.0 / 1000, mtime.0 % 1000);
        metadata.entry("mtime".to_owned()).or_insert_with(time);
    }
    let mut output = GetObjectOutput {
        accept_ranges: Some("bytes".to_owned()),
        content_disposition: header(CONTENT_DISPOSITION),
        content_encoding: header(CONTENT_ENCODING),
        content_language: header(CONTENT_LANGUAGE),
        content_type: Some(media_type(Some(content.content_type.clone()))),
        e_tag: Some(etag::of(content)),
        last_modified: Some(stamp(stat.modified_at)),
        metadata: Some(metadata).filter(|metadata| !metadata.is_empty()),
        tag_count: i32::try_from(said.tags.len()).ok().filter(|count| *count > 0),
        website_redirect_location: header(REDIRECT),
        ..GetObjectOutput::default()
    };
    if let Some(checksum) = said.checksums.first().filter(|_| with_checksum) {
        let (value, kind) = written(checksum, said.parts);
        put_checksum!(output, checksum.algorithm, Some(value));
        output.checksum_type = Some(kind);
    }
    output
}

/// Formats a checksum in base64. A composite checksum ends in a dash and the part count.
pub(super) fn written(checksum: &Checksum, parts: u32) -> (String, ChecksumType) {
    let value = STANDARD.encode(&checksum.value);
    if checksum.composite {
        (format!("{value}-{parts}"), ChecksumType::from_static(ChecksumType::COMPOSITE))
    } else {
        (value, ChecksumType::from_static(ChecksumType::FULL_OBJECT))
    }
}

/// Converts a `GetObject` output to a `HeadObject` output.
pub(super) fn only_head(got: GetObjectOutput) -> HeadObjectOutput {
    HeadObjectOutput {
        accept_ranges: got.accept_ranges,
        checksum_crc32: got.checksum_crc32,
        checksum_crc32c: got.checksum_crc32c,
        checksum_crc64nvme: got.checksum_crc64nvme,
        checksum_sha1: got.checksum_sha1,
        checksum_sha256: got.checksum_sha256,
        checksum_type: got.checksum_type,
        content_disposition: got.content_disposition,
        content_encoding: got.content_encoding,
        content_language: got.content_language,
        content_length: got.content_length,
        content_range: got.content_range,
        content_type: got.content_type,
        e_tag: got.e_tag,
        last_modified: got.last_modified,
        metadata: got.metadata,
        expiration: got.expiration,
        object_lock_legal_hold_status: got.object_lock_legal_hold_status,
        object_lock_mode: got.object_lock_mode,
        object_lock_retain_until_date: got.object_lock_retain_until_date,
        parts_count: got.parts_count,
        version_id: got.version_id,
        website_redirect_location: got.website_redirect_location,
        ..HeadObjectOutput::default()
    }
}

#[cfg(test)]
mod tests;
