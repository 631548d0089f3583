//! Contents and their extents. These rows separate file names from file servers: a repair rewrites only these rows, and
//! copying a file only adds a reference.

use super::{BlobId, ContentId, FileId, PieceTotals, Replica, Sha256, SliceNode};
use crate::record::declare::{choice, numbered, record};
use crate::{ClusterTime, CopyId, ExtentAt, Schema, UserId};

record! {
    /// An immutable sequence of bytes.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Content as "content" {
        /// The file for which the content was stored, for reporting only. That file may be gone or have another content
        /// by now.
        pub made_for: FileId = 1,
        /// The number of references to the content, from versions, uploads, drafts, and multipart or patched contents.
        pub refs: u64 = 2,
        pub state: ContentState = 3,
        pub layout: ContentLayout = choice,
        /// The multipart upload, and thus the content, of which this is a part. Nothing else ever references a part.
        pub part_of: Option<ContentId> = 7,
        pub counted: Option<PatchCharge> = 9 since Schema::SECOND,
        /// When a patch or a compaction wrote the content, so that it is not retained for earlier backups. It is 0 for
        /// other contents, and if no backup had been taken before.
        pub written_at: ClusterTime = 60 since Schema::THIRD,
        pub replaced: Option<ReplacedMarker> = 61 since Schema::THIRD,
    }
}

record! {
    /// Records that a live content counts in a user's `Usage::patch_bytes`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct PatchCharge as "count of a content" {
        pub user: UserId = 1,
        /// The number of reasons to count the content: one for each slice of a patched file that uses only a part of
        /// it, plus one if compaction wrote it.
        pub reasons: u64 = 2,
    }
}

record! {
    /// Compaction has replaced data that a backup's index may name. See [`crate::backup_retention`].
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ReplacedMarker as "mark of replaced data" {
        /// The compacted file; `None` if several files shared the data.
        pub file_id: Option<FileId> = 1,
        pub until: ClusterTime = 2,
    }
}

numbered! {
    /// `Dead` is permanent: the content has no references and can never get one.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum ContentState as "state of a content" {
        /// An upload is still appending to the content.
        Open = 1,
        Sealed = 2,
        Dead = 3,
    }
}

choice! {
    /// Where a content's extents are stored.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum ContentLayout as "layout of a content" {
        /// A single extent, stored inline.
        One(Extent) = 4,
        /// In separate rows of `Extents`.
        Many(ExtentTotals) = 5,
        /// In other contents, one per uploaded part.
        Pieces(PieceTotals) = 6,
        /// In ranges of other contents, as the result of patches.
        Slices(SliceNode) = 8,
    }
}

record! {
    /// The totals over a content's extents.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ExtentTotals as "run of extents" {
        pub size: u64 = 1,
        /// `None` if the digest is unknown, as after a multipart upload.
        pub sha256: Option<Sha256> = 2,
        pub extents: u64 = 3,
    }
}

record! {
    /// A section of a content: one blob and its replicas.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Extent as "extent" {
        pub blob_id: BlobId = 1,
        pub size: u64 = 2,
        pub sha256: Sha256 = 3,
        /// The first replica is the primary, even while it is not valid.
        pub replicas: Vec<Replica> = 4,
        /// Raised by every change of `replicas`.
        pub placement_rev: u64 = 5,
        /// The extent's priority in the repair queue: its number of valid copies when it was queued. `None` if it is
        /// not queued.
        pub owed: Option<u32> = 6,
        /// An admin has written the extent off as lost. It then keeps only its damaged replicas on servers that are up,
        /// and is not queued for repair until it has a valid copy again.
        pub lost: bool = 50 since Schema::THIRD,
    }
}

impl Content {
    pub fn size(&self) -> u64 {
        match &self.layout {
            ContentLayout::One(extent) => extent.size,
            ContentLayout::Many(totals) => totals.size,
            ContentLayout::Pieces(pieces) => pieces.size,
            ContentLayout::Slices(root) => root.size,
        }
    }

    /// `None` for a multipart content, and for a patched one, whose digest is stored in its versions.
    pub fn sha256(&self) -> Option<Sha256> {
        match &self.layout {
            ContentLayout::One(extent) => Some(extent.sha256),
            ContentLayout::Many(totals) => totals.sha256,
            ContentLayout::Pieces(_) | ContentLayout::Slices(_) => None,
        }
    }

    /// The extents of a patched content are not counted. It reports 2, because it can never be read as a single blob.
    pub fn extents(&self) -> u64 {
        match &self.layout {
            ContentLayout::One(_) => 1,
            ContentLayout::Many(totals) => totals.extents,
            ContentLayout::Pieces(pieces) => pieces.extents,
            ContentLayout::Slices(_) => 2,
        }
    }

    pub const fn is_patched(&self) -> bool {
        matches!(self.layout, ContentLayout::Slices(_))
    }

    /// Whether a version with this size and digest can refer to it.
    pub(crate) fn fits(&self, size: u64, sha256: Option<Sha256>) -> bool {
        match &self.layout {
            ContentLayout::Slices(root) => {
                root.size == size && root.slices.last().is_none_or(|last| last.end() <= size)
            }
            _ => (self.size(), self.sha256()) == (size, sha256),
        }
    }

    pub fn is_dead(&self) -> bool {
        self.state == ContentState::Dead
    }
}

record! {
    /// Which extent a server's copy of a blob belongs to, and which copy it is.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Placement as "placement" {
        pub at: ExtentAt = 1,
        pub copy_id: CopyId = 2,
    }
}
