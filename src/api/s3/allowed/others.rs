//! Classifies the headers and parameters that an operation does not use. They are ignored, unless they request an
//! effect.

use http::HeaderMap;
use s3s::{S3Error, S3Result, s3_error};

/// Names of headers or parameters. A name that ends in a dash is a prefix.
pub(super) type NamePatterns = &'static [&'static str];

/// The request headers of Amazon's model, without `x-amz-`.
#[rustfmt::skip]
const REQUEST_HEADERS: NamePatterns = &[
    "acl", "bucket-namespace", "bucket-object-lock-enabled", "bucket-object-lock-token", "bypass-governance-retention",
    "checksum-", "client-token", "confirm-remove-self-bucket-access", "copy-source", "copy-source-",
    "create-session-mode", "fwd-", "grant-", "if-match-", "max-parts", "meta-", "metadata-directive", "mfa",
    "mp-object-size", "object-annotation-directive", "object-attributes", "object-if-match", "object-lock-",
    "object-ownership", "optional-object-attributes", "part-number-marker", "rename-source", "rename-source-",
    "request-payer", "request-route", "request-token", "server-side-encryption", "server-side-encryption-",
    "skip-destination-validation", "source-expected-bucket-owner", "storage-class", "tagging", "tagging-directive",
    "trailer", "transition-default-minimum-object-size", "website-redirect-location", "write-offset-bytes",
];
/// The response headers of Amazon's model. Clients such as s3cmd echo the headers of a HEAD response.
#[rustfmt::skip]
const RESPONSE_HEADERS: NamePatterns = &[
    "abort-date", "abort-rule-id", "access-point-alias", "archive-status", "bucket-arn", "bucket-location-",
    "bucket-region", "delete-marker", "expiration", "id-2", "missing-meta", "mp-parts-count", "multipart-upload-status",
    "object-size", "object-version-id", "replication-status", "request-charged", "request-id", "restore",
    "restore-output-path", "tagging-count", "version-id",
];
/// Headers that SDKs and CloudFront add to any request.
const CLIENT_HEADERS: NamePatterns = &["api-version", "cf-", "sdk-", "security-token", "te", "user-agent"];

/// The sub-resources of Amazon's model.
#[rustfmt::skip]
const SUB_RESOURCES: NamePatterns = &[
    "abac", "accelerate", "acl", "analytics", "annotation", "attributes", "cors", "default-storage-class", "delete",
    "encryption", "intelligent-tiering", "inventory", "legal-hold", "lifecycle", "location", "logging",
    "metadataAnnotationTable", "metadataConfiguration", "metadataInventoryTable", "metadataJournalTable",
    "metadataTable", "metrics", "notification", "object-lock", "ownershipControls", "part", "policy", "policyStatus",
    "publicAccessBlock", "renameObject", "replication", "requestPayment", "restore", "retention", "select", "session",
    "tagging", "torrent", "uploads", "versioning", "versions", "website",
];

const CONDITIONS: NamePatterns = &["if-", "x-amz-if-match-"];
const ENCRYPTION: NamePatterns =
    &["x-amz-server-side-encryption", "x-amz-server-side-encryption-", "x-amz-copy-source-server-side-encryption-"];
/// Appending and renaming, and kinds of protection beyond those that are implemented.
const NEW_OBJECT: NamePatterns =
    &["x-amz-write-offset-bytes", "x-amz-rename-source", "x-amz-object-lock-", "x-amz-grant-"];
const SOURCE: NamePatterns = &["x-amz-copy-source-if-", "x-amz-copy-source-range"];
/// The headers with which MinIO's replication sets the date, the ETag and the kind of a version.
const REPLICATION: NamePatterns = &["x-minio-source-"];

pub(super) fn is_listed(lists: &[NamePatterns], name: &str) -> bool {
    let matches = |listed: &&str| if listed.ends_with('-') { name.starts_with(listed) } else { name == *listed };
    lists.iter().any(|list| list.iter().any(matches))
}

/// The headers that would change the result of a write.
fn effects(operation: &str) -> &'static [NamePatterns] {
    match operation {
        "PutObject" => &[CONDITIONS, ENCRYPTION, NEW_OBJECT, REPLICATION, &["content-range"]],
        "CopyObject" => &[CONDITIONS, ENCRYPTION, NEW_OBJECT, REPLICATION, SOURCE],
        "CreateMultipartUpload" => &[CONDITIONS, ENCRYPTION, NEW_OBJECT, REPLICATION],
        // These three operations do not change the object. A conditional header on them can only repeat the upload's
        // condition, so it is ignored.
        "UploadPart" => &[ENCRYPTION, &["content-range"]],
        "UploadPartCopy" => &[ENCRYPTION, SOURCE],
        "AbortMultipartUpload" => &[],
        "CompleteMultipartUpload" => &[CONDITIONS, ENCRYPTION, REPLICATION],
        "DeleteObject" => &[CONDITIONS, REPLICATION],
        "CreateBucket" => &[CONDITIONS, &["x-amz-bucket-namespace", "x-amz-grant-"]],
        "PutBucketAcl" | "PutObjectAcl" => &[CONDITIONS, &["x-amz-grant-"]],
        _ => &[CONDITIONS],
    }
}

