//! The actions of S3's policy language.

use super::pattern::matches;
use crate::record::declare::numbered;
use crate::rows::PolicyPattern;

macro_rules! actions {
    ($($(#[$meta:meta])* $variant:ident = $number:literal),* $(,)?) => {
        numbered! {
            /// An S3 action, under Amazon's name for its permission.
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
            pub enum Action as "action" {
                $($(#[$meta])* $variant = $number,)*
            }
        }

        impl Action {
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            const fn variant(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)*
                }
            }
        }
    };
}

actions! {
    GetObject = 1,
    GetObjectVersion = 2,
    PutObject = 3,
    DeleteObject = 4,
    DeleteObjectVersion = 5,
    AbortMultipartUpload = 6,
    ListMultipartUploadParts = 7,
    GetObjectAcl = 8,
    GetObjectVersionAcl = 9,
    PutObjectAcl = 10,
    PutObjectVersionAcl = 11,
    /// Sending, with a new object, an ACL that gives others access. Policies call it `PutObjectAcl`, but the ACL of the
    /// object that is overwritten is not consulted.
    PutNewObjectAcl = 12,
    GetObjectTagging = 13,
    GetObjectVersionTagging = 14,
    PutObjectTagging = 15,
    PutObjectVersionTagging = 16,
    DeleteObjectTagging = 17,
    DeleteObjectVersionTagging = 18,
    GetObjectAttributes = 19,
    GetObjectVersionAttributes = 20,
    GetObjectRetention = 21,
    PutObjectRetention = 22,
    GetObjectLegalHold = 23,
    PutObjectLegalHold = 24,
    BypassGovernanceRetention = 25,
    /// Sending tags with a new object. Policies call it `PutObjectTagging`, and an ACL that allows the write allows it
    /// too.
    PutNewObjectTagging = 26,

    ListBucket = 40,
    ListBucketVersions = 41,
    ListBucketMultipartUploads = 42,
    GetBucketLocation = 43,
    DeleteBucket = 44,
    GetBucketAcl = 45,
    PutBucketAcl = 46,
    GetBucketPolicy = 47,
    PutBucketPolicy = 48,
    DeleteBucketPolicy = 49,
    GetBucketPolicyStatus = 50,
    GetBucketVersioning = 51,
    PutBucketVersioning = 52,
    GetBucketCors = 53,
    PutBucketCors = 54,
    GetBucketTagging = 55,
    PutBucketTagging = 56,
    GetLifecycleConfiguration = 57,
    PutLifecycleConfiguration = 58,
    GetBucketObjectLockConfiguration = 59,
    PutBucketObjectLockConfiguration = 60,
    GetBucketOwnershipControls = 61,
    PutBucketOwnershipControls = 62,
    GetBucketPublicAccessBlock = 63,
    PutBucketPublicAccessBlock = 64,
    GetAccelerateConfiguration = 65,
    GetBucketLogging = 66,
    GetBucketNotification = 67,
    GetBucketRequestPayment = 68,
    GetBucketWebsite = 69,
    GetEncryptionConfiguration = 70,
    GetReplicationConfiguration = 71,
    PutBucketNotification = 72,
}

/// Actions of Amazon and MinIO that no request to an existing bucket needs here. Policies may name them.
const OTHER_ACTIONS: &[&str] = &[
    "CreateBucket",
    "DeleteBucketWebsite",
    "ForceDeleteBucket",
    "GetAnalyticsConfiguration",
    "GetIntelligentTieringConfiguration",
    "GetInventoryConfiguration",
    "GetMetricsConfiguration",
    "GetObjectTorrent",
    "GetObjectVersionForReplication",
    "GetObjectVersionTorrent",
    "HeadBucket",
    "ListAllMyBuckets",
    "ListenBucketNotification",
    "ListenNotification",
    "ObjectOwnerOverrideToBucketOwner",
    "PutAccelerateConfiguration",
    "PutAnalyticsConfiguration",
    "PutBucketLogging",
    "PutBucketRequestPayment",
    "PutBucketWebsite",
    "PutEncryptionConfiguration",
    "PutIntelligentTieringConfiguration",
    "PutInventoryConfiguration",
    "PutMetricsConfiguration",
    "PutObjectFanOut",
    "PutReplicationConfiguration",
    "ReplicateDelete",
    "ReplicateObject",
    "ReplicateTags",
    "ResetBucketReplicationState",
    "RestoreObject",
];

impl Action {
    /// The name in policies, without `s3:`. Policies ignore its case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::PutNewObjectAcl => "PutObjectAcl",
            Self::PutNewObjectTagging => "PutObjectTagging",
            _ => self.variant(),
        }
    }

    /// Whether its resource is an object and not the bucket.
    pub fn is_on_object(self) -> bool {
        self < Self::ListBucket
    }

    /// Whether a lower-case pattern of a policy matches it.
    pub fn is_named_by(self, pattern: &PolicyPattern) -> bool {
        matches(pattern, &self.name().to_ascii_lowercase(), None)
    }

    /// Whether it changes nothing.
    pub fn is_read(self) -> bool {
        self.name().starts_with("Get") || self.name().starts_with("List")
    }
}

/// Whether a lower-case pattern matches any known action. A misspelt action in a `Deny` would otherwise protect
/// nothing.
pub fn names_an_action(pattern: &PolicyPattern) -> bool {
    let mut names = Action::ALL.iter().map(|action| action.name()).chain(OTHER_ACTIONS.iter().copied());
    names.any(|name| matches(pattern, &name.to_ascii_lowercase(), None))
}
