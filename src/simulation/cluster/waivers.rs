//! The guarantees that a run has given up, because a fault went beyond what the cluster survives.
//!
//! The faults write here before they act, and the history and the checks read. Everything that is not listed still
//! holds.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;

use crate::world;
use ringmaster_types::BlobId;

/// The index goes back to a state that has every change acknowledged before `since`, and a prefix of the later ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexRewind {
    pub since: Duration,
    /// When the last node of the old timeline stopped. Operations that begin later see only the new timeline.
    pub until: Option<Duration>,
}

#[derive(Default)]
pub(crate) struct GuaranteeWaivers(Mutex<WaiverState>);

#[derive(Default)]
struct WaiverState {
    has_faults: bool,
    has_disk_faults: bool,
    rewinds: Vec<IndexRewind>,
    is_rewind_accepted: bool,
    /// The machine from whose node rows were removed, and when.
    divergence: Option<(String, Duration)>,
    /// The machines on whose node a block of the index was damaged.
    damaged_blocks: BTreeSet<String>,
    /// A blob is listed once for each fault that hides copies of it.
    unreadable: Vec<BlobId>,
    lost: BTreeSet<BlobId>,
}

impl GuaranteeWaivers {
    /// Whether any fault or disruptive administration has begun.
    pub(crate) fn has_faults(&self) -> bool {
        self.0.lock().has_faults
    }

    /// Whether a disk has failed, filled up or lost data.
    pub(crate) fn has_disk_faults(&self) -> bool {
        self.0.lock().has_disk_faults
    }

    /// The rewinds of the index. A run has at most one.
    pub(crate) fn rewinds(&self) -> Vec<IndexRewind> {
        self.0.lock().rewinds.clone()
    }

    /// Whether the operator has asked to leave the safe mode that followed the rewind.
    pub(crate) fn rewind_accepted(&self) -> bool {
        self.0.lock().is_rewind_accepted
    }

    /// When rows were removed from the node on this machine. It may give wrong responses until it is rebuilt.
    pub(crate) fn diverged(&self, machine: &str) -> Option<Duration> {
        self.0.lock().divergence.as_ref().filter(|(name, _)| name == machine).map(|(_, since)| *since)
    }

    /// When rows were removed from any node. A run does so at most once.
    pub(crate) fn divergence(&self) -> Option<Duration> {
        self.0.lock().divergence.as_ref().map(|(_, since)| *since)
    }

    /// Whether a block was damaged on this machine. Its node may stop, but must not give wrong responses.
    pub(crate) fn had_damaged_block(&self, machine: &str) -> bool {
        self.0.lock().damaged_blocks.contains(machine)
    }

    /// Whether any node has lost rows or had a damaged block.
    pub(crate) fn has_index_damage(&self) -> bool {
        let state = self.0.lock();
        state.divergence.is_some() || !state.damaged_blocks.is_empty()
    }

    /// Whether all copies of the blob are hidden or damaged now. A read may fail, but not return wrong bytes.
    pub(crate) fn may_be_unreadable(&self, blob: BlobId) -> bool {
        self.0.lock().unreadable.contains(&blob) || self.is_lost(blob)
    }

    pub(crate) fn has_unreadable_blobs(&self) -> bool {
        let state = self.0.lock();
        !state.unreadable.is_empty() || !state.lost.is_empty()
    }

    /// Whether no copy of the blob will come back.
    pub(crate) fn is_lost(&self, blob: BlobId) -> bool {
        self.0.lock().lost.contains(&blob)
    }

    pub(crate) fn begin_faults(&self) {
        self.0.lock().has_faults = true;
    }

    pub(crate) fn begin_disk_faults(&self) {
        self.0.lock().has_disk_faults = true;
    }

    pub(crate) fn begin_rewind(&self, since: Duration) {
        self.0.lock().rewinds.push(IndexRewind { since, until: None });
    }

    pub(crate) fn end_old_timeline(&self) {
        self.0.lock().rewinds.iter_mut().for_each(|rewind| rewind.until = Some(world::now()));
    }

    pub(crate) fn accept_rewind(&self) {
        let mut state = self.0.lock();
        state.is_rewind_accepted = state.rewinds.iter().any(|rewind| rewind.until.is_some());
    }

    pub(crate) fn begin_divergence(&self, machine: &str) {
        self.0.lock().divergence = Some((machine.to_owned(), world::now()));
    }

    pub(crate) fn damage_block(&self, machine: &str) {
        self.0.lock().damaged_blocks.insert(machine.to_owned());
    }

    pub(crate) fn make_unreadable(&self, blobs: &[BlobId]) {
        self.0.lock().unreadable.extend(blobs);
    }

    pub(crate) fn make_readable(&self, blobs: &[BlobId]) {
        let unreadable = &mut self.0.lock().unreadable;
        for blob in blobs {
            let position = unreadable.iter().position(|listed| listed == blob);
            unreadable.swap_remove(position.expect("the same fault has listed it"));
        }
    }

    pub(crate) fn lose(&self, blobs: &[BlobId]) {
        self.0.lock().lost.extend(blobs);
    }
}
