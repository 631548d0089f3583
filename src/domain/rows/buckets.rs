//! The settings of buckets. A bucket is a top-level directory; one without settings has no rows here.

use super::{Acl, BucketPolicy, Lifecycle};
use crate::attributes::{ObjectLockMode, Tags};
use crate::record::declare::{choice, numbered, record};
use crate::{FileId, UserId};

record! {
    /// The small settings, which every request consults. Nodes hold these rows in memory.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct Bucket as "bucket" {
        pub owner: UserId = 1,
        /// Rises with every change of a setting or a document. It is at least the cluster time of that change, so it
        /// does not repeat after all settings were removed.
        pub revision: u64 = 2,
        /// `None` until versioning is first enabled or suspended. It never returns to `None`.
        pub versioning: Option<Versioning> = 3,
        /// Present if object lock is enabled, which needs enabled versioning and cannot be undone.
        pub object_lock: Option<ObjectLockSettings> = 4,
        pub ownership: Option<Ownership> = 5,
        pub public_access_block: Option<PublicAccessBlock> = 6,
        /// `None` is the private ACL.
        pub acl: Option<Acl> = 7,
        /// The cluster-wide name that leads to this bucket.
        pub published: Option<String> = 8,
        pub has_policy: bool = 9,
        /// The policy allows something to everybody.
        pub has_public_policy: bool = 10,
        pub has_cors: bool = 11,
        pub has_lifecycle: bool = 12,
        pub has_tags: bool = 13,
        /// The users who have attached this bucket, so that its published name resolves to it in their requests. Sorted
        /// by id.
        pub attached: Vec<UserId> = 14,
        /// An object has been given a public ACL. Such objects are not counted, so this is never cleared. It also stays
        /// set when the bucket is unpublished, because the ACLs apply again if it is published later.
        pub has_public_objects: bool = 15,
    }
}

impl Bucket {
    /// Whether anything but the published name is set.
    pub fn has_settings(&self) -> bool {
        self.versioning.is_some()
            || self.ownership.is_some()
            || self.public_access_block.is_some()
            || self.acl.is_some()
            || DocumentKind::ALL.into_iter().any(|kind| self.has(kind))
    }

    /// Whether the policy or the ACL grants something to everybody, disregarding public access blocks.
    pub(crate) fn has_public_setting(&self) -> bool {
        self.has_public_policy || self.acl.as_ref().is_some_and(Acl::is_public)
    }

    /// An empty row is not stored.
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_settings() && self.published.is_none() && !self.has_public_objects
    }

    /// Whether a setting is meant for requests that find the bucket by its published name.
    pub(crate) fn needs_name(&self) -> bool {
        self.has_policy || self.has_cors || self.acl.is_some()
    }

    pub(crate) const fn has(&self, kind: DocumentKind) -> bool {
        match kind {
            DocumentKind::Policy => self.has_policy,
            DocumentKind::Cors => self.has_cors,
            DocumentKind::Lifecycle => self.has_lifecycle,
            DocumentKind::Tags => self.has_tags,
        }
    }

    /// Whether the flags are those that this document calls for.
    pub(crate) fn describes(&self, document: &BucketDocument) -> bool {
        let mut expected = self.clone();
        expected.note(document.kind(), Some(document));
        expected == *self
    }

    /// Updates the flags that describe a document.
    pub(crate) fn note(&mut self, kind: DocumentKind, document: Option<&BucketDocument>) {
        let is_present = document.is_some();
        match kind {
            DocumentKind::Policy => {
                self.has_policy = is_present;
                self.has_public_policy = matches!(document, Some(BucketDocument::Policy(policy)) if policy.is_public());
            }
            DocumentKind::Cors => self.has_cors = is_present,
            DocumentKind::Lifecycle => self.has_lifecycle = is_present,
            DocumentKind::Tags => self.has_tags = is_present,
        }
    }
}

record! {
    /// A cluster-wide bucket name.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct PublishedName as "published bucket name" {
        pub owner: UserId = 1,
        /// `None` if the name is only reserved.
        pub bucket: Option<FileId> = 2,
        /// Everybody has had access under this name, so no other user gets it until an admin frees it.
        pub was_public: bool = 3,
    }
}

