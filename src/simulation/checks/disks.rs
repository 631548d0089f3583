//! Reads a file server's disk without affecting the run.

use std::collections::BTreeMap;
use std::path::Path;

use crate::cluster::DATA_DIR;
use crate::disk::Disk;
use crate::machine::Machine;
use ringmaster_domain::{BlobId, CopyId};
use ringmaster_fileserver::simulation::{self as fileserver, Contents, Inspection};

/// What the files hold now; with `only`, of one blob. The pack index is ignored, so deleted copies may be included.
pub(super) fn current(server: &Machine, only: Option<BlobId>) -> Contents {
    contents(&server.disk, only)
}

/// As [`current`], after the loss of all unsynced changes.
pub(super) fn durable(server: &Machine, only: Option<BlobId>) -> Contents {
    contents(&server.disk.durable_copy(), only)
}

fn contents(disk: &Disk, only: Option<BlobId>) -> Contents {
    disk.inspect(|| fileserver::inspect(Path::new(DATA_DIR), only)).expect("an inspection meets no disk errors")
}

/// What a file server finds when it starts.
pub(super) struct Recovered {
    pub listed: Vec<BlobId>,
    /// The copies that were asked for and could be read.
    pub intact: BTreeMap<BlobId, CopyId>,
}

/// Runs the store's own recovery on a copy of the disk that has lost all unsynced changes, and reads some blobs.
///
/// # Errors
/// When the file server could not start.
pub(super) fn restart(server: &Machine, read: impl IntoIterator<Item = BlobId>) -> anyhow::Result<Recovered> {
    server.disk.durable_copy().inspect(|| {
        let store = Inspection::open(Path::new(DATA_DIR))?;
        let listed = store.copies()?.into_iter().map(|(blob, _)| blob).collect();
        let intact = read.into_iter().filter_map(|blob| Some((blob, store.read(blob).ok()?.0))).collect();
        Ok(Recovered { listed, intact })
    })
}
