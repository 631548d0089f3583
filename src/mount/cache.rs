//! The cache folder of one mount. Uncommitted data has priority; blocks that were read use the remaining space.

use std::collections::{HashSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use ringmaster_platform::local;
use tempfile::{NamedTempFile, TempDir};

const PREFIX: &str = "ringmaster-mount-";
/// Bounds the memory for the index of blocks.
const MAX_BLOCKS: usize = 100_000;
/// The allocation unit of common file systems.
const PAGE: u64 = 4096;

/// Identifies immutable data: a version of a file, or a state of a draft, which is a private copy of a file in the
/// cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CacheContentKey {
    pub id: u64,
    pub is_draft: bool,
    pub version: u64,
    /// Increases whenever the mount loses its position in the cluster's change feed. The cause may be a restore or a
    /// recovery, after which the same version number can refer to different bytes.
    pub epoch: u64,
}

/// A content and the number of a block in it.
pub(crate) type BlockKey = (CacheContentKey, u64);

#[derive(Default)]
struct CachedBlockIndex {
    keys: HashSet<BlockKey>,
    /// The blocks and their sizes, oldest first.
    order: VecDeque<(BlockKey, u64)>,
    bytes: u64,
}

pub(crate) struct MountCache {
    folder: TempDir,
    /// Shows other mounts that the folder is in use.
    _lock: File,
    unsaved: PathBuf,
    pub limit: u64,
    dirty: AtomicU64,
    stored: Mutex<CachedBlockIndex>,
}

impl MountCache {
    /// Creates this mount's folder, and removes the folders of mounts that were killed. Those hold no acknowledged
    /// data.
    pub(crate) fn open(base: &Path, limit: u64) -> io::Result<Self> {
        local::make_folders(base, 0o700)?;
        let base = base.canonicalize()?;
        let starting = File::open(&base)?;
        starting.lock()?;
        for entry in fs::read_dir(&base)?.flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX)
                && File::open(entry.path().join("lock")).is_ok_and(|lock| lock.try_lock().is_ok())
            {
                fs::remove_dir_all(entry.path()).ok();
            }
        }
        let folder = TempDir::with_prefix_in(PREFIX, &base)?;
        local::make_folder_private(folder.path())?;
        let lock = local::create_private(&folder.path().join("lock"))?;
        lock.lock()?;
        // Create it now, because the disk may be full when it is needed.
        let unsaved = base.join("unsaved");
        local::make_folders(&unsaved, 0o700)?;
        Ok(Self { folder, _lock: lock, unsaved, limit, dirty: AtomicU64::new(0), stored: Mutex::default() })
    }

    pub(crate) fn new_spool(&self) -> io::Result<NamedTempFile> {
        NamedTempFile::with_prefix_in("dirty-", &self.folder)
    }

    /// Moves a spool, the temporary file with a file's uncommitted bytes, to the `unsaved` folder, which no mount
    /// cleans up. Writes `description` beside it.
    pub(crate) fn save_for_recovery(&self, spool: NamedTempFile, name: &str, description: &str) -> io::Result<PathBuf> {
        self.evict_to(0);
        local::make_folders(&self.unsaved, 0o700)?;
        let path = self.unsaved.join(name).with_extension("data");
        spool.persist(&path)?.sync_all()?;
        let mut note = local::create_private(&path.with_extension("json"))?;
        note.write_all(description.as_bytes())?;
        note.sync_all()?;
        local::sync_folder(&self.unsaved)?;
        Ok(path)
    }

    /// Returns 0 if the free space is unknown.
    pub(crate) fn free_disk_bytes(&self) -> u64 {
        rustix::fs::statvfs(self.folder.path()).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    pub(crate) fn dirty_bytes(&self) -> u64 {
        self.dirty.load(Relaxed)
    }

    pub(crate) fn add_dirty(&self, bytes: u64) {
        self.evict_to(self.limit.saturating_sub(self.dirty.fetch_add(bytes, Relaxed) + bytes));
    }

    pub(crate) fn remove_dirty(&self, bytes: u64) {
        self.dirty.fetch_sub(bytes, Relaxed);
    }

    pub(crate) fn has_block(&self, key: BlockKey) -> bool {
        self.stored.lock().keys.contains(&key)
    }

    pub(crate) fn block_path(&self, (content, number): BlockKey) -> PathBuf {
        let kind = if content.is_draft { "draft" } else { "file" };
        self.folder.path().join(format!("{kind}-{}-{}-{}-{number}", content.epoch, content.id, content.version))
    }

    /// Does nothing if the block does not fit or cannot be written.
    pub(crate) fn store_block(&self, key: BlockKey, bytes: &[u8]) {
        let (path, size) = (self.block_path(key), (bytes.len() as u64).next_multiple_of(PAGE));
        let Some(rest) = self.limit.checked_sub(self.dirty_bytes() + size) else { return };
        self.evict_to(rest);
        let Ok(mut file) = File::create_new(&path) else { return };
        if file.write_all(bytes).is_err() {
            fs::remove_file(path).ok();
            return;
        }
        let mut stored = self.stored.lock();
        stored.keys.insert(key);
        stored.order.push_back((key, size));
        stored.bytes += size;
    }

    pub(crate) fn evict_to(&self, bytes: u64) {
        let mut stored = self.stored.lock();
        while (stored.bytes > bytes || stored.order.len() > MAX_BLOCKS)
            && let Some((key, size)) = stored.order.pop_front()
        {
            stored.keys.remove(&key);
            stored.bytes -= size;
            fs::remove_file(self.block_path(key)).ok();
        }
    }

    /// Removes the folder without waiting for the last reference, which the FUSE thread may hold until the process
    /// ends.
    pub(crate) fn close(&self) {
        fs::remove_dir_all(&self.folder).ok();
    }
}
