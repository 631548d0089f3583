//! The state that all descriptors of one inode share, and the descriptors.

use std::collections::HashMap;
use std::sync::Arc;

use fuser::Errno;
use parking_lot::Mutex;
use tokio::sync::RwLock;

use crate::Result;
use crate::attributes::InodeAttributes;
use crate::blocks::SequentialReadTracker;
use crate::cache::CacheContentKey;
use crate::dirty::DirtyData;
use crate::ranges::ByteRangeSet;

pub(crate) struct OpenInode {
    /// Reads take the lock shared. Changes and commits take it exclusively.
    pub state: RwLock<OpenInodeState>,
    local: Arc<Mutex<Option<InodeAttributes>>>,
}

impl OpenInode {
    pub(crate) fn new(ino: u64, base: InodeAttributes, paged_version: u64) -> Self {
        let local = Arc::<Mutex<_>>::default();
        let state = OpenInodeState {
            ino,
            base,
            paged_version,
            last_commit: None,
            dirty: None,
            draft: None,
            holders: HashMap::new(),
            failures: 0,
            last_failure: Errno::EIO,
            local: local.clone(),
        };
        Self { state: RwLock::new(state), local }
    }

    /// The attributes, if they differ from the cluster's. Does not wait for a commit.
    pub(crate) fn local(&self) -> Option<InodeAttributes> {
        *self.local.lock()
    }
}

/// The locks of one owner, mirrored from the cluster.
#[derive(Default)]
pub(crate) struct OwnerLocks {
    pub lease: u64,
    pub file_id: u64,
    pub handle: u64,
    pub pid: u32,
    pub all: ByteRangeSet,
    pub exclusive: ByteRangeSet,
}

pub(crate) struct OpenInodeState {
    pub ino: u64,
    /// The newest committed version that this file has seen.
    pub base: InodeAttributes,
    /// The file version that the kernel's cached pages belong to. It differs from the version of `base` while those
    /// pages may be outdated.
    pub paged_version: u64,
    /// The result of this mount's last commit. The next commit names this version, so that the cluster can refuse it if
    /// a rollback has lost that version. `base` does not suffice, because it may have advanced to a version that
    /// another client wrote after the rollback.
    pub last_commit: Option<InodeAttributes>,
    pub dirty: Option<DirtyData>,
    /// If the file was unlinked while open, the id of the draft that holds its bytes. A draft is a private copy of a
    /// file in the cluster.
    pub draft: Option<u64>,
    /// Locks, keyed by the kernel's lock owner and by whether they are `flock` locks.
    pub holders: HashMap<(u64, bool), OwnerLocks>,
    /// Counts failed commits and lost leases.
    pub failures: u64,
    pub last_failure: Errno,
    local: Arc<Mutex<Option<InodeAttributes>>>,
}

impl OpenInodeState {
    pub(crate) fn attributes(&self) -> InodeAttributes {
        let mut attributes = self.base;
        if let Some(dirty) = &self.dirty {
            attributes.size = dirty.size(self.base.size);
            attributes.apply(&dirty.set);
        }
        attributes
    }

    /// Publishes the attributes to readers that do not take the state lock. Call it after every change of the
    /// attributes.
    pub(crate) fn publish(&self) {
        *self.local.lock() = (self.dirty.is_some() || self.draft.is_some()).then(|| self.attributes());
    }

    pub(crate) fn content(&self, epoch: u64) -> CacheContentKey {
        let id = self.draft.unwrap_or(self.base.file_id);
        CacheContentKey { id, is_draft: self.draft.is_some(), version: self.base.version, epoch }
    }

    /// The lease under which this file's locks are held. A commit fails if that lease has ended. Returns `None` for an
    /// unlinked file, because no other client can reach it.
    pub(crate) fn lease(&self) -> Option<u64> {
        self.holders.values().map(|held| held.lease).min().filter(|_| self.draft.is_none())
    }
}

pub(crate) struct OpenDescriptor {
    pub file: Arc<OpenInode>,
    /// The id of the process that opened the descriptor.
    pub opener: u32,
    /// Whether reads and writes bypass the page cache. `fcntl` can add `O_APPEND` later, but does not change this.
    pub is_direct: bool,
    /// A random id that identifies this descriptor's writes to the cluster: see `PatchParams::writer`. `None` if the
    /// descriptor is open only for reading.
    pub writer: Option<u64>,
    /// The inode's `failures` count when this descriptor was opened.
    pub failures: u64,
    pub read_tracker: Mutex<SequentialReadTracker>,
}

impl OpenDescriptor {
    /// A failure is permanent for the descriptors that were open: a second `fsync` must not report lost writes as
    /// durable.
    pub(crate) const fn check(&self, state: &OpenInodeState) -> Result<()> {
        if self.failures == state.failures { Ok(()) } else { Err(state.last_failure) }
    }
}
