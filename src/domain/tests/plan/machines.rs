//! Simulated file servers, with their disks and identities.

use std::collections::BTreeMap;

use ringmaster_domain::{BlobId, CopyId, Epoch, Incarnation, ServerId, ServerUuid};

/// A copy on a disk. A disk holds at most one copy of each blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredCopy {
    pub(crate) copy_id: CopyId,
    pub(crate) good: bool,
    pub(crate) since: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Disk {
    pub(crate) uuid: ServerUuid,
    pub(crate) last: Option<Incarnation>,
    pub(crate) blobs: BTreeMap<BlobId, StoredCopy>,
}

#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(crate) disk: Disk,
    pub(crate) image: Option<Disk>,
    pub(crate) alive: bool,
    /// The server id and epoch of the last registration.
    pub(crate) admitted: Option<(ServerId, Epoch)>,
}

impl Machine {
    pub(crate) fn new(uuid: u128) -> Self {
        let disk = Disk { uuid: ServerUuid(uuid), last: None, blobs: BTreeMap::new() };
        Self { disk, image: None, alive: false, admitted: None }
    }

    /// Whether the machine is running as this server in this epoch.
    pub(crate) fn serves_as(&self, id: ServerId, epoch: Epoch) -> bool {
        self.alive && self.admitted == Some((id, epoch))
    }

    pub(crate) fn good(&self, blob: BlobId) -> Option<CopyId> {
        self.disk.blobs.get(&blob).filter(|stored| stored.good).map(|stored| stored.copy_id)
    }

    /// Stores a copy as a file server does, and returns its id. An existing copy is kept, unless it is damaged or
    /// listed for deletion.
    pub(crate) fn store_copy(&mut self, blob: BlobId, copy_id: CopyId, listed: &[CopyId], now: u64) -> CopyId {
        let fresh = StoredCopy { copy_id, good: true, since: now };
        let stored = self.disk.blobs.entry(blob).or_insert(fresh);
        if !stored.good || listed.contains(&stored.copy_id) {
            *stored = fresh;
        }
        stored.copy_id
    }

    /// Deletes exactly this copy, and returns whether it existed.
    pub(crate) fn delete(&mut self, blob: BlobId, copy_id: CopyId) -> bool {
        let exists = self.disk.blobs.get(&blob).is_some_and(|stored| stored.copy_id == copy_id);
        if exists {
            self.disk.blobs.remove(&blob);
        }
        exists
    }
}

/// A SplitMix64 generator, so that a test sequence is reproducible.
#[derive(Clone, Debug)]
pub(crate) struct SeededRng(pub(crate) u64);

impl SeededRng {
    pub(crate) fn roll(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) % sides
    }
}