choice! {
    /// A change of one setting. `None` removes the setting.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum BucketChange as "change of a bucket" {
        Versioning(Versioning) = 1,
        /// Enables object lock, or replaces its default.
        ObjectLock(ObjectLockSettings) = 2,
        Ownership { to: Option<Ownership> = 1 } = 3,
        PublicAccessBlock { to: Option<PublicAccessBlock> = 1 } = 4,
        Acl { to: Option<Acl> = 1 } = 5,
        Policy { to: Option<BucketPolicy> = 1 } = 6,
        Cors { to: Option<Cors> = 1 } = 7,
        Lifecycle { to: Option<Lifecycle> = 1 } = 8,
        Tags { to: Option<Tags> = 1 } = 9,
        /// Publishes the bucket's name cluster-wide.
        Publish = 10,
        Unpublish = 11,
    }
}

impl BucketChange {
    /// The name of the setting, for the audit log. These words never change.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Versioning(Versioning::Enabled) => "versioning enabled",
            Self::Versioning(Versioning::Suspended) => "versioning suspended",
            Self::ObjectLock(_) => "object lock",
            Self::Ownership { .. } => "ownership",
            Self::PublicAccessBlock { .. } => "public access block",
            Self::Acl { .. } => "acl",
            Self::Policy { .. } => "policy",
            Self::Cors { .. } => "cors",
            Self::Lifecycle { .. } => "lifecycle",
            Self::Tags { .. } => "tags",
            Self::Publish => "publish",
            Self::Unpublish => "unpublish",
        }
    }
}

numbered! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Versioning as "versioning" {
        Enabled = 1,
        Suspended = 2,
    }
}

record! {
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct ObjectLockSettings as "object lock settings" {
        /// Applies to new versions that bring no retain-until date of their own.
        pub default: Option<DefaultLock> = 1,
    }
}

record! {
    /// Exactly one of `days` and `years` is above zero.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct DefaultLock as "default object lock" {
        pub mode: ObjectLockMode = 1,
        pub days: u32 = 2,
        pub years: u32 = 3,
    }
}

/// The longest default period of an object lock, as at Amazon.
pub const MAX_LOCK_YEARS: u32 = 100;

impl DefaultLock {
    pub const fn is_valid(self) -> bool {
        (self.days == 0) != (self.years == 0) && self.years <= MAX_LOCK_YEARS && self.days <= MAX_LOCK_YEARS * 365
    }
}

numbered! {
    /// Amazon's ownership controls. `BucketOwnerEnforced` disables ACLs.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Ownership as "object ownership" {
        BucketOwnerEnforced = 1,
        BucketOwnerPreferred = 2,
        ObjectWriter = 3,
    }
}

record! {
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct PublicAccessBlock as "public access block" {
        pub block_public_acls: bool = 1,
        pub ignore_public_acls: bool = 2,
        pub block_public_policy: bool = 3,
        pub restrict_public_buckets: bool = 4,
    }
}

impl PublicAccessBlock {
    /// Blocks what either of the two blocks.
    #[must_use]
    pub const fn or(self, other: Self) -> Self {
        Self {
            block_public_acls: self.block_public_acls || other.block_public_acls,
            ignore_public_acls: self.ignore_public_acls || other.ignore_public_acls,
            block_public_policy: self.block_public_policy || other.block_public_policy,
            restrict_public_buckets: self.restrict_public_buckets || other.restrict_public_buckets,
        }
    }
}

choice! {
    /// A large setting, which is read only when it is needed.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum BucketDocument as "bucket document" {
        Policy(BucketPolicy) = 1,
        Cors(Cors) = 2,
        Lifecycle(Lifecycle) = 3,
        Tags(Tags) = 4,
    }
}

/// The last byte of a document's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DocumentKind {
    Policy = 1,
    Cors = 2,
    Lifecycle = 3,
    Tags = 4,
}

impl DocumentKind {
    pub(crate) const ALL: [Self; 4] = [Self::Policy, Self::Cors, Self::Lifecycle, Self::Tags];
}

impl BucketDocument {
    pub(crate) const fn kind(&self) -> DocumentKind {
        match self {
            Self::Policy(_) => DocumentKind::Policy,
            Self::Cors(_) => DocumentKind::Cors,
            Self::Lifecycle(_) => DocumentKind::Lifecycle,
            Self::Tags(_) => DocumentKind::Tags,
        }
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Cors as "CORS rules" {
        pub rules: Vec<CorsRule> = 1,
    }
}

record! {
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct CorsRule as "CORS rule" {
        pub id: Option<String> = 1,
        /// Origins and allowed headers may contain one `*` each.
        pub origins: Vec<String> = 2,
        pub methods: Vec<String> = 3,
        pub allowed_headers: Vec<String> = 4,
        pub exposed_headers: Vec<String> = 5,
        pub max_age_seconds: Option<u32> = 6,
    }
}
