//! Client-supplied metadata of a file version, other than its media type.
//!
//! Attributes are stored in the version's row, so copies, old versions, the trash and backups include them. Most files
//! have none, which takes no space.

mod acl;
mod origin;

pub use acl::*;
pub use origin::*;

use super::record::declare::{numbered, record, single};
use super::{ClusterTime, FileId, Md5, Schema, WallTime};

record! {
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct VersionAttributes as "attributes" {
        /// The modification time that the client supplied.
        pub mtime: Option<WallTime> = 1,
        /// The MD5 of the data or, for a multipart upload, of the parts' concatenated MD5s. `None` if it was not
        /// computed during the upload; it is never computed later.
        pub md5: Option<Md5> = 2,
        /// The number of parts that `md5` covers; 0 if it is the MD5 of the data.
        pub parts: u32 = 3,
        /// Headers of the upload that downloads return unchanged. Names are lower-case.
        pub headers: Vec<NamedText> = 4,
        pub checksums: Vec<ClientChecksum> = 5,
        pub tags: Vec<NamedText> = 6,
        /// `None` is the private ACL. A copy inherits neither this field nor the ones that follow.
        pub acl: Option<Acl> = 7 since Schema::SECOND,
        pub retain_until: Option<RetainUntil> = 8 since Schema::SECOND,
        /// `None` if a legal hold was never set or lifted.
        pub legal_hold: Option<bool> = 9 since Schema::SECOND,
        /// The current version has a version id other than `null`. The state machine sets this and ignores a request's
        /// value.
        pub versioned: bool = 10 since Schema::SECOND,
        /// The bucket in which `acl` was set, and outside of which it has no effect. The state machine sets this too.
        pub acl_bucket: Option<FileId> = 11 since Schema::SECOND,
        /// The write is an S3 copy that had to read the bytes and store them again. The flag only makes the write's
        /// event appear as a copy.
        pub is_copy: bool = 85 since Schema::THIRD,
        /// Set on an imported version.
        pub origin: Option<ImportOrigin> = 90 since Schema::THIRD,
    }
}

record! {
    /// The time-limited part of an object lock. It ends when both `date` and `deadline` have passed, so that one wrong
    /// clock unlocks nothing.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct RetainUntil as "retain-until date" {
        pub mode: ObjectLockMode = 1,
        pub date: WallTime = 2,
        /// The state machine derives this from `date` and ignores a request's value.
        pub deadline: ClusterTime = 3,
    }
}

numbered! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub enum ObjectLockMode as "object lock mode" {
        Governance = 1,
        Compliance = 2,
    }
}

impl RetainUntil {
    /// The form that a request carries.
    pub const fn new(mode: ObjectLockMode, date: WallTime) -> Self {
        Self { mode, date, deadline: ClusterTime(0) }
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct NamedText as "named text" {
        pub name: String = 1,
        pub value: String = 2,
    }
}

record! {
    /// A client-supplied checksum that was verified against the data.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ClientChecksum as "checksum" {
        pub algorithm: ChecksumKind = 1,
        /// The checksum in big-endian byte order.
        pub value: Vec<u8> = 2,
        /// Whether `value` was computed over the parts' concatenated checksums.
        pub composite: bool = 3,
    }
}

numbered! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum ChecksumKind as "algorithm of a checksum" {
        Crc32 = 1,
        Crc32c = 2,
        Crc64Nvme = 3,
        Sha1 = 4,
        Sha256 = 5,
    }
}

record! {
    /// Metadata that a copy gets instead of its source's. Digests describe the data and are always copied.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ReplacementMetadata as "description" {
        pub content_type: String = 1,
        pub mtime: Option<WallTime> = 2,
        pub headers: Vec<NamedText> = 3,
    }
}

single! {
    /// All tags of a file, which may be none.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Tags(pub Vec<NamedText>) as "tags"
}

impl ChecksumKind {
    /// The length of a checksum in bytes.
    pub const fn length(self) -> usize {
        match self {
            Self::Crc32 | Self::Crc32c => 4,
            Self::Crc64Nvme => 8,
            Self::Sha1 => 20,
            Self::Sha256 => 32,
        }
    }
}

impl VersionAttributes {
    /// The stored form: `None` if all fields have their defaults.
    pub fn kept(self) -> Option<Box<Self>> {
        (self != Self::default()).then(|| Box::new(self))
    }

    /// The ACL that applies to the object while it is in `bucket`. An ACL that was set in another bucket is ignored,
    /// because moving a directory changes only one row and cannot clear the ACLs of the objects below it.
    pub fn acl_in(&self, bucket: FileId) -> Option<&Acl> {
        self.acl.as_ref().filter(|_| self.acl_bucket == Some(bucket))
    }

    /// The attributes that a copy inherits.
    #[must_use]
    pub(crate) fn inherited(self) -> Self {
        Self {
            acl: None,
            acl_bucket: None,
            retain_until: None,
            legal_hold: None,
            versioned: false,
            origin: None,
            ..self
        }
    }

    /// Whether a retain-until date or a legal hold is recorded, in force or not.
    pub(crate) const fn has_object_lock(&self) -> bool {
        self.retain_until.is_some() || self.legal_hold.is_some()
    }

    /// Merges `later` into these attributes. `later` wins where both set a field.
    #[must_use]
    fn merge(mut self, later: &Self) -> Self {
        self.is_copy |= later.is_copy;
        self.mtime = later.mtime.or(self.mtime);
        if later.md5.is_some() {
            (self.md5, self.parts) = (later.md5, later.parts);
        }
        for (own, new) in [(&mut self.headers, &later.headers), (&mut self.tags, &later.tags)] {
            if !new.is_empty() {
                own.clone_from(new);
            }
        }
        if !later.checksums.is_empty() {
            self.checksums.clone_from(&later.checksums);
        }
        self.acl = later.acl.clone().or(self.acl);
        self.retain_until = later.retain_until.or(self.retain_until);
        self.legal_hold = later.legal_hold.or(self.legal_hold);
        self
    }
}

/// Merges the attributes given at the start of an upload with those supplied later.
pub(super) fn merged(
    first: Option<&VersionAttributes>,
    later: Option<&VersionAttributes>,
) -> Option<Box<VersionAttributes>> {
    let first = first.cloned().unwrap_or_default();
    match later {
        Some(later) => first.merge(later),
        None => first,
    }
    .kept()
}
