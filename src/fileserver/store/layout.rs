//! The on-disk layout. Paths are derived from ids alone, never from names that users supply.
//!
//! ```text
//! blobs/ab/c/abcd…            the bytes, then a trailer       (32 hexadecimal digits: the blob id)
//! tmp/BLOB.COPY.NONCE         the same while it is being written
//! packs/SALT/00000001         small blobs, see `packs/`
//! packs/index/, packs/newest
//! blobs.used, packs.used      empty files that say that the folder has been used, see `mounts.rs`
//! sync-failed                 an empty file after a failed sync, see `fence.rs`
//! ```
//!
//! Two levels, of 256 and 16 directories, give about 2,500 blobs per directory on a server with ten million, and take a
//! few hundred syncs to create.

use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};

use super::{BlobStoreError, SyncFence, disk};
use ringmaster_platform::fs::{self, DirEntry};
use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, CopyId};

/// Maximum number of leaf directories per shard.
pub(super) const MAX_LEAVES: usize = 16;

/// The leading bits of a blob id that select its shard. The simulator has fewer directories, because each inventory
/// lists all.
fn shard_bits() -> u32 {
    tuned("blob shard bits", 8, 1..=2) as u32
}

/// The next bits, which select the leaf directory.
fn leaf_bits() -> u32 {
    tuned("blob leaf bits", 4, 0..=1) as u32
}

pub(super) fn shards() -> RangeInclusive<u8> {
    0..=u8::MAX >> (8 - shard_bits())
}

/// The directories of a shard.
pub(super) fn leaves() -> Range<u8> {
    0..1 << leaf_bits()
}

/// All leaf directories, in the order of their blob ids.
pub(super) fn positions() -> impl Iterator<Item = (u8, u8)> {
    shards().flat_map(|shard| leaves().map(move |leaf| (shard, leaf)))
}

#[derive(Debug)]
pub(super) struct BlobStoreLayout {
    pub(super) blobs: PathBuf,
    pub(super) tmp: PathBuf,
    pub(super) packs: PathBuf,
    pub(super) fence: SyncFence,
}

impl BlobStoreLayout {
    pub(super) fn new(root: &Path) -> Self {
        Self {
            blobs: root.join("blobs"),
            tmp: root.join("tmp"),
            packs: root.join("packs"),
            fence: SyncFence::default(),
        }
    }

    pub(super) fn shard(&self, shard: u8) -> PathBuf {
        self.blobs.join(format!("{shard:02x}"))
    }

    pub(super) fn leaf(&self, shard: u8, leaf: u8) -> PathBuf {
        self.shard(shard).join(format!("{leaf:x}"))
    }

    /// Creates any missing directories of a shard, and syncs their names.
    pub(super) fn make_leaves(&self, shard: u8) -> Result<(), BlobStoreError> {
        for leaf in leaves().map(|leaf| self.leaf(shard, leaf)) {
            fs::create_dir_all(&leaf).map_err(disk::failed("cannot create the directory", &leaf))?;
        }
        self.fence.open_dir(&self.shard(shard))?.sync()?;
        self.fence.open_dir(&self.blobs)?.sync()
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
    let (shard_bits, leaf_bits) = (shard_bits(), leaf_bits());
    let number = (blob_id.0 >> (u128::BITS - shard_bits - leaf_bits)) as u16;
    ((number >> leaf_bits) as u8, (number % (1 << leaf_bits)) as u8)
}

/// The ids of all blobs in a leaf directory.
pub(super) fn ids_of(shard: u8, leaf: u8) -> RangeInclusive<u128> {
    let bits = shard_bits() + leaf_bits();
    let first = (u128::from(shard) << leaf_bits() | u128::from(leaf)) << (u128::BITS - bits);
    first..=first | (u128::MAX >> bits)
}

/// The blob that a file in a leaf directory holds.
pub(super) fn blob_in(entry: &DirEntry) -> Option<BlobId> {
    BlobId::parse(entry.file_name().to_str()?)
}
