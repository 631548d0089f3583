//! The operations that are implemented, and the parameters and headers that each one acts on. [`others`] decides
//! whether the rest of a request is ignored or refused.
//!
//! This check is needed because the s3s library ignores unknown headers and sub-resources. For example, it would treat
//! `DELETE key?annotation` as a plain `DELETE`, and delete the object.

mod others;

use std::sync::Arc;

use http::{HeaderMap, HeaderName, Method};
use s3s::{S3Error, S3Result, s3_error};

pub(super) use self::others::is_on;
use self::others::{NamePatterns, is_listed};
use super::body::{is_algorithm, is_checksum_header};
use super::version_ids;

/// Headers that every operation acts on.
const COMMON: NamePatterns =
    &["x-amz-content-sha256", "x-amz-date", "x-amz-decoded-content-length", "x-amz-expected-bucket-owner"];
/// The checksum headers. The prefix matches any algorithm; `check_checksums` later refuses those that cannot be
/// verified.
const CHECKSUMS: NamePatterns = &["x-amz-checksum-", "x-amz-sdk-checksum-algorithm", "x-amz-trailer"];
const ACL: NamePatterns = &[
    "x-amz-acl",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
];
const DESCRIPTION: NamePatterns =
    &["x-amz-meta-", "x-amz-storage-class", "x-amz-tagging", "x-amz-website-redirect-location"];
const OBJECT_LOCK: NamePatterns =
    &["x-amz-object-lock-legal-hold", "x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date"];
const CONDITIONS: NamePatterns = &["if-match", "if-none-match"];
const SOURCE: NamePatterns = &[
    "x-amz-copy-source",
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-unmodified-since",
    "x-amz-source-expected-bucket-owner",
];
const COPY: NamePatterns = &["x-amz-checksum-algorithm", "x-amz-metadata-directive", "x-amz-tagging-directive"];
const BYPASS: NamePatterns = &["x-amz-bypass-governance-retention"];
/// The original date and ETag of a version, from `ringmaster import`.
const IMPORT: NamePatterns = &["x-amz-ringmaster-import"];
/// MinIO's request to delete all versions of a key, and everything below it.
pub(super) const FORCE_DELETE: &str = "x-minio-force-delete";

/// Headers with a fixed set of values.
const ENUMERATIONS: [(&str, NamePatterns); 4] = [
    ("x-amz-checksum-type", &["COMPOSITE", "FULL_OBJECT"]),
    ("x-amz-metadata-directive", &["COPY", "REPLACE"]),
    ("x-amz-tagging-directive", &["COPY", "REPLACE"]),
    ("x-amz-transition-default-minimum-object-size", &["all_storage_classes_128K", "varies_by_storage_class"]),
];

