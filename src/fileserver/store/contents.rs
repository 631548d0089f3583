//! Lists the copies in a data directory from its files alone, for the simulator's checks. It writes nothing.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::BlobStoreError;
use super::layout::{BlobStoreLayout, blob_in, position, positions};
use super::packs::{CopyOnDisk, SegmentOnDisk, live_segments, packed_copies};
use super::reader::CopyFileHandle;
use super::recovery::files_of;
use super::trailer::{self, BlobTrailer};
use ringmaster_platform::fs::{self, File};
use ringmaster_types::BlobId;

/// The files of a blob store.
#[derive(Clone, Debug, Default)]
pub struct BlobStoreContents {
    /// A blob appears at most twice: packed, and in a file of its own.
    pub copies: Vec<CopyOnDisk>,
    pub segments: Vec<SegmentOnDisk>,
    pub temporary_files: usize,
}

impl BlobStoreContents {
    pub(crate) fn read(root: &Path, only: Option<BlobId>) -> Result<Self, BlobStoreError> {
        let layout = BlobStoreLayout::new(root);
        let (mut copies, segments) = packed_copies(&layout.packs, only)?;
        for (shard, leaf) in positions().filter(|at| only.is_none_or(|only| position(only) == *at)) {
            for entry in files_of(&layout.leaf(shard, leaf))? {
                let wanted = blob_in(&entry).filter(|blob_id| only.is_none_or(|only| only == *blob_id));
                copies.extend(wanted.map(|blob_id| large_copy(blob_id, entry.path())));
            }
        }
        Ok(Self { copies, segments, temporary_files: files_of(&layout.tmp)?.len() })
    }

    pub(crate) fn indexed_segments(root: &Path) -> Vec<u32> {
        live_segments(&BlobStoreLayout::new(root).packs.join("index"))
    }
}

fn large_copy(blob_id: BlobId, path: PathBuf) -> CopyOnDisk {
    let open =
        |data: Arc<File>| Some(CopyFileHandle { trailer: BlobTrailer::open(Arc::clone(&data), blob_id).ok()?, data });
    let file = File::open(&path).ok().map(Arc::new).and_then(open);
    let copy_id = file.as_ref().map(|file| file.trailer.record.copy_id);
    let size = fs::metadata(&path).map_or(0, |file| trailer::size_in(file.len()));
    let is_intact = file.is_some_and(|mut file| file.is_intact());
    CopyOnDisk { blob_id, copy_id, size, path, range: 0..size, is_packed: false, is_intact, has_older_record: false }
}
