//! Uploads in parts, and the contents of pieces that they become.

use super::{ContentId, Sha256, WallTime};
use crate::Md5;
use crate::attributes::{Attributes, Checksum};
use crate::record::declare::record;

record! {
    /// What the pieces of a content are together.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct Pieces as "pieces" {
        pub size: u64 = 1,
        pub pieces: u64 = 2,
        /// Of all of them.
        pub extents: u64 = 3,
    }
}

record! {
    /// One run of a content that is made of others: one of these, whole. It is no content of pieces itself, so that no read
    /// goes deeper.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Piece as "piece" {
        pub content_id: ContentId = 1,
        pub size: u64 = 2,
        /// That which the part came with.
        pub checksum: Option<Checksum> = 3,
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
        /// Digests alone.
        pub attributes: Option<Box<Attributes>> = 5,
    }
}

/// By which digest a list names a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartDigest {
    Sha256(Sha256),
    /// Of a part that came with one.
    Md5(Md5),
}

impl Part {
    pub(crate) fn has(&self, digest: PartDigest) -> bool {
        match digest {
            PartDigest::Sha256(sha256) => self.sha256 == sha256,
            PartDigest::Md5(md5) => self.attributes.as_ref().is_some_and(|said| said.md5 == Some(md5)),
        }
    }
}

record! {
    /// What an upload in parts has beside what every upload has.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct Parts as "parts of an upload" {
        /// Raised by every part that comes: whoever has looked at all of them says as of when.
        pub revision: u64 = 1,
        /// How many there are that are no pieces yet.
        pub count: u64 = 2,
        /// Of these and of the pieces.
        pub bytes: u64 = 3,
        pub completing: Option<Completing> = 4,
    }
}

record! {
    /// An upload whose parts are being put together. From here on nothing else becomes of it.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Completing as "completion of an upload" {
        /// Of the list of parts.
        pub digest: Sha256 = 1,
        /// How many the list has, and what they come to.
        pub pieces: u64 = 2,
        pub size: u64 = 3,
        /// Parts up to this number have become pieces or were left out.
        pub through: u32 = 4,
    }
}

/// An upload in parts as its sender sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartsStat {
    pub upload_id: ContentId,
    pub upload: super::Upload,
    pub parts: Parts,
}