/// The query parameters and the headers of an operation that changes data.
fn write_parameters(operation: &str) -> Option<(NamePatterns, &'static [NamePatterns])> {
    let lists: (NamePatterns, &'static [NamePatterns]) = match operation {
        "CreateBucket" => (&[], &[ACL, CHECKSUMS, &["x-amz-bucket-object-lock-enabled", "x-amz-object-ownership"]]),
        "DeleteBucket" => (&[], &[]),
        "PutBucketCors" => (&["cors"], &[CHECKSUMS]),
        "DeleteBucketCors" => (&["cors"], &[]),
        "PutBucketVersioning" => (&["versioning"], &[CHECKSUMS]),
        "PutObjectLockConfiguration" => (&["object-lock"], &[CHECKSUMS]),
        "PutBucketTagging" => (&["tagging"], &[CHECKSUMS]),
        "DeleteBucketTagging" => (&["tagging"], &[]),
        "PutBucketLifecycleConfiguration" => {
            (&["lifecycle"], &[CHECKSUMS, &["x-amz-transition-default-minimum-object-size"]])
        }
        "DeleteBucketLifecycle" => (&["lifecycle"], &[]),
        "PutBucketNotificationConfiguration" => (&["notification"], &[CHECKSUMS]),
        "PutBucketOwnershipControls" => (&["ownershipControls"], &[CHECKSUMS]),
        "DeleteBucketOwnershipControls" => (&["ownershipControls"], &[]),
        "PutPublicAccessBlock" => (&["publicAccessBlock"], &[CHECKSUMS]),
        "DeletePublicAccessBlock" => (&["publicAccessBlock"], &[]),
        "PutBucketPolicy" => (&["policy"], &[CHECKSUMS, &["x-amz-confirm-remove-self-bucket-access"]]),
        "DeleteBucketPolicy" => (&["policy"], &[]),
        "PutBucketAcl" => (&["acl"], &[ACL, CHECKSUMS]),
        "PutObject" => (&[], &[ACL, OBJECT_LOCK, DESCRIPTION, CHECKSUMS, CONDITIONS, IMPORT]),
        "CopyObject" => (&[], &[ACL, OBJECT_LOCK, DESCRIPTION, SOURCE, COPY, CONDITIONS]),
        "PutObjectAcl" => (&["acl", "versionId"], &[ACL, CHECKSUMS]),
        "PutObjectRetention" => (&["retention", "versionId"], &[CHECKSUMS, BYPASS]),
        "PutObjectLegalHold" => (&["legal-hold", "versionId"], &[CHECKSUMS]),
        "PutObjectTagging" => (&["tagging", "versionId"], &[CHECKSUMS]),
        "DeleteObjectTagging" => (&["tagging", "versionId"], &[]),
        "DeleteObject" => (
            &["versionId"],
            &[BYPASS, IMPORT, &["if-match", "x-amz-if-match-last-modified-time", "x-amz-if-match-size", FORCE_DELETE]],
        ),
        "DeleteObjects" => (&["delete"], &[BYPASS, CHECKSUMS]),
        "CreateMultipartUpload" => (
            &["uploads"],
            &[DESCRIPTION, ACL, OBJECT_LOCK, CONDITIONS, IMPORT, &["x-amz-checksum-algorithm", "x-amz-checksum-type"]],
        ),
        "UploadPart" => (&["partNumber", "uploadId"], &[CHECKSUMS]),
        "UploadPartCopy" => (&["partNumber", "uploadId"], &[SOURCE, &["x-amz-copy-source-range"]]),
        "CompleteMultipartUpload" => (&["uploadId"], &[CONDITIONS, &["x-amz-checksum-", "x-amz-mp-object-size"]]),
        "AbortMultipartUpload" => (&["uploadId"], &[&["x-amz-if-match-initiated-time"]]),
        _ => return None,
    };
    Some(lists)
}

/// The sub-resource of an operation that only reads. It is empty for those that have none.
fn read_subresource(operation: &str) -> Option<&'static str> {
    Some(match operation {
        "ListBuckets" | "HeadBucket" | "ListObjects" | "ListObjectsV2" | "ListParts" | "GetObject" | "HeadObject" => "",
        "ListObjectVersions" => "versions",
        "ListMultipartUploads" => "uploads",
        "GetBucketLocation" => "location",
        "GetBucketCors" => "cors",
        "GetBucketVersioning" => "versioning",
        "GetObjectLockConfiguration" => "object-lock",
        "GetBucketTagging" => "tagging",
        "GetBucketLifecycleConfiguration" => "lifecycle",
        "GetBucketOwnershipControls" => "ownershipControls",
        "GetPublicAccessBlock" => "publicAccessBlock",
        "GetBucketAccelerateConfiguration" => "accelerate",
        "GetBucketEncryption" => "encryption",
        "GetBucketLogging" => "logging",
        "GetBucketNotificationConfiguration" => "notification",
        "GetBucketReplication" => "replication",
        "GetBucketRequestPayment" => "requestPayment",
        "GetBucketWebsite" => "website",
        "GetBucketAcl" => "acl",
        "GetBucketPolicy" => "policy",
        "GetBucketPolicyStatus" => "policyStatus",
        "GetObjectAcl" => "acl",
        "GetObjectAttributes" => "attributes",
        "GetObjectRetention" => "retention",
        "GetObjectLegalHold" => "legal-hold",
        "GetObjectTagging" => "tagging",
        _ => return None,
    })
}

