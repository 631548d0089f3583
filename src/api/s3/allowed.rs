//! The operations that are implemented, and the parameters and headers that each one accepts.
//!
//! s3s routes a request with an unknown sub-resource to the plain operation of its method, so `DELETE key?annotation`
//! would delete the object, and it skips unknown headers. These are allow-lists because Amazon keeps adding to the API.

use http::{HeaderMap, Method};
use s3s::{S3Error, S3Result, s3_error};

use super::body::{is_algorithm, is_checksum_header};
use super::metadata::refuse_promises;
use super::version_ids;

/// Names of headers or parameters. One that ends in a dash is a prefix.
type Names = &'static [&'static str];

/// Headers that every operation accepts: those of the signature and the transfer, and those without an effect here.
const COMMON: Names = &[
    "x-amz-content-sha256",
    "x-amz-date",
    "x-amz-decoded-content-length",
    "x-amz-expected-bucket-owner",
    "x-amz-security-token",
    "x-amz-api-version",
    "x-amz-checksum-mode",
    "x-amz-request-payer",
    "x-amz-sdk-checksum-algorithm",
    "x-amz-te",
    "x-amz-user-agent",
    // RFC 9110 defines these for reads, and says that other methods ignore them.
    "if-modified-since",
    "if-range",
];
/// `check_checksums` narrows the prefix down to the algorithms that are verified.
const CHECKSUMS: Names = &["x-amz-checksum-", "x-amz-trailer"];
const ACL: Names = &[
    "x-amz-acl",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
];
const DESCRIPTION: Names = &["x-amz-meta-", "x-amz-storage-class", "x-amz-tagging", "x-amz-website-redirect-location"];
const OBJECT_LOCK: Names =
    &["x-amz-object-lock-legal-hold", "x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date"];
const CONDITIONS: Names = &["if-match", "if-none-match"];
const SOURCE: Names = &[
    "x-amz-copy-source",
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-unmodified-since",
    "x-amz-source-expected-bucket-owner",
];
const COPY: Names = &[
    "x-amz-checksum-algorithm",
    "x-amz-metadata-directive",
    "x-amz-tagging-directive",
    // Objects have no annotations to copy or to leave out.
    "x-amz-object-annotation-directive",
    // s3cmd sends back the headers of its HEAD request.
    "x-amz-tagging-count",
];
/// There is no MFA delete, so its proof changes nothing.
const OVERRIDES: Names = &["x-amz-bypass-governance-retention", "x-amz-mfa"];
/// Clients send the parameters of one kind of listing with another, often without a value.
const LISTING: Names = &[
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "key-marker",
    "list-type",
    "marker",
    "max-keys",
    "max-uploads",
    "prefix",
    "start-after",
    "upload-id-marker",
    "version-id-marker",
];

/// Headers with a fixed set of values.
const ENUMERATIONS: [(&str, Names); 3] = [
    ("x-amz-checksum-type", &["COMPOSITE", "FULL_OBJECT"]),
    ("x-amz-metadata-directive", &["COPY", "REPLACE"]),
    ("x-amz-tagging-directive", &["COPY", "REPLACE"]),
];

