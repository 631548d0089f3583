//! Files, their versions, the trash and quota usage.

use super::{ClusterTime, ContentId, Fence, FilePath, PatchLineage, Sha256, UserId, Version, WallTime};
use crate::attributes::{ImportOrigin, VersionAttributes, merged};
use crate::record::declare::record;
use crate::terms::{Etag, NewContent, VersionId};
use crate::{FileId, Schema};

record! {
    /// A file's current version and the summary of its history.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct File as "file" {
        pub current: FileVersion = 1,
        /// The fence of the last lock on the file; 0 if it was never locked.
        pub last_fence: Fence = 2,
        /// How many older versions are kept.
        pub kept: u64 = 3,
        /// No version older than this is retained.
        pub oldest: Version = 4,
        /// The highest version number ever used, if that version has been deleted. Numbers are never reused.
        pub highest: Option<Version> = 5 since Schema::SECOND,
        /// The older version whose version id is `null`.
        pub null_version: Option<Version> = 6 since Schema::SECOND,
        /// The version that was current when the file was first patched after a restore or a rollback. It is known not
        /// to have been lost, so other writers' patches that are based on it are still accepted.
        pub survivor: Option<Version> = 40 since Schema::THIRD,
    }
}

impl File {
    /// A file without history.
    pub fn new(current: FileVersion) -> Self {
        Self {
            current,
            last_fence: Fence(0),
            kept: 0,
            oldest: Version(0),
            highest: None,
            null_version: None,
            survivor: None,
        }
    }

    /// The number of the version whose id is `null`. A file has at most one.
    pub(crate) fn null(&self) -> Option<Version> {
        if self.current.is_versioned() { self.null_version } else { Some(self.current.version) }
    }

    /// The S3 version id of one of this file's versions.
    pub fn id_of(&self, file_id: FileId, version: Version) -> VersionId {
        if self.null() == Some(version) { VersionId::Null } else { VersionId::Of(Etag { file_id, version }) }
    }

    /// The version number that `id` stands for in this file. That version may have been deleted.
    pub(crate) fn number_of(&self, file_id: FileId, id: VersionId) -> Option<Version> {
        match id {
            VersionId::Null => self.null(),
            VersionId::Of(etag) => (self.id_of(file_id, etag.version) == id).then_some(etag.version),
        }
    }
}

record! {
    /// One version of a file.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct FileVersion as "version" {
        pub version: Version = 1,
        pub content_id: ContentId = 2,
        pub size: u64 = 3,
        /// `None` if the digest is unknown, as after a multipart upload.
        pub sha256: Option<Sha256> = 4,
        pub content_type: String = 5,
        pub made_by: UserId = 6,
        pub attributes: Option<Box<VersionAttributes>> = 7,
        /// A delete marker, which has no content: `content_id` and `size` are 0.
        pub marker: bool = 8 since Schema::SECOND,
        pub lineage: Option<PatchLineage> = 9 since Schema::SECOND,
        /// The number of bytes that this version is known to share with the next newer one. They count towards the
        /// quota only for the newer version. It is 0 in a current version.
        pub shared: u64 = 10 since Schema::SECOND,
    }
}

impl FileVersion {
    pub(crate) const fn delete_marker(version: Version, made_by: UserId) -> Self {
        Self {
            version,
            content_id: ContentId(0),
            size: 0,
            sha256: None,
            content_type: String::new(),
            made_by,
            attributes: None,
            marker: true,
            lineage: None,
            shared: 0,
        }
    }

    /// A new version with the same content and description, but without the ACL and the object lock.
    pub(crate) fn copied(&self, version: Version, made_by: UserId) -> Self {
        let attributes = self.attributes.clone().and_then(|attributes| attributes.inherited().kept());
        Self { version, made_by, attributes, lineage: None, shared: 0, ..self.clone() }
    }

    /// The version that created the file or last replaced it as a whole.
    pub(crate) fn origin(&self) -> Version {
        self.lineage.map_or(self.version, |lineage| lineage.origin)
    }

    /// The bytes that count towards the owner's usage.
    pub const fn charged(&self) -> u64 {
        self.size.saturating_sub(self.shared)
    }

    pub(crate) fn imported(&self) -> Option<&ImportOrigin> {
        self.attributes.as_ref()?.origin.as_ref()
    }

    /// The date of a version that is written at `wall`.
    pub(crate) fn date(&self, wall: WallTime) -> WallTime {
        self.imported().map_or(wall, |origin| origin.modified_at)
    }

    pub(crate) fn is_versioned(&self) -> bool {
        self.attributes.as_ref().is_some_and(|attributes| attributes.versioned)
    }

    /// Changes the attributes and keeps them in their stored form.
    pub(crate) fn edit(&mut self, change: impl FnOnce(&mut VersionAttributes)) {
        let mut attributes = self.attributes.take().map(|attributes| *attributes).unwrap_or_default();
        change(&mut attributes);
        self.attributes = attributes.kept();
    }
}

impl NewContent {
    /// Builds the file version that refers to this content.
    pub(crate) fn version(&self, version: Version, made_by: UserId) -> FileVersion {
        FileVersion {
            version,
            content_id: ContentId::of(self.blob_id),
            size: self.size,
            sha256: Some(self.sha256),
            content_type: self.content_type.clone(),
            made_by,
            attributes: merged(self.attributes.as_deref(), None),
            marker: false,
            lineage: None,
            shared: 0,
        }
    }
}

record! {
    /// A superseded version of a file.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct OldVersion as "old version" {
        pub file: FileVersion = 1,
        pub made_at: WallTime = 2,
        /// The expiry time. Both times are 0 for a version that a versioned bucket keeps indefinitely.
        pub until: ClusterTime = 3,
        pub wall_until: WallTime = 4,
    }
}

impl OldVersion {
    pub(crate) const fn indefinite(file: FileVersion, made_at: WallTime) -> Self {
        Self { file, made_at, until: ClusterTime(0), wall_until: WallTime(0) }
    }

    /// Whether it has an expiry timer.
    pub fn expires(&self) -> bool {
        self.until != ClusterTime(0)
    }
}

record! {
    /// An entry in the trash, keyed by owner, deletion time and entry id.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct TrashedEntry as "deleted entry" {
        /// The path from which the entry was deleted.
        pub path: FilePath = 1,
        pub deleted_by: UserId = 2,
        pub wall_deleted_at: WallTime = 3,
        /// When the entry and its subtree expire.
        pub until: ClusterTime = 4,
        pub wall_until: WallTime = 5,
    }
}

record! {
    /// A user's usage and quota. Copies, old versions and the trash count in full, except for bytes that a patch left
    /// unchanged.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct Usage as "usage" {
        pub bytes: u64 = 1,
        /// The number of files, not counting old versions.
        pub files: u64 = 2,
        /// The user's own limits; `None` uses the policy's.
        pub max_bytes: Option<u64> = 3,
        pub max_files: Option<u64> = 4,
        /// The number of unfinished uploads. Their bytes count in `bytes`.
        pub uploads: u64 = 5,
        /// The size of the stored contents that patches have split or compaction has written. `bytes` may count far
        /// less for them.
        pub patch_bytes: u64 = 6 since Schema::SECOND,
    }
}
