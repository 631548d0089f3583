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

pub(crate) use self::listing::ReaddirEntry;
pub(crate) use self::locks::range_lock;
pub(crate) use self::metadata::StatfsUsage;
pub(crate) use self::names::NewInodeSpec;
pub(crate) use self::xattrs::property_name;
use crate::Result;
use crate::attributes::InodeAttributes;
use crate::blocks::BlockReader;
use crate::cache::MountCache;
use crate::calls::UploadActivity;
use crate::inodes::{DentryKey, InodeTable};
use crate::invalidation::KernelCacheInvalidator;
use crate::lease::MountLease;
use crate::open_file::{OpenDescriptor, OpenInode};
use crate::remote::RetryingClient;
use crate::uploader::PatchUploader;

/// Enough locks that unrelated names rarely share one.
const NAME_LOCKS: usize = 1024;

/// An inode for the kernel, which may cache it for `ttl`.
pub(crate) struct InodeReply {
    ino: u64,
    attributes: InodeAttributes,
    pub ttl: Duration,
}

impl InodeReply {
    pub(crate) fn attr(&self) -> FileAttr {
        self.attributes.for_kernel(self.ino)
    }
}

pub(crate) struct OpenReply {
    pub handle: u64,
    pub flags: FopenFlags,
}

pub(crate) struct Volume {
    pub invalidator: KernelCacheInvalidator,
    pub progress: Arc<UploadActivity>,
    remote: Arc<RetryingClient>,
    cache: Arc<MountCache>,
    blocks: Arc<BlockReader>,
    lease: MountLease,
    inodes: Mutex<InodeTable>,
    /// The open files by inode number, each with its number of descriptors.
    files: Mutex<HashMap<u64, (Arc<OpenInode>, usize)>>,
    descriptors: Mutex<HashMap<u64, Arc<OpenDescriptor>>>,
    listings: Mutex<HashMap<u64, Arc<tokio::sync::Mutex<listing::ReaddirState>>>>,
    /// Striped locks, indexed by the hash of a name. Before an open file is unlinked or replaced, the mount creates a
    /// draft, a private copy in the cluster, for its descriptors to use. These locks keep a file from being opened
    /// during the unlink or rename, when it would get no such copy. Each holds the time of the last unlink or rename
    /// that took it.
    name_locks: Vec<RwLock<Option<Instant>>>,
    uploader: PatchUploader,
    last_handle: AtomicU64,
    failed_commits: AtomicU64,
    is_stopping: AtomicBool,
}

impl Volume {
    pub(crate) fn new(remote: RetryingClient, cache: MountCache, root: &InodeAttributes) -> Self {
        let (remote, cache, progress) = (Arc::new(remote), Arc::new(cache), Arc::<UploadActivity>::default());
        Self {
            invalidator: KernelCacheInvalidator::default(),
            uploader: PatchUploader::new(remote.clone(), progress.clone()),
            progress,
            blocks: BlockReader::new(remote.clone(), cache.clone()),
            remote,
            cache,
            lease: MountLease::default(),
            inodes: Mutex::new(InodeTable::new(root)),
            files: Mutex::default(),
            descriptors: Mutex::default(),
            listings: Mutex::default(),
            name_locks: (0..NAME_LOCKS).map(|_| RwLock::default()).collect(),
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

    fn inodes(&self) -> MutexGuard<'_, InodeTable> {
        self.inodes.lock()
    }

    fn file_id(&self, ino: u64) -> Result<u64> {
        Ok(self.inodes().identity(ino)?.0)
    }

    fn dentry(&self, ino: u64) -> Result<DentryKey> {
        Ok(self.inodes().node(ino)?.dentry)
    }

    fn open_file(&self, ino: u64) -> Option<Arc<OpenInode>> {
        self.files.lock().get(&ino).map(|(file, _)| file.clone())
    }

    fn open_inodes(&self) -> Vec<u64> {
        self.files.lock().keys().copied().collect()
    }

    fn descriptor(&self, handle: u64) -> Result<Arc<OpenDescriptor>> {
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

const fn name_lock_index(dentry: DentryKey) -> usize {
    dentry.hash as usize % NAME_LOCKS
}
