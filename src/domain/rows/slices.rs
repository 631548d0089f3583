//! Patched contents, the drafts that build them, and the list of files that await compaction.

use std::ops::Range;

use crate::record::declare::record;
use crate::{AccessKey, ClusterTime, ContentId, FileId, Schema, UserId, Version};

/// The most slices in one node. A patch adds a reference to every child of the nodes on its path, so nodes are small.
pub const MAX_SLICES: usize = 12;
/// A level is added only when the root splits, so no tree reaches this height.
pub const MAX_LEVEL: u32 = 32;

record! {
    /// A node of the copy-on-write B-tree of a patched content. Bytes that no slice covers are zeros.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SliceNode as "slices" {
        /// The size of the content in a root, and 0 in other nodes. Versions and drafts refer only to roots, and nodes
        /// never do.
        pub size: u64 = 1,
        /// At level 1 the slices refer to contents that hold data. Above, they refer to nodes of the next lower level.
        pub level: u32 = 2 since Schema::SECOND,
        /// Sorted and disjoint. Each holds one reference.
        pub slices: Vec<Slice> = 3,
    }
}

record! {
    /// A non-empty range of a patched content, and its source.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Slice as "slice" {
        /// From the start of the whole content, at every level.
        pub offset: u64 = 1,
        pub length: u64 = 2,
        pub content_id: ContentId = 3,
        /// The offset in `content_id`; 0 if that is a node.
        pub from: u64 = 4,
    }
}

impl Slice {
    pub const fn end(&self) -> u64 {
        self.offset.saturating_add(self.length)
    }

    /// The part of a data slice that lies in `range`.
    pub fn within(&self, range: Range<u64>) -> Option<Self> {
        let (offset, end) = (self.offset.max(range.start), self.end().min(range.end));
        let from = self.from.saturating_add(offset - self.offset);
        (offset < end).then(|| Self { offset, length: end - offset, from, ..*self })
    }
}

record! {
    /// The origin of a version that a patch created.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct PatchLineage as "lineage" {
        /// The version that created the file or last replaced it as a whole.
        pub origin: Version = 1,
        /// A random id that the client chose for its open file, or 0. If the next patch has the same non-zero id, this
        /// version is not kept as an old version.
        pub writer: u64 = 2,
    }
}

record! {
    /// A file whose current content may need compaction or a digest. The row can outlive the file.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct PatchedFile as "patched file" {
        pub patched_at: ClusterTime = 1,
        /// Patches since the row was created.
        pub patches: u64 = 2,
    }
}

record! {
    /// A private, patchable copy of a file's content. It stages a change that is too large for one command, or keeps an
    /// open file after it is unlinked.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Draft as "draft" {
        /// The access key that opened the draft, and the only one that can use it. If it is `None`, only requests
        /// without an access key can.
        pub key: Option<AccessKey> = 1,
        pub file_id: FileId = 2,
        /// The user whose quota limits it.
        pub owner: UserId = 3,
        /// The version that it started from; `None` if it started empty.
        pub base: Option<Version> = 4,
        pub content_id: ContentId = 5,
        pub size: u64 = 6,
        /// A lower bound of the bytes that it shares with `base`, all of them before `shared_end`.
        pub shared: u64 = 7,
        pub shared_end: u64 = 8,
        /// The counter of events that may have invalidated copies, as it was when the draft was opened. The draft
        /// cannot be committed if the counter has changed.
        pub losses: u64 = 9,
        pub expires_at: ClusterTime = 10,
    }
}
