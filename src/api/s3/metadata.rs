//! An object's stored headers, user metadata, tags and checksum.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue};
use s3s::dto::{ChecksumType, GetObjectOutput, HeadObjectOutput, Metadata, Tag};
use s3s::{S3Error, S3Result, s3_error};

use super::etag;
use super::time::timestamp;
use crate::headers::dates::parse_seconds;
use ringmaster_domain::attributes::{ClientChecksum, NamedText, VersionAttributes};
use ringmaster_domain::response::{ContentStat, Stat};

/// Assigns a checksum to the output field for its algorithm.
macro_rules! put_checksum {
    ($into:expr, $algorithm:expr, $value:expr) => {
        match $algorithm {
            ringmaster_domain::attributes::ChecksumKind::Crc32 => $into.checksum_crc32 = $value,
            ringmaster_domain::attributes::ChecksumKind::Crc32c => $into.checksum_crc32c = $value,
            ringmaster_domain::attributes::ChecksumKind::Crc64Nvme => $into.checksum_crc64nvme = $value,
            ringmaster_domain::attributes::ChecksumKind::Sha1 => $into.checksum_sha1 = $value,
            ringmaster_domain::attributes::ChecksumKind::Sha256 => $into.checksum_sha256 = $value,
        }
    };
}
pub(super) use put_checksum;

const METADATA_PREFIX: &str = "x-amz-meta-";
const CACHE_CONTROL: &str = "cache-control";
const CONTENT_DISPOSITION: &str = "content-disposition";
const CONTENT_ENCODING: &str = "content-encoding";
const CONTENT_LANGUAGE: &str = "content-language";
const EXPIRES: &str = "expires";
const REDIRECT: &str = "x-amz-website-redirect-location";
/// The headers, besides user metadata, that are stored and returned unchanged.
const STORED_HEADERS: [&str; 6] =
    [CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_ENCODING, CONTENT_LANGUAGE, EXPIRES, REDIRECT];
/// The header in which rclone and other tools send the modification time, in fractional seconds.
const MTIME: &str = "x-amz-meta-mtime";
/// The media type of an object that is stored without one.
const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";
/// Amazon's limits on the number of tags, and on the characters in a tag's key and value.
const MAX_TAGS: usize = 10;
const MAX_TAG_KEY_CHARS: usize = 128;
const MAX_TAG_VALUE_CHARS: usize = 256;

/// Whether a header is user metadata.
pub(super) fn is_metadata(name: &str) -> bool {
    name.starts_with(METADATA_PREFIX)
}

/// Whether a header only describes the object. Such a header is text, which s3s must not parse.
pub(super) fn is_descriptive(name: &str) -> bool {
    is_metadata(name) || STORED_HEADERS.contains(&name) || matches!(name, "content-type" | "x-amz-tagging")
}

/// The text of a descriptive header. Repeated lines are joined, and tabs, which cannot be stored, become spaces.
pub(super) fn text(headers: &HeaderMap, name: &str) -> Option<String> {
    let line = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).replace('\t', " ");
    let lines: Vec<String> = headers.get_all(name).iter().map(line).collect();
    (!lines.is_empty()).then(|| lines.join(","))
}

