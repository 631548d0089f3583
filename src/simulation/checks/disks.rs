//! Reads a file server's disk without affecting the run.

use std::collections::BTreeMap;
use std::path::Path;

use crate::cluster::DATA_DIR;
use crate::disk::SimDisk;
use crate::machine::SimMachine;
use ringmaster_domain::{BlobId, CopyId};
use ringmaster_fileserver::simulation::{self as fileserver, BlobStoreContents, BlobStoreInspection};

/// The current contents of the disk, limited to one blob if `only` is set. The pack index is ignored, so deleted copies
/// may be included.
pub(super) fn current(server: &SimMachine, only: Option<BlobId>) -> BlobStoreContents {
    contents(&server.disk, only)
}

/// As [`current`], after the loss of all unsynced changes.
pub(super) fn durable(server: &SimMachine, only: Option<BlobId>) -> BlobStoreContents {
    contents(&server.disk.durable_copy(), only)
}

/// The segments that the pack index would expect after the loss of all unsynced changes.
pub(super) fn indexed_segments(server: &SimMachine) -> Vec<u32> {
    server.disk.durable_copy().inspect(|| fileserver::indexed_segments(Path::new(DATA_DIR)))
}

fn contents(disk: &SimDisk, only: Option<BlobId>) -> BlobStoreContents {
    disk.inspect(|| fileserver::inspect(Path::new(DATA_DIR), only)).expect("an inspection meets no disk errors")
}

/// Runs the store's own recovery on a copy of the disk that has lost all unsynced changes. Returns those of `blobs`
/// that it can read then.
///
/// # Errors
/// When the file server could not start.
pub(super) fn after_power_cut(
    server: &SimMachine,
    blobs: impl IntoIterator<Item = BlobId>,
) -> anyhow::Result<BTreeMap<BlobId, CopyId>> {
    server.disk.durable_copy().inspect(|| {
        let store = BlobStoreInspection::open(Path::new(DATA_DIR))?;
        Ok(blobs.into_iter().filter_map(|blob| Some((blob, store.read(blob).ok()?.0))).collect())
    })
}

/// The blobs that a file server holds according to its files and its pack index.
///
/// # Errors
/// When the file server could not start.
pub(super) fn listed(server: &SimMachine) -> anyhow::Result<Vec<BlobId>> {
    let copies = server.disk.current_view().inspect(|| BlobStoreInspection::open(Path::new(DATA_DIR))?.copies())?;
    Ok(copies.into_iter().map(|(blob, _)| blob).collect())
}
