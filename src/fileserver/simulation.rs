//! The interface for the simulator (`src/simulation`): starting a file server, its hooks, and inspecting its disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

pub use super::hooks::{
    CopyConfirmedEvent, CopyErasedEvent, CopyStoredEvent, FileReliedOn, FileServerBug, FileServerRarePath,
    InventoryRound, LossReported, SegmentUnlinked,
};
pub use super::settings::FileServerSettings;
use super::store::{BlobStore, BlobStoreOptions};
pub use super::store::{BlobStoreContents, CopyOnDisk, SegmentOnDisk};
use super::{DiskList, DiskOpenHooks, DiskProcessState, FileServer, MultiDiskServer, launch};
use ringmaster_listener::ListenSocket;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::join::SignedJoinToken;
use ringmaster_types::{BlobId, CopyId};

/// As [`start`](super::start), on a port of the calling simulated process and without monitoring.
///
/// # Errors
/// As [`start`](super::start).
pub async fn start(settings: FileServerSettings) -> anyhow::Result<FileServer> {
    let socket = ListenSocket::simulated(settings.port)?;
    launch(settings, socket, None, DiskProcessState::default()).await
}

/// As [`start_disks`](super::start_disks), on a port of the calling simulated process and without monitoring. All disks
/// join with `settings.join_token`; `settings.data_dir` is not used.
///
/// # Errors
/// As [`start_disks`](super::start_disks).
pub async fn start_disks(settings: FileServerSettings, folders: Vec<PathBuf>) -> anyhow::Result<MultiDiskServer> {
    let (socket, hooks) =
        (ListenSocket::simulated(settings.port)?, Arc::new(FixedTokenHooks(settings.join_token.clone())));
    MultiDiskServer::launch(settings, socket, None, DiskList { folders, may_share_file_system: true }, hooks).await
}

struct FixedTokenHooks(Option<SignedJoinToken>);

impl DiskOpenHooks for FixedTokenHooks {
    fn before_opening(&self, _: &Path) -> anyhow::Result<Option<SignedJoinToken>> {
        Ok(self.0.clone())
    }

    fn opened(&self, _: &Path) {}
}

/// The total bytes and number of copies according to a server's counters; `None` once it has stopped.
pub fn totals(server: &FileServer) -> Option<(u64, u64)> {
    Some(server.store.upgrade()?.totals())
}

/// The copies in the files of a data directory; with `only`, those of one blob. It writes nothing and ignores the
/// index, so a deleted copy reappears if the segment that recorded its deletion is gone.
///
/// # Errors
/// When a directory cannot be listed.
pub fn inspect(data_dir: &Path, only: Option<BlobId>) -> io::Result<BlobStoreContents> {
    BlobStoreContents::read(data_dir, only).map_err(io::Error::other)
}

/// The segments in which the pack index counts live copies; none if it cannot be read. It writes nothing. A server that
/// starts without one of them reports a loss.
pub fn indexed_segments(data_dir: &Path) -> Vec<u32> {
    BlobStoreContents::indexed_segments(data_dir)
}

/// The copies that a file server would find if it started on a data directory.
///
/// Opening it does the recovery of a start, which writes, so use a private copy of the disk. Its only event is
/// [`LossReported`].
#[derive(Debug)]
pub struct BlobStoreInspection(Arc<BlobStore>);

impl BlobStoreInspection {
    /// # Errors
    /// When a file server could not start on `data_dir`.
    pub fn open(data_dir: &Path) -> anyhow::Result<Self> {
        let store =
            BlobStore::open(data_dir, BlobStoreOptions { capacity: None, pack_below: 0 }, SharedClock::system())?;
        store.finish_recovery()?;
        Ok(Self(store))
    }

    /// All copies, in the order of their blobs, without reading their bytes. `None` stands for an unreadable record.
    ///
    /// # Errors
    /// When the disk cannot be read.
    pub fn copies(&self) -> anyhow::Result<Vec<(BlobId, Option<CopyId>)>> {
        let (listed, _) = self.0.list(None, usize::MAX)?;
        Ok(listed.into_iter().map(|blob| (blob.blob_id, blob.record.map(|record| record.copy_id))).collect())
    }

    /// The copy of a blob, with its verified bytes.
    ///
    /// # Errors
    /// When it is missing or damaged.
    pub fn read(&self, blob_id: BlobId) -> anyhow::Result<(CopyId, Bytes)> {
        let reader = self.0.read(blob_id)?;
        Ok((reader.record().copy_id, reader.read_to_end()?))
    }
}