/// The user metadata of a request.
pub(super) fn user_metadata(headers: &HeaderMap) -> Metadata {
    let entry = |name: &str| Some((name.strip_prefix(METADATA_PREFIX)?.to_owned(), text(headers, name)?));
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
pub(super) fn attributes(headers: &HeaderMap, metadata: Option<Metadata>, tags: Vec<NamedText>) -> VersionAttributes {
    let is_framing = |coding: &str| coding.trim().eq_ignore_ascii_case("aws-chunked");
    let stored_header = |name: &&str| {
        let mut value = text(headers, name)?;
        // The framing of the request body is not an encoding of the object.
        if *name == CONTENT_ENCODING {
            value =
                value.split(',').filter(|coding| !is_framing(coding)).collect::<Vec<_>>().join(",").trim().to_owned();
        }
        (!value.is_empty()).then(|| NamedText { name: (*name).to_owned(), value })
    };
    let metadata = metadata.unwrap_or_default().into_iter();
    let metadata = metadata.map(|(name, value)| NamedText { name: format!("{METADATA_PREFIX}{name}"), value });
    let mut headers: Vec<NamedText> = STORED_HEADERS.iter().filter_map(stored_header).chain(metadata).collect();
    headers.sort_by(|one, other| one.name.cmp(&other.name));
    let mtime = headers.iter().find(|header| header.name == MTIME).and_then(|header| parse_seconds(&header.value));
    VersionAttributes { mtime, headers, tags, ..VersionAttributes::default() }
}

/// The media type that a request gives its object.
pub(super) fn media_type(declared: Option<String>) -> String {
    declared.filter(|declared| !declared.is_empty()).unwrap_or_else(|| DEFAULT_CONTENT_TYPE.to_owned())
}

/// Moves the user metadata of a response into `headers` as UTF-8. s3s would encode it by RFC 2047, as Amazon does.
pub(super) fn send_unencoded(output: &mut GetObjectOutput, headers: &mut HeaderMap) -> S3Result<()> {
    for (name, value) in output.metadata.take().unwrap_or_default() {
        let name = http::HeaderName::try_from(format!("{METADATA_PREFIX}{name}")).map_err(S3Error::internal_error)?;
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
        (1..=MAX_TAG_KEY_CHARS).contains(&tag.name.chars().count()) && tag.value.chars().count() <= MAX_TAG_VALUE_CHARS
    };
    if names.len() != tags.len() || tags.len() > MAX_TAGS || !tags.iter().all(fits) {
        return Err(s3_error!(
            InvalidTag,
            "an object can have at most {MAX_TAGS} tags, with unique names of 1 to {MAX_TAG_KEY_CHARS} characters and \
             values of at most {MAX_TAG_VALUE_CHARS}"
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
    let defaults = VersionAttributes::default();
    let attrs = content.attributes.as_deref().unwrap_or(&defaults);
    let header =
        |name: &str| attrs.headers.iter().find(|header| header.name == name).map(|header| header.value.clone());
    let metadata = attrs
        .headers
        .iter()
        .filter_map(|header| Some((header.name.strip_prefix(METADATA_PREFIX)?.to_owned(), header.value.clone())));
    let mut metadata: Metadata = metadata.collect();
    // A file uploaded through another API reports its modification time too.
    if let Some(mtime) = attrs.mtime {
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
        last_modified: Some(timestamp(stat.modified_at)),
        metadata: Some(metadata).filter(|metadata| !metadata.is_empty()),
        tag_count: i32::try_from(attrs.tags.len()).ok().filter(|count| *count > 0),
        website_redirect_location: header(REDIRECT),
        ..GetObjectOutput::default()
    };
    if let Some(checksum) = attrs.checksums.first().filter(|_| with_checksum) {
        let (value, kind) = format_checksum(checksum, attrs.parts);
        put_checksum!(output, checksum.algorithm, Some(value));
        output.checksum_type = Some(kind);
    }
    output
}

/// Formats a checksum in base64. A composite checksum ends in a dash and the part count.
pub(super) fn format_checksum(checksum: &ClientChecksum, parts: u32) -> (String, ChecksumType) {
    let value = STANDARD.encode(&checksum.value);
    if checksum.composite {
        (format!("{value}-{parts}"), ChecksumType::from_static(ChecksumType::COMPOSITE))
    } else {
        (value, ChecksumType::from_static(ChecksumType::FULL_OBJECT))
    }
}

/// Converts a `GetObject` output to a `HeadObject` output.
pub(super) fn to_head_output(output: GetObjectOutput) -> HeadObjectOutput {
    HeadObjectOutput {
        accept_ranges: output.accept_ranges,
        checksum_crc32: output.checksum_crc32,
        checksum_crc32c: output.checksum_crc32c,
        checksum_crc64nvme: output.checksum_crc64nvme,
        checksum_sha1: output.checksum_sha1,
        checksum_sha256: output.checksum_sha256,
        checksum_type: output.checksum_type,
        content_disposition: output.content_disposition,
        content_encoding: output.content_encoding,
        content_language: output.content_language,
        content_length: output.content_length,
        content_range: output.content_range,
        content_type: output.content_type,
        e_tag: output.e_tag,
        last_modified: output.last_modified,
        metadata: output.metadata,
        expiration: output.expiration,
        object_lock_legal_hold_status: output.object_lock_legal_hold_status,
        object_lock_mode: output.object_lock_mode,
        object_lock_retain_until_date: output.object_lock_retain_until_date,
        parts_count: output.parts_count,
        version_id: output.version_id,
        website_redirect_location: output.website_redirect_location,
        ..HeadObjectOutput::default()
    }
}

#[cfg(test)]
mod tests;
