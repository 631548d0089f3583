//! Multipart uploads, and the pieces of the contents that they become.

use super::{ContentId, Sha256, WallTime};
use crate::Md5;
use crate::attributes::{ClientChecksum, VersionAttributes};
use crate::record::declare::record;

record! {
    /// The totals over a content's pieces.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct PieceTotals as "pieces" {
        pub size: u64 = 1,
        pub pieces: u64 = 2,
        /// The number of extents in all pieces.
        pub extents: u64 = 3,
    }
}

record! {
    /// A section of a multipart content that references another content in full. Pieces do not nest, so a read follows
    /// only one reference.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Piece as "piece" {
        pub content_id: ContentId = 1,
        pub size: u64 = 2,
        /// The checksum that was uploaded with the part.
        pub checksum: Option<ClientChecksum> = 3,
    }
}

record! {
    /// One part of an upload.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Part as "part" {
        pub content_id: ContentId = 1,
        pub size: u64 = 2,
        pub sha256: Sha256 = 3,
        pub put_at: WallTime = 4,
        /// Contains only digests.
        pub attributes: Option<Box<VersionAttributes>> = 5,
    }
}

/// The digest by which a completion request identifies a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartDigest {
    Sha256(Sha256),
    /// Matches only a part that was stored with an MD5.
    Md5(Md5),
}

impl Part {
    pub(crate) fn has_digest(&self, digest: PartDigest) -> bool {
        match digest {
            PartDigest::Sha256(sha256) => self.sha256 == sha256,
            PartDigest::Md5(md5) => self.attributes.as_ref().is_some_and(|attributes| attributes.md5 == Some(md5)),
        }
    }
}

record! {
    /// The additional state of a multipart upload.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct MultipartState as "parts of an upload" {
        /// Incremented by every uploaded part. A completion states the revision against which its list was validated.
        pub revision: u64 = 1,
        /// The number of parts that have not become pieces yet.
        pub count: u64 = 2,
        /// The total size of the parts and pieces.
        pub bytes: u64 = 3,
        pub completing: Option<MultipartCompletion> = 4,
    }
}

record! {
    /// The progress of assembling an upload's parts. Once this begins, the list of parts is final.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct MultipartCompletion as "completion of an upload" {
        /// The digest of the list of parts.
        pub digest: Sha256 = 1,
        /// The number of listed parts, and their total size.
        pub pieces: u64 = 2,
        pub size: u64 = 3,
        /// Parts up to this number have become pieces or were left out.
        pub through: u32 = 4,
    }
}

/// A multipart upload as its user sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MultipartUploadStat {
    pub upload_id: ContentId,
    pub upload: super::Upload,
    pub parts: MultipartState,
}
