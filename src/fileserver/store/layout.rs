//! Where things are on the disk. A path comes from ids alone; nothing that a user names ever reaches it.
//!
//! ```text
//! blobs/ab/c/abcd…            the bytes, then a trailer       (32 hexadecimal digits: the blob id)
//! tmp/BLOB.COPY.NONCE         the same while it is being written
//! packs/SALT/00000001         small blobs, see `packs/`
//! packs/index/
//! blobs.used, packs.used      empty files that say that the folder has been used, see `mounts.rs`
//! ```
//!
//! Two levels, of 256 and 16, keep a directory at about 2,500 blobs where a server has ten million, and are made with a few
//! hundred syncs.

use std::fs::DirEntry;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use super::{StoreError, disk};
use ringmaster_types::{BlobId, CopyId};

/// Directories in a shard.
pub(super) const LEAVES: u8 = 16;

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) blobs: PathBuf,
    pub(super) tmp: PathBuf,
    pub(super) packs: PathBuf,
}

impl Layout {
    pub(super) fn new(root: &Path) -> Self {
        Self { blobs: root.join("blobs"), tmp: root.join("tmp"), packs: root.join("packs") }
    }

    pub(super) fn shard(&self, shard: u8) -> PathBuf {
        self.blobs.join(format!("{shard:02x}"))
    }

    pub(super) fn leaf(&self, shard: u8, leaf: u8) -> PathBuf {
        self.shard(shard).join(format!("{leaf:x}"))
    }

    /// Makes all directories of a shard where they are not there, and syncs their names.
    pub(super) fn make_leaves(&self, shard: u8) -> Result<(), StoreError> {
        for leaf in (0..LEAVES).map(|leaf| self.leaf(shard, leaf)) {
            std::fs::create_dir_all(&leaf).map_err(disk::failed("cannot create the directory", &leaf))?;
        }
        disk::Names::of(&self.shard(shard))?.sync()?;
        disk::Names::of(&self.blobs)?.sync()
    }

    pub(super) fn data(&self, blob_id: BlobId) -> PathBuf {
        let (shard, leaf) = position(blob_id);
        self.leaf(shard, leaf).join(blob_id.to_string())
    }

    pub(super) fn temporary(&self, blob_id: BlobId, copy_id: CopyId, nonce: u64) -> PathBuf {
        self.tmp.join(format!("{blob_id}.{copy_id}.{nonce:016x}"))
    }
}

/// The two directories of a blob: the first byte of its id, and half of the second.
pub(super) fn position(blob_id: BlobId) -> (u8, u8) {
    let [shard, next, ..] = blob_id.0.to_be_bytes();
    (shard, next >> 4)
}

/// The ids of all blobs in a leaf directory.
pub(super) fn ids_of(shard: u8, leaf: u8) -> RangeInclusive<u128> {
    let first = u128::from(shard) << 120 | u128::from(leaf) << 116;
    first..=first | (u128::MAX >> 12)
}

/// The blob that a file in a leaf directory holds.
pub(super) fn blob_in(entry: &DirEntry) -> Option<BlobId> {
    BlobId::parse(entry.file_name().to_str()?)
}
