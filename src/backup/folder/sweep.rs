//! Removes old backups, and the blobs that only they reference.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use serde::Serialize;

use super::{Fetched, Folder, READERS, index_name, log_entry, private};
use crate::index::Index;
use crate::sync_dir;
use ringmaster_domain::BlobId;
use ringmaster_platform::fs;

/// Blob ids that a sweep holds in memory at once: about 64 MiB.
const SWEPT_AT_ONCE: u64 = 2_000_000;

/// The numbers of indexes, blobs and bytes that a sweep removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Swept {
    pub indexes: u64,
    pub blobs: u64,
    pub bytes: u64,
    /// Indexes that are left.
    pub kept: u64,
    /// The remaining indexes that lack the data of some files.
    pub kept_incomplete: u64,
}

impl Folder {
    /// Keeps the newest `keep` indexes and the newest `keep` complete ones, and removes the others with all
    /// unreferenced blobs. An index that was renamed or copied here by hand is kept and not counted.
    ///
    /// If only age counted, a file server that is down for a week would cost the last complete backup. If only complete
    /// indexes counted, one permanently lost file would prevent all removal. Blob ids are processed in several rounds
    /// to bound memory.
    ///
    /// # Errors
    /// If the folder has a reader, or an index to keep is damaged. Nothing more is removed then.
    pub fn sweep(&self, keep: usize) -> anyhow::Result<Swept> {
        let alone = private(&self.root.join(READERS))?;
        if alone.try_lock().is_err() {
            bail!(
                "the backup is complete, but old backups were not removed: a restore or verification is reading {}. \
                 Run the same command again when it has finished",
                self.root.display()
            );
        }
        let mut swept = Swept::default();
        let keep = keep.max(1);
        let (mut kept, mut gone, mut whole) = (Vec::new(), Vec::new(), 0);
        let mut there = HashSet::new();
        let is_index_only = self.is_index_only()?;
        let is_ours = |path: &PathBuf| log_entry(path).is_some_and(|entry| path.ends_with(index_name(entry)));
        let (ours, others): (Vec<_>, Vec<_>) = self.list()?.into_iter().partition(is_ours);
        for path in others {
            kept.push(Index::open(&path)?);
        }
        for (newer, path) in ours.into_iter().rev().enumerate() {
            if newer >= keep && whole >= keep {
                gone.push(path);
                continue;
            }
            let index = Index::open(&path)?;
            self.belongs(&index.head)?;
            let is_whole = is_index_only || self.has_all(&index, &mut there)?;
            if newer >= keep && !is_whole {
                gone.push(path);
                continue;
            }
            whole += usize::from(is_whole);
            swept.kept += 1;
            swept.kept_incomplete += u64::from(!is_whole);
            kept.push(index);
        }
        drop(there);
        for path in gone {
            fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
            swept.indexes += 1;
        }
        sync_dir(&self.indexes())?;
        let named: u64 = kept.iter().map(|index| index.extents).sum();
        let rounds = named.div_ceil(SWEPT_AT_ONCE).clamp(1, 256);
        for round in 0..rounds {
            let mine = |blob: BlobId| (blob.0 >> 120) as u64 % rounds == round;
            let mut wanted = HashSet::new();
            for index in &kept {
                index.each_extent(|_, extent| {
                    if mine(extent.blob_id) {
                        wanted.insert(extent.blob_id);
                    }
                    Ok(())
                })?;
            }
            self.each_blob(|blob, path, size| {
                if mine(blob) && !wanted.contains(&blob) {
                    fs::remove_file(path).with_context(|| format!("cannot remove {}", path.display()))?;
                    swept.blobs += 1;
                    swept.bytes += size;
                }
                Ok(())
            })?;
        }
        Ok(swept)
    }

    /// Whether every blob of an index exists with the right size. `present` caches the blobs found, across indexes.
    fn has_all(&self, index: &Index, there: &mut HashSet<BlobId>) -> anyhow::Result<bool> {
        let mut all = true;
        index.each_extent(|_, extent| {
            let blob = extent.blob_id;
            if !all || there.contains(&blob) {
                return Ok(());
            }
            all = self.look(blob, extent.size)? == Fetched::Already;
            if all && (there.len() as u64) < SWEPT_AT_ONCE {
                there.insert(blob);
            }
            Ok(())
        })?;
        Ok(all)
    }

    pub(crate) fn each_blob(
        &self,
        mut visit: impl FnMut(BlobId, &Path, u64) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        for dir in self.blob_dirs()? {
            let cannot = || format!("cannot read {}", dir.display());
            for entry in fs::read_dir(&dir).with_context(cannot)? {
                let entry = entry.with_context(cannot)?;
                let Some(blob) = entry.file_name().to_str().and_then(BlobId::parse) else { continue };
                let metadata = entry.metadata().with_context(cannot)?;
                if metadata.is_file() {
                    visit(blob, &entry.path(), metadata.len())?;
                }
            }
        }
        Ok(())
    }
}
