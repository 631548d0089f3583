//! Migrates the directory layout of format 1, `blobs/ab/cd/`, to the current `blobs/ab/c/`. The files are renamed
//! before anything is served, and no data is copied.

use std::path::Path;

use super::sidecars::sidecar_in;
use crate::store::layout::{BlobStoreLayout, blob_in, leaves, shards};
use crate::store::recovery::files_of;
use crate::store::{BlobStore, BlobStoreError, disk};
use ringmaster_platform::fs;

impl BlobStore {
    /// Durably moves the files of format 1 below `root` into the current layout. Call it before opening the store.
    ///
    /// # Errors
    /// `Full` or `Io`. Each file is then at either its old or its new path.
    pub(crate) fn migrate_layout(root: &Path) -> Result<(), BlobStoreError> {
        let layout = BlobStoreLayout::new(root);
        for shard in shards() {
            let dir = layout.shard(shard);
            let old: Vec<_> =
                files_of(&dir)?.iter().filter(|leaf| leaf.file_name().len() == 2).map(fs::DirEntry::path).collect();
            if old.is_empty() {
                continue;
            }
            layout.make_leaves(shard)?;
            for leaf in &old {
                for file in files_of(leaf)? {
                    if let Some(blob_id) = blob_in(&file).or_else(|| sidecar_in(&file)) {
                        disk::rename(&file.path(), &layout.data(blob_id).with_file_name(file.file_name()))?;
                    }
                }
            }
            leaves().try_for_each(|leaf| layout.fence.open_dir(&layout.leaf(shard, leaf))?.sync())?;
            // A directory that holds unrelated files is left in place.
            old.iter().for_each(|leaf| _ = fs::remove_dir(leaf));
            layout.fence.open_dir(&dir)?.sync()?;
        }
        Ok(())
    }
}
