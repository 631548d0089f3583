//! Validates the attributes of files.

use std::collections::BTreeSet;

use crate::attributes::{ClientChecksum, NamedText, VersionAttributes};
use crate::rows::{FileVersion, FolderMetadata};
use crate::rule_error::{RuleError, require};
use crate::terms::MAX_PARTS;
use crate::{RejectionKind, Schema, WallTime, iam};

/// Maximum total size of the names and values of headers and tags.
const MAX_BYTES: usize = 8 * 1024;
const MAX_HEADERS: usize = 100;
/// S3's limits for tags. Lengths are in characters.
const MAX_TAGS: usize = 10;
const MAX_TAG_NAME: usize = 128;
const MAX_TAG_VALUE: usize = 256;
/// The end of the year 9999, the latest time that can be formatted.
pub(super) const MAX_TIME: WallTime = WallTime(253_402_300_799_999);
/// The start of the year 2200, so that the longest lifecycle period still ends before [`MAX_TIME`].
const MAX_IMPORTED_TIME: WallTime = WallTime(7_258_118_400_000);

/// Validates a version's content type and attributes.
pub(crate) fn check_version_metadata(file: &FileVersion) -> Result<(), RuleError> {
    super::check_content_type(&file.content_type)?;
    check_attributes(file.attributes.as_deref())
}

/// A folder object's metadata has the same limits as a file's. It can have an object lock from schema 3 on.
pub(crate) fn check_folder(metadata: &FolderMetadata, schema: Option<Schema>) -> Result<(), RuleError> {
    super::check_content_type(&metadata.content_type)?;
    let locked = metadata.attributes.as_deref().is_some_and(VersionAttributes::has_object_lock);
    require(
        !locked || schema >= Some(Schema::THIRD),
        RejectionKind::InvalidRequest,
        "a folder object has no versions and cannot have an object lock",
    )?;
    check_attributes(metadata.attributes.as_deref())
}

pub(crate) fn check_attributes(attributes: Option<&VersionAttributes>) -> Result<(), RuleError> {
    let Some(attributes) = attributes else { return Ok(()) };
    let invalid = RejectionKind::InvalidRequest;
    let VersionAttributes { mtime, md5, parts, headers, checksums, tags, acl, retain_until, .. } = attributes;
    acl.as_ref().map_or(Ok(()), iam::check_acl)?;
    let detail = "the retain-until date is after the year 9999: correct it";
    require(retain_until.is_none_or(|retain| retain.date <= MAX_TIME), invalid, detail)?;
    require(
        mtime.is_none_or(|at| at <= MAX_TIME),
        invalid,
        "the file's modification time is after the year 9999: correct it",
    )?;
    let is_dated = attributes.origin.as_ref().is_none_or(|origin| origin.modified_at < MAX_IMPORTED_TIME);
    require(is_dated, invalid, "the date of an imported object must be before the year 2200: correct it")?;
    let has_valid_parts = *parts <= MAX_PARTS && (*parts == 0 || md5.is_some());
    require(
        has_valid_parts,
        invalid,
        "a file can have at most 10000 parts, and a part count requires an MD5 of the parts",
    )?;
    require(
        headers.len() <= MAX_HEADERS,
        invalid,
        "a file can have at most 100 headers and metadata entries: remove some",
    )?;
    let are_valid = headers.iter().all(|header| is_header_name(&header.name) && is_plain(&header.value));
    require(
        are_valid && are_distinct(headers),
        invalid,
        "a header name is invalid or repeated: send each header once",
    )?;
    check_checksums(checksums)?;
    check_tags(tags)?;
    let bytes: usize = headers.iter().chain(tags).map(|field| field.name.len() + field.value.len()).sum();
    let detail =
        "the headers, metadata and tags of a file are limited to 8 KiB in total: remove some, or store them as a file";
    require(bytes <= MAX_BYTES, invalid, detail)
}

/// A part may have only digests. All other attributes belong to the upload.
pub(crate) fn check_part_attributes(attributes: Option<&VersionAttributes>) -> Result<(), RuleError> {
    check_attributes(attributes)?;
    let digests = attributes.is_none_or(|given| {
        *given
            == VersionAttributes { md5: given.md5, checksums: given.checksums.clone(), ..VersionAttributes::default() }
    });
    require(digests, RejectionKind::InvalidRequest, "a part can have only digests: set other attributes on its upload")
}

fn check_checksums(checksums: &[ClientChecksum]) -> Result<(), RuleError> {
    let mut seen = BTreeSet::new();
    let valid = checksums
        .iter()
        .all(|checksum| checksum.value.len() == checksum.algorithm.length() && seen.insert(checksum.algorithm));
    require(valid, RejectionKind::InvalidRequest, "a checksum has the wrong length for its algorithm, or is repeated")
}

pub(super) fn check_tags(tags: &[NamedText]) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    require(tags.len() <= MAX_TAGS, invalid, "a file can have at most 10 tags: remove some")?;
    let is_valid = |tag: &NamedText| {
        (1..=MAX_TAG_NAME).contains(&tag.name.chars().count())
            && tag.value.chars().count() <= MAX_TAG_VALUE
            && is_plain(&tag.name)
            && is_plain(&tag.value)
    };
    let detail =
        "a tag needs a unique name of 1 to 128 characters and a value of at most 256, without control characters";
    require(tags.iter().all(is_valid) && are_distinct(tags), invalid, detail)
}

/// Whether `name` is an HTTP token in lower case, so that names can be compared exactly.
fn is_header_name(name: &str) -> bool {
    let byte = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !name.is_empty() && name.bytes().all(byte)
}

fn is_plain(text: &str) -> bool {
    !text.chars().any(char::is_control)
}

fn are_distinct(texts: &[NamedText]) -> bool {
    let mut names = BTreeSet::new();
    texts.iter().all(|text| names.insert(&text.name))
}
