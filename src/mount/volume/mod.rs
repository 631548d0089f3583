//! The operations of the file system, by topic. They share the [`Volume`] that this module defines.

mod background;
mod commit;
mod data;
mod descriptors;
mod feed;
mod listing;
mod locks;
mod metadata;
mod names;
mod xattrs;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use fuser::{Errno, FileAttr, FopenFlags};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::RwLock;
use tokio::time::Instant;

pub(crate) use self::listing::Listed;
pub(crate) use self::locks::range_lock;
pub(crate) use self::metadata::Space;
pub(crate) use self::names::NewEntry;
pub(crate) use self::xattrs::property_name;
use crate::Result;
use crate::attributes::Attributes;
use crate::blocks::Blocks;
use crate::cache::Cache;
use crate::calls::Progress;
use crate::inodes::{Inodes, Place};
use crate::lease::Lease;
use crate::notices::Notices;
use crate::open_file::{Descriptor, OpenFile};
use crate::remote::Remote;
use crate::uploader::Uploader;

/// Enough locks that unrelated names rarely share one.
const GATES: usize = 1024;

/// An inode for the kernel, which may cache it for `ttl`.
pub(crate) struct Entry {
    ino: u64,
    attributes: Attributes,
    pub ttl: Duration,
}

impl Entry {
    pub(crate) fn attr(&self) -> FileAttr {
        self.attributes.for_kernel(self.ino)
    }
}

pub(crate) struct Opened {
    pub handle: u64,
    pub flags: FopenFlags,
}

pub(crate) struct Volume {
    pub notices: Notices,
    pub progress: Arc<Progress>,
    remote: Arc<Remote>,
    cache: Arc<Cache>,
    blocks: Arc<Blocks>,
    lease: Lease,
    inodes: Mutex<Inodes>,
    /// By inode number, with the number of descriptors.
    files: Mutex<HashMap<u64, (Arc<OpenFile>, usize)>>,
    descriptors: Mutex<HashMap<u64, Arc<Descriptor>>>,
    listings: Mutex<HashMap<u64, Arc<tokio::sync::Mutex<listing::Listing>>>>,
    /// Striped locks, indexed by the hash of a name. They keep a file from being opened while it is unlinked or
    /// replaced, so an open file always gets its draft. Each holds the time of the last unlink or rename that took it.
    gates: Vec<RwLock<Option<Instant>>>,
    uploader: Uploader,
    last_handle: AtomicU64,
    failed_commits: AtomicU64,
    is_stopping: AtomicBool,
}

impl Volume {
    pub(crate) fn new(remote: Remote, cache: Cache, root: &Attributes) -> Self {
        let (remote, cache, progress) = (Arc::new(remote), Arc::new(cache), Arc::<Progress>::default());
        Self {
            notices: Notices::default(),
            uploader: Uploader::new(remote.clone(), progress.clone()),
            progress,
            blocks: Blocks::new(remote.clone(), cache.clone()),
            remote,
            cache,
            lease: Lease::default(),
            inodes: Mutex::new(Inodes::new(root)),
            files: Mutex::default(),
            descriptors: Mutex::default(),
            listings: Mutex::default(),
            gates: (0..GATES).map(|_| RwLock::default()).collect(),
            last_handle: AtomicU64::new(0),
            failed_commits: AtomicU64::new(0),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// Times come from this machine, because programs such as `make` compare them with its clock.
    pub(crate) fn now_ns(&self) -> i64 {
        self.remote.clock.wall_ms().cast_signed().saturating_mul(1_000_000)
    }

    pub(crate) fn forget(&self, ino: u64, lookups: u64) {
        self.inodes().forget(ino, lookups);
    }

    fn inodes(&self) -> MutexGuard<'_, Inodes> {
        self.inodes.lock()
    }

    fn file_id(&self, ino: u64) -> Result<u64> {
        Ok(self.inodes().identity(ino)?.0)
    }

    fn place(&self, ino: u64) -> Result<Place> {
        Ok(self.inodes().node(ino)?.place)
    }

    fn open_file(&self, ino: u64) -> Option<Arc<OpenFile>> {
        self.files.lock().get(&ino).map(|(file, _)| file.clone())
    }

    fn open_inodes(&self) -> Vec<u64> {
        self.files.lock().keys().copied().collect()
    }

    fn descriptor(&self, handle: u64) -> Result<Arc<Descriptor>> {
        self.descriptors.lock().get(&handle).cloned().ok_or(Errno::EBADF)
    }

    fn new_handle(&self) -> u64 {
        self.last_handle.fetch_add(1, Relaxed) + 1
    }

    /// Never 0.
    fn random_id(&self) -> u64 {
        u64::from_le_bytes(self.remote.clock.random()) | 1
    }
}

const fn gate_of(place: Place) -> usize {
    place.hash as usize % GATES
}