/// Checks that every part of a request that could change its meaning is implemented. `operation` is the one that s3s
/// chose. Returns the headers without those that a write ignores, so that these reach neither its handler nor a
/// policy's conditions.
///
/// # Errors
/// `NotImplemented` for an operation, parameter or header that is not; a client error for an invalid value.
pub(super) fn check(operation: &str, method: &Method, query: &str, sent: &Arc<HeaderMap>) -> S3Result<Arc<HeaderMap>> {
    let unknown = || s3_error!(NotImplemented, "the operation {operation} is not implemented");
    let mut query = url::form_urlencoded::parse(query.as_bytes());
    let mut headers = sent.clone();
    others::check_archives(operation, sent)?;
    if method.is_safe() {
        let subresource = read_subresource(operation).ok_or_else(unknown)?;
        others::check_decryption(operation, sent)?;
        let found =
            query.find(|(name, value)| name != subresource && others::selects_operation(operation, name, value));
        return found.map_or(Ok(headers), |(name, _)| Err(unknown_parameter(method, &name)));
    }
    let (parameters, used) = write_parameters(operation).ok_or_else(unknown)?;
    for (name, value) in query {
        match &*name {
            "x-id" if value != operation => {
                return Err(s3_error!(NotImplemented, "x-id does not match the requested operation, {operation}"));
            }
            "versionId" if parameters.contains(&"versionId") => version_ids::parse(Some(&*value)).map(drop)?,
            name if parameters.contains(&name) || !others::may_redirect_write(operation, name, &value) => {}
            name => return Err(unknown_parameter(method, name)),
        }
    }
    for name in sent.keys().map(HeaderName::as_str).filter(|name| may_change_meaning(name)) {
        let is_used = is_listed(&[COMMON], name) || is_listed(used, name);
        if !is_used || (operation == "CopyObject" && is_taken_from_source(name, sent)) {
            others::check_ignorable(operation, name, sent)?;
            Arc::make_mut(&mut headers).remove(name);
        }
    }
    check_checksums(&headers)?;
    check_values(&headers)?;
    Ok(headers)
}

/// Whether a copy keeps its source's value instead of this header's.
fn is_taken_from_source(name: &str, headers: &HeaderMap) -> bool {
    let directive = match name {
        "x-amz-tagging" => "x-amz-tagging-directive",
        _ if is_listed(&[&["x-amz-meta-", "x-amz-website-redirect-location"]], name) => "x-amz-metadata-directive",
        _ => return false,
    };
    headers.get(directive).is_none_or(|value| value != "REPLACE")
}

fn unknown_parameter(method: &Method, name: &str) -> S3Error {
    s3_error!(NotImplemented, "{method} with the query parameter \"{}\" is not implemented", name.escape_debug())
}

fn may_change_meaning(header: &str) -> bool {
    is_listed(&[&["x-amz-", "x-minio-", "if-", "content-range"]], header)
}

/// The items of a header that may be a list or be repeated.
fn items(headers: &HeaderMap, name: &str) -> Vec<String> {
    let lines = headers.get_all(name).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    lines.map(|item| String::from_utf8_lossy(item.trim_ascii()).into_owned()).collect()
}

fn check_checksums(headers: &HeaderMap) -> S3Result<()> {
    let is_setting =
        |name: &str| matches!(name, "x-amz-checksum-algorithm" | "x-amz-checksum-mode" | "x-amz-checksum-type");
    let sent = headers.keys().map(HeaderName::as_str);
    let sent = sent.filter(|name| name.starts_with("x-amz-checksum-") && !is_setting(name)).map(str::to_owned);
    let values = sent.chain(items(headers, "x-amz-trailer")).filter(|name| !is_checksum_header(name));
    let names = ["x-amz-checksum-algorithm", "x-amz-sdk-checksum-algorithm"].into_iter();
    let names = names.flat_map(|header| items(headers, header)).filter(|name| !is_algorithm(name));
    match values.chain(names).next() {
        None => Ok(()),
        Some(name) => Err(s3_error!(
            NotImplemented,
            "the checksum \"{}\" is not implemented: use CRC32, CRC32C, CRC64NVME, SHA1, SHA256 or Content-MD5",
            name.escape_debug()
        )),
    }
}

/// The accepted storage classes. All are stored in the same way, which meets their guarantees. Archive classes are
/// refused, because they would change how an object is read.
const STORAGE_CLASSES: [&str; 6] =
    ["STANDARD", "STANDARD_IA", "ONEZONE_IA", "REDUCED_REDUNDANCY", "INTELLIGENT_TIERING", "GLACIER_IR"];

fn check_values(headers: &HeaderMap) -> S3Result<()> {
    let is_met = |class: &String| STORAGE_CLASSES.iter().any(|met| met.eq_ignore_ascii_case(class));
    if !items(headers, "x-amz-storage-class").iter().all(is_met) {
        return Err(s3_error!(NotImplemented, "this storage class is not implemented: use STANDARD, or leave it out"));
    }
    if !items(headers, "transfer-encoding").iter().all(|coding| coding.eq_ignore_ascii_case("chunked")) {
        return Err(s3_error!(NotImplemented, "the only Transfer-Encoding that is implemented is chunked"));
    }
    for (header, values) in ENUMERATIONS {
        if !items(headers, header).iter().all(|value| values.contains(&value.as_str())) {
            return Err(s3_error!(InvalidArgument, "{header} must be {}", values.join(" or ")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
