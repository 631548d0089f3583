//! Detects that `blobs/` or `packs/` is missing, as when it is on a disk of its own that is not mounted.
//!
//! A server that started anyway would report all those copies as lost, and new copies would be hidden once the disk is
//! mounted. So an empty marker file beside each folder says that the folder has been used. An operator who has lost the
//! folder permanently moves the marker aside.

use std::io;
use std::path::{Path, PathBuf};

use super::layout::BlobStoreLayout;
use super::packs::PackStore;
use super::recovery::files_of;
use super::{BlobStoreError, disk};
use ringmaster_platform::fs;

impl BlobStoreLayout {
    /// Fails if a folder that has been used is missing or empty. It changes nothing.
    pub(super) fn check_mounted(&self) -> Result<(), BlobStoreError> {
        for (folder, has_content) in self.folders()? {
            let marker = marker_of(folder);
            if !has_content && disk::exists(&marker)? {
                let advice = format!(
                    "it is missing or empty, but this file server has used it. Mount its disk or restore the folder. \
                     If it is permanently lost, move {} aside and restart: its copies are then repaired from other \
                     file servers",
                    marker.display()
                );
                return Err(disk::failed("cannot use", folder)(io::Error::other(advice)));
            }
        }
        Ok(())
    }

    pub(super) fn mark_used_folders(&self) -> Result<(), BlobStoreError> {
        self.folders()?.into_iter().filter(|(_, has_content)| *has_content).for_each(|(folder, _)| mark_used(folder));
        Ok(())
    }

    /// Both folders, and whether each has the subfolders that the store creates and never removes.
    fn folders(&self) -> Result<[(&Path, bool); 2], BlobStoreError> {
        let has_shards = files_of(&self.blobs)?.iter().any(|entry| entry.file_name().len() == 2);
        Ok([(self.blobs.as_path(), has_shards), (self.packs.as_path(), PackStore::exist_in(&self.packs)?)])
    }
}

/// A failure is only logged, because a server has to start on a full or read-only disk. The next start tries again.
pub(super) fn mark_used(folder: &Path) {
    let marker = marker_of(folder);
    if !fs::exists(&marker)
        && let Err(error) = fs::private().create(true).truncate(false).open(&marker)
    {
        tracing::warn!(file = %marker.display(), %error, "cannot record that a folder is in use");
    }
}

fn marker_of(folder: &Path) -> PathBuf {
    folder.with_extension("used")
}