/// The query parameters and the headers of an operation that changes data.
fn of_write(operation: &str) -> Option<(Names, &'static [Names])> {
    let lists: (Names, &'static [Names]) = match operation {
        "CreateBucket" => (&[], &[ACL, &["x-amz-bucket-object-lock-enabled", "x-amz-object-ownership"]]),
        "DeleteBucket" => (&[], &[]),
        "PutBucketCors" => (&["cors"], &[CHECKSUMS]),
        "DeleteBucketCors" => (&["cors"], &[]),
        "PutBucketVersioning" => (&["versioning"], &[CHECKSUMS]),
        "PutObjectLockConfiguration" => (&["object-lock"], &[CHECKSUMS, &["x-amz-bucket-object-lock-token"]]),
        "PutBucketTagging" => (&["tagging"], &[CHECKSUMS]),
        "DeleteBucketTagging" => (&["tagging"], &[]),
        // Terraform always sends this header. It concerns transitions only, which are refused.
        "PutBucketLifecycleConfiguration" => {
            (&["lifecycle"], &[CHECKSUMS, &["x-amz-transition-default-minimum-object-size"]])
        }
        "DeleteBucketLifecycle" => (&["lifecycle"], &[]),
        // No test event is sent to a destination in either case.
        "PutBucketNotificationConfiguration" => {
            (&["notification"], &[CHECKSUMS, &["x-amz-skip-destination-validation"]])
        }
        "PutBucketOwnershipControls" => (&["ownershipControls"], &[CHECKSUMS]),
        "DeleteBucketOwnershipControls" => (&["ownershipControls"], &[]),
        "PutPublicAccessBlock" => (&["publicAccessBlock"], &[CHECKSUMS]),
        "DeletePublicAccessBlock" => (&["publicAccessBlock"], &[]),
        "PutBucketPolicy" => (&["policy"], &[CHECKSUMS, &["x-amz-confirm-remove-self-bucket-access"]]),
        "DeleteBucketPolicy" => (&["policy"], &[]),
        "PutBucketAcl" => (&["acl"], &[ACL, CHECKSUMS]),
        "PutObject" => (&[], &[ACL, OBJECT_LOCK, DESCRIPTION, CHECKSUMS, CONDITIONS]),
        "CopyObject" => (&[], &[ACL, OBJECT_LOCK, DESCRIPTION, SOURCE, COPY, CONDITIONS]),
        "PutObjectAcl" => (&["acl", "versionId"], &[ACL, CHECKSUMS]),
        "PutObjectRetention" => (&["retention", "versionId"], &[CHECKSUMS, &["x-amz-bypass-governance-retention"]]),
        "PutObjectLegalHold" => (&["legal-hold", "versionId"], &[CHECKSUMS]),
        "PutObjectTagging" => (&["tagging", "versionId"], &[CHECKSUMS]),
        "DeleteObjectTagging" => (&["tagging", "versionId"], &[]),
        "DeleteObject" => {
            (&["versionId"], &[OVERRIDES, &["if-match", "x-amz-if-match-last-modified-time", "x-amz-if-match-size"]])
        }
        "DeleteObjects" => (&["delete"], &[OVERRIDES, CHECKSUMS]),
        "CreateMultipartUpload" => {
            (&["uploads"], &[DESCRIPTION, ACL, OBJECT_LOCK, &["x-amz-checksum-algorithm", "x-amz-checksum-type"]])
        }
        "UploadPart" => (&["partNumber", "uploadId"], &[CHECKSUMS]),
        "UploadPartCopy" => (&["partNumber", "uploadId"], &[SOURCE, &["x-amz-copy-source-range"]]),
        // minio-go repeats the description that it sent with CreateMultipartUpload.
        "CompleteMultipartUpload" => {
            (&["uploadId"], &[DESCRIPTION, ACL, CONDITIONS, &["x-amz-checksum-", "x-amz-mp-object-size"]])
        }
        "AbortMultipartUpload" => (&["uploadId"], &[&["x-amz-if-match-initiated-time"]]),
        _ => return None,
    };
    Some(lists)
}

/// The query parameters of an operation that only reads.
fn of_read(operation: &str) -> Option<&'static [Names]> {
    let lists: &'static [Names] = match operation {
        "ListBuckets" => &[&["bucket-region", "continuation-token", "max-buckets", "prefix"]],
        "HeadBucket" | "ListObjects" | "ListObjectsV2" => &[LISTING],
        "ListObjectVersions" => &[&["versions"], LISTING],
        "ListMultipartUploads" => &[&["uploads"], LISTING],
        "ListParts" => &[&["uploadId", "max-parts", "part-number-marker", "encoding-type"]],
        "GetBucketLocation" => &[&["location"]],
        "GetBucketCors" => &[&["cors"]],
        "GetBucketVersioning" => &[&["versioning"]],
        "GetObjectLockConfiguration" => &[&["object-lock"]],
        "GetBucketTagging" => &[&["tagging"]],
        // minio-go adds `withUpdatedAt`, which has a value.
        "GetBucketLifecycleConfiguration" => &[&["lifecycle"]],
        "GetBucketOwnershipControls" => &[&["ownershipControls"]],
        "GetPublicAccessBlock" => &[&["publicAccessBlock"]],
        "GetBucketAccelerateConfiguration" => &[&["accelerate"]],
        "GetBucketEncryption" => &[&["encryption"]],
        "GetBucketLogging" => &[&["logging"]],
        "GetBucketNotificationConfiguration" => &[&["notification"]],
        "GetBucketReplication" => &[&["replication"]],
        "GetBucketRequestPayment" => &[&["requestPayment"]],
        "GetBucketWebsite" => &[&["website"]],
        "GetBucketAcl" => &[&["acl"]],
        "GetBucketPolicy" => &[&["policy"]],
        "GetBucketPolicyStatus" => &[&["policyStatus"]],
        "GetObject" | "HeadObject" => &[&["partNumber", "versionId"]],
        "GetObjectAcl" => &[&["acl", "versionId"]],
        "GetObjectAttributes" => &[&["attributes", "versionId"]],
        "GetObjectRetention" => &[&["retention", "versionId"]],
        "GetObjectLegalHold" => &[&["legal-hold", "versionId"]],
        "GetObjectTagging" => &[&["tagging", "versionId"]],
        _ => return None,
    };
    Some(lists)
}