/// Checks that a write may ignore the header `name`. An unknown `x-amz-` header is refused, because it may be a new
/// feature: a server that ignored `x-amz-write-offset-bytes` replaced the object that it should have appended to.
pub(super) fn check_ignorable(operation: &str, name: &str, headers: &HeaderMap) -> S3Result<()> {
    let has_no_effect = match name {
        // RFC 9110, section 13.1.
        "if-modified-since" | "if-range" => true,
        "if-unmodified-since" => headers.contains_key("if-match"),
        // This header applies only to `AbortMultipartUpload`.
        "x-amz-if-match-initiated-time" => true,
        "x-amz-bucket-namespace" => headers.get_all(name).iter().all(|value| value == "global"),
        "x-amz-server-side-encryption-bucket-key-enabled" => !is_on(headers, name),
        _ => false,
    };
    let is_known = |rest| is_listed(&[REQUEST_HEADERS, RESPONSE_HEADERS, CLIENT_HEADERS], rest);
    if has_no_effect || (name.strip_prefix("x-amz-").is_none_or(is_known) && !is_listed(effects(operation), name)) {
        return Ok(());
    }
    if is_listed(&[ENCRYPTION], name) {
        return Err(s3_error!(NotImplemented, "server-side encryption is not supported: omit the encryption headers"));
    }
    Err(unimplemented(operation, name))
}

/// Refuses the headers with which MinIO unpacks an uploaded tar file, or reads inside a zip file.
pub(super) fn check_archives(operation: &str, headers: &HeaderMap) -> S3Result<()> {
    let name = match operation {
        "PutObject" => "x-amz-meta-snowball-auto-extract",
        "GetObject" | "HeadObject" | "ListObjectsV2" => "x-minio-extract",
        _ => return Ok(()),
    };
    if is_on(headers, name) { Err(unimplemented(operation, name)) } else { Ok(()) }
}

/// Refuses a read that has encryption headers, as Amazon does for an unencrypted object.
pub(super) fn check_decryption(operation: &str, headers: &HeaderMap) -> S3Result<()> {
    const DECRYPTION: NamePatterns = &["x-amz-server-side-encryption", "x-amz-server-side-encryption-customer-"];
    let reads_object = matches!(operation, "GetObject" | "HeadObject" | "GetObjectAttributes");
    if reads_object && headers.keys().any(|name| is_listed(&[DECRYPTION], name.as_str())) {
        return Err(s3_error!(InvalidRequest, "no object has server-side encryption: omit the encryption headers"));
    }
    Ok(())
}

/// Whether a parameter of a read selects a different operation. Other parameters are harmless: applications often add
/// them to bypass caches.
pub(super) fn selects_operation(operation: &str, name: &str, value: &str) -> bool {
    let minio_parameters: NamePatterns = match operation {
        "GetObject" => &["lambdaArn"],
        "ListBuckets" => &["events"],
        "ListObjects" => &["replication-"],
        _ => &[],
    };
    is_listed(&[minio_parameters], name) || (value.is_empty() && SUB_RESOURCES.contains(&name))
}

/// Whether a query parameter that a write operation does not support might select another operation, target or option.
/// Any word without a value counts, because it may be a new sub-resource, and ignoring it would overwrite or delete the
/// object.
pub(super) fn may_redirect_write(operation: &str, name: &str, value: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    // Amazon leaves the other names that start with `x-` to applications.
    if lower.starts_with("x-") {
        return lower.starts_with("x-amz-");
    }
    let is_word = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'-');
    let selects_target = matches!(&*lower, "annotationname" | "partnumber" | "uploadid" | "versionid");
    // `DELETE bucket/?uploadId=1`, whose key is missing, must not delete the bucket.
    let has_target = operation == "DeleteBucket" || !operation.contains("Bucket");
    SUB_RESOURCES.contains(&name) || (is_word && value.is_empty()) || (selects_target && has_target)
}

/// Whether a Boolean header is present and not `false`.
pub(in crate::s3) fn is_on(headers: &HeaderMap, name: &str) -> bool {
    headers.get_all(name).iter().any(|value| !value.is_empty() && !value.as_bytes().eq_ignore_ascii_case(b"false"))
}

fn unimplemented(operation: &str, name: &str) -> S3Error {
    s3_error!(NotImplemented, "the header {name} is not implemented for {operation}: leave it out")
}
