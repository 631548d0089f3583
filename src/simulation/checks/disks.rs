//! Reads a file server's disk without affecting the run.

use std::collections::BTreeMap;
use std::path::Path;

use crate::cluster::DATA_DIR;
use crate::disk::Disk;
use crate::machine::Machine;
use ringmaster_domain::{BlobId, CopyId};
use ringmaster_fileserver::simulation::{self as fileserver, Contents, Inspection};

/// The current contents of the disk, limited to one blob if `only` is set. The pack index is ignored, so deleted copies
/// may be included.
pub(super) fn current(server: &Machine, only: Option<BlobId>) -> Contents {
    contents(&server.disk, only)
}

/// As [`current`], after the loss of all unsynced changes.
pub(super) fn durable(server: &Machine, only: Option<BlobId>) -> Contents {
    contents(&server.disk.durable_copy(), only)
}

/// The segments that the pack index would expect after the loss of all unsynced changes.
pub(super) fn indexed_segments(server: &Machine) -> Vec<u32> {
    server.disk.durable_copy().inspect(|| fileserver::indexed_segments(Path::new(DATA_DIR)))
}

fn contents(disk: &Disk, only: Option<BlobId>) -> Contents {
    disk.inspect(|| fileserver::inspect(Path::new(DATA_DIR), only)).expect("an inspection meets no disk errors")
}

/// Runs the store's own recovery on a copy of the disk that has lost all unsynced changes. Returns those of `blobs` that it
/// can read then.
///
/// # Errors
/// When the file server could not start.
pub(super) fn after_power_cut(
    server: &Machine,
    blobs: impl IntoIterator<Item = BlobId>,
) -> anyhow::Result<BTreeMap<BlobId, CopyId>> {
    server.disk.durable_copy().inspect(|| {
        let store = Inspection::open(Path::new(DATA_DIR))?;
        Ok(blobs.into_iter().filter_map(|blob| Some((blob, store.read(blob).ok()?.0))).collect())
    })
}

/// The blobs that a file server holds according to its files and its pack index.
///
/// # Errors
/// When the file server could not start.
pub(super) fn listed(server: &Machine) -> anyhow::Result<Vec<BlobId>> {
    let copies = server.disk.current_view().inspect(|| Inspection::open(Path::new(DATA_DIR))?.copies())?;
    Ok(copies.into_iter().map(|(blob, _)| blob).collect())
}
