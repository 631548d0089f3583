//! The elements of each XML request body. s3s checks their values, and which of them are required or may be repeated.

use ElementContent::{Elements, Ignored, Text, Unimplemented};

/// The name of an element, and what it contains.
pub(super) type ElementSchema = (&'static str, ElementContent);

#[derive(Clone, Copy)]
pub(super) enum ElementContent {
    Text,
    Elements(&'static [ElementSchema]),
    /// A feature of Amazon or MinIO. It is refused unless the element is empty or turns it off.
    Unimplemented,
    /// An element that belongs to responses, but that clients send back in requests. It is dropped.
    Ignored,
}

const TAG: ElementSchema = ("Tag", Elements(&[("Key", Text), ("Value", Text)]));
pub(super) const TAGGING: ElementSchema = ("Tagging", Elements(&[("TagSet", Elements(&[TAG]))]));

const GRANTEE: ElementContent = Elements(&[("DisplayName", Text), ("EmailAddress", Text), ("ID", Text), ("URI", Text)]);
const ACL: &[ElementSchema] = &[
    ("AccessControlList", Elements(&[("Grant", Elements(&[("Grantee", GRANTEE), ("Permission", Text)]))])),
    ("Owner", Elements(&[("DisplayName", Text), ("ID", Text)])),
];
const NEW_BUCKET: &[ElementSchema] =
    &[("Bucket", Unimplemented), ("Location", Unimplemented), ("LocationConstraint", Text), ("Tags", Elements(&[TAG]))];
const CORS_RULE: ElementContent = Elements(&[
    ("AllowedHeader", Text),
    ("AllowedMethod", Text),
    ("AllowedOrigin", Text),
    ("ExposeHeader", Text),
    ("ID", Text),
    ("MaxAgeSeconds", Text),
]);
const DELETED_OBJECT: ElementContent =
    Elements(&[("ETag", Text), ("Key", Text), ("LastModifiedTime", Text), ("Size", Text), ("VersionId", Text)]);
const PART: ElementContent = Elements(&[
    ("ChecksumCRC32", Text),
    ("ChecksumCRC32C", Text),
    ("ChecksumCRC64NVME", Text),
    ("ChecksumSHA1", Text),
    ("ChecksumSHA256", Text),
    ("ETag", Text),
    ("PartNumber", Text),
]);

const EXPIRATION: ElementContent = Elements(&[
    ("Date", Text),
    ("Days", Text),
    ("ExpiredObjectAllVersions", Unimplemented),
    ("ExpiredObjectDeleteMarker", Text),
]);
const LIFECYCLE_FILTER: ElementContent = Elements(&[
    ("And", Elements(&[("ObjectSizeGreaterThan", Text), ("ObjectSizeLessThan", Text), ("Prefix", Text), TAG])),
    ("ObjectSizeGreaterThan", Text),
    ("ObjectSizeLessThan", Text),
    ("Prefix", Text),
    TAG,
]);
const LIFECYCLE_RULE: ElementContent = Elements(&[
    ("AbortIncompleteMultipartUpload", Elements(&[("DaysAfterInitiation", Text)])),
    ("AllVersionsExpiration", Unimplemented),
    ("DelMarkerExpiration", Unimplemented),
    ("Expiration", EXPIRATION),
    ("Filter", LIFECYCLE_FILTER),
    ("ID", Text),
    ("NoncurrentVersionExpiration", Elements(&[("NewerNoncurrentVersions", Text), ("NoncurrentDays", Text)])),
    ("NoncurrentVersionTransition", Unimplemented),
    ("Prefix", Text),
    ("Status", Text),
    ("Transition", Elements(&[("Date", Text), ("Days", Text), ("StorageClass", Text)])),
]);

const FILTER_RULE: ElementSchema = ("FilterRule", Elements(&[("Name", Text), ("Value", Text)]));
const KEY_FILTER: ElementSchema = ("Filter", Elements(&[("S3Key", Elements(&[FILTER_RULE]))]));
const NOTIFICATIONS: &[ElementSchema] = &[
    ("CloudFunctionConfiguration", Elements(&[("CloudFunction", Text), ("Event", Text), KEY_FILTER, ("Id", Text)])),
    ("EventBridgeConfiguration", Elements(&[])),
    ("QueueConfiguration", Elements(&[("Queue", Text), ("Event", Text), KEY_FILTER, ("Id", Text)])),
    ("TopicConfiguration", Elements(&[("Topic", Text), ("Event", Text), KEY_FILTER, ("Id", Text)])),
];

const OBJECT_LOCK: &[ElementSchema] = &[
    ("ObjectLockEnabled", Text),
    ("Rule", Elements(&[("DefaultRetention", Elements(&[("Days", Text), ("Mode", Text), ("Years", Text)]))])),
];
const PUBLIC_ACCESS_BLOCK: &[ElementSchema] = &[
    ("BlockPublicAcls", Text),
    ("BlockPublicPolicy", Text),
    ("IgnorePublicAcls", Text),
    ("RestrictPublicBuckets", Text),
];
const VERSIONING: &[ElementSchema] = &[
    ("ExcludeFolders", Unimplemented),
    ("ExcludedPrefixes", Unimplemented),
    // MinIO's SDK for Python sends `MFADelete` instead of `MfaDelete`.
    ("MFADelete", Unimplemented),
    ("MfaDelete", Text),
    ("Status", Text),
];

/// The root element of an operation's body, if that is XML.
pub(super) fn root(operation: &str) -> Option<ElementSchema> {
    let (name, children): (&'static str, &'static [ElementSchema]) = match operation {
        "CompleteMultipartUpload" => ("CompleteMultipartUpload", &[("Part", PART)]),
        "CreateBucket" => ("CreateBucketConfiguration", NEW_BUCKET),
        "DeleteObjects" => ("Delete", &[("Object", DELETED_OBJECT), ("Quiet", Text)]),
        "PutBucketAcl" | "PutObjectAcl" => ("AccessControlPolicy", ACL),
        "PutBucketCors" => ("CORSConfiguration", &[("CORSRule", CORS_RULE)]),
        "PutBucketLifecycleConfiguration" => {
            ("LifecycleConfiguration", &[("ExpiryUpdatedAt", Ignored), ("Rule", LIFECYCLE_RULE)])
        }
        "PutBucketNotificationConfiguration" => ("NotificationConfiguration", NOTIFICATIONS),
        "PutBucketOwnershipControls" => ("OwnershipControls", &[("Rule", Elements(&[("ObjectOwnership", Text)]))]),
        "PutBucketTagging" | "PutObjectTagging" => return Some(TAGGING),
        "PutBucketVersioning" => ("VersioningConfiguration", VERSIONING),
        "PutObjectLegalHold" => ("LegalHold", &[("Status", Text)]),
        "PutObjectLockConfiguration" => ("ObjectLockConfiguration", OBJECT_LOCK),
        "PutObjectRetention" => ("Retention", &[("Mode", Text), ("RetainUntilDate", Text)]),
        "PutPublicAccessBlock" => ("PublicAccessBlockConfiguration", PUBLIC_ACCESS_BLOCK),
        _ => return None,
    };
    Some((name, Elements(children)))
}