/// Checks that every part of a request that could change its meaning is implemented. `operation` is the one that s3s chose.
///
/// # Errors
/// `NotImplemented` for an operation, parameter or header that is not; a client error for an invalid value.
pub(super) fn check(operation: &str, method: &Method, query: &str, headers: &HeaderMap) -> S3Result<()> {
    let unknown = || s3_error!(NotImplemented, "the operation {operation} is not implemented");
    let mut query = url::form_urlencoded::parse(query.as_bytes());
    if method.is_safe() {
        let known = of_read(operation).ok_or_else(unknown)?;
        // A sub-resource is a word without a value. Other parameters are harmless: applications add them to defeat caches.
        let found = query.find(|(name, value)| {
            value.is_empty() && name.starts_with(|first: char| first.is_ascii_alphabetic()) && !is_listed(known, name)
        });
        return found.map_or(Ok(()), |(name, _)| Err(unknown_parameter(method, &name)));
    }
    let (parameters, allowed) = of_write(operation).ok_or_else(unknown)?;
    for (name, value) in query {
        match &*name {
            "x-id" if value != operation => {
                return Err(s3_error!(NotImplemented, "x-id does not match the requested operation, {operation}"));
            }
            "versionId" if parameters.contains(&"versionId") => version_ids::parse(Some(&*value)).map(drop)?,
            // Amazon leaves names that start with `x-` to applications.
            name if name.starts_with("x-") && !name.to_ascii_lowercase().starts_with("x-amz-") => {}
            name if parameters.contains(&name) => {}
            name => return Err(unknown_parameter(method, name)),
        }
    }
    refuse_promises(headers)?;
    for name in headers.keys().map(http::HeaderName::as_str).filter(|name| changes_meaning(name)) {
        // RFC 9110, section 13.1.4.
        let is_superseded = name == "if-unmodified-since" && headers.contains_key("if-match");
        if !is_superseded && !is_listed(&[COMMON], name) && !is_listed(allowed, name) {
            return Err(s3_error!(
                NotImplemented,
                "the header {name} is not implemented for {operation}: leave it out"
            ));
        }
    }
    check_checksums(headers)?;
    check_values(headers)
}

/// The headers and parameters that an operation accepts but does not act on.
#[derive(Clone, Copy)]
pub(super) struct Ignored(&'static [Names]);

impl Ignored {
    pub(super) fn by(operation: &str, headers: &HeaderMap) -> Self {
        let replaces = |directive| headers.get(directive).is_some_and(|value| value == "REPLACE");
        Self(match operation {
            "HeadBucket" => &[LISTING],
            // The object gets what CreateMultipartUpload has sent.
            "CompleteMultipartUpload" => &[DESCRIPTION, ACL],
            "CopyObject" => match (replaces("x-amz-metadata-directive"), replaces("x-amz-tagging-directive")) {
                (true, true) => &[],
                (true, false) => &[&["x-amz-tagging"]],
                (false, true) => &[&["x-amz-meta-", "x-amz-website-redirect-location"]],
                (false, false) => &[&["x-amz-meta-", "x-amz-website-redirect-location", "x-amz-tagging"]],
            },
            _ => &[],
        })
    }

    pub(super) fn contains(self, name: &str) -> bool {
        is_listed(self.0, name)
    }
}

fn unknown_parameter(method: &Method, name: &str) -> S3Error {
    s3_error!(NotImplemented, "{method} with the query parameter \"{}\" is not implemented", name.escape_debug())
}

fn changes_meaning(header: &str) -> bool {
    header.starts_with("x-amz-") || header.starts_with("if-") || matches!(header, "content-range" | "range")
}

fn is_listed(lists: &[Names], name: &str) -> bool {
    let matches = |listed: &&str| if listed.ends_with('-') { name.starts_with(listed) } else { name == *listed };
    lists.iter().any(|list| list.iter().any(matches))
}

/// The items of a header that may be a list or be repeated.
fn items(headers: &HeaderMap, name: &str) -> Vec<String> {
    let lines = headers.get_all(name).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    lines.map(|item| String::from_utf8_lossy(item.trim_ascii()).into_owned()).collect()
}

fn check_checksums(headers: &HeaderMap) -> S3Result<()> {
    let is_setting =
        |name: &str| matches!(name, "x-amz-checksum-algorithm" | "x-amz-checksum-mode" | "x-amz-checksum-type");
    let sent = headers.keys().map(http::HeaderName::as_str);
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

/// The storage classes whose guarantees the only storage here meets. Archive classes would change how an object is read.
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
