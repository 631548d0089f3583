//! The checks that look inside the cluster. `history` checks what clients see.
//!
//! Events from the servers maintain a ground truth: the committed state, and which copies are really on which disk. The
//! checks compare the cluster with it, and the faults use it to stay within the guarantees.
//!
//! | module | responsibility |
//! |---|---|
//! | `committed`, `ledger`, `disks`, `truth` | the ground truth |
//! | `replicas` | every node applies the same log and has the same state |
//! | `erasures` | no erasure hits a needed copy |
//! | `durability` | every acknowledged byte is on a disk |
//! | `spread` | no drain or move gives up a disk, machine or zone that the policy needs |
//! | `health`, `restored` | the reported health is true |
//! | `liveness` | everything is repaired and all garbage is gone after the faults |
//! | `tolerance` | which copies a fault may destroy |

mod committed;
mod disks;
mod durability;
mod erasures;
mod health;
mod ledger;
mod liveness;
mod replicas;
mod restored;
mod spread;
mod tolerance;
mod truth;

use std::any::Any;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use tokio::task::JoinHandle;

pub(crate) use self::health::expect_report_of_unreadable_files;
use self::ledger::CopyCondition;
pub(crate) use self::restored::restored_cluster_heals;
pub(crate) use self::truth::is_checking;
use self::truth::{GroundTruth, with_truth};
use crate::cluster::{SimCluster, SimNode};
use crate::machine::{self, SimMachine};
use crate::world;
use ringmaster_consensus::simulation::{self as consensus, Applied, LogPromise};
use ringmaster_domain::{BlobId, ReadStore};
use ringmaster_fileserver::simulation::{
    CopyConfirmedEvent, CopyErasedEvent, CopyOnDisk, CopyStoredEvent, FileReliedOn, InventoryRound, LossReported,
    SegmentUnlinked,
};

/// The counters of the checks that a long run must reach.
pub(crate) const EXPECTED: &[&str] = &[
    "entry applied again",
    "replica compared",
    "invariants",
    "Raft log is durable",
    "erasure of a released copy",
    "erasure of an unrecorded copy",
    "segment unlinked",
    "receipt is durable",
    "file is synced before use",
    "disk keeps its copies",
    "copies survive a restart",
    "inherited copies are durable",
    "min_copies",
    "drained report",
    "totals",
    "healthy report",
    "inventory notices a missing copy",
    "settled",
    "settled without garbage",
    "settled and healthy",
    "backup restored",
    "restored cluster is healthy",
    "index backup has unchanged files",
    "dropped copy is not needed",
    "unreadable files reported",
];

/// The checks of the run on this thread. They end when this is dropped.
pub(crate) struct ClusterChecks {
    cluster: Arc<SimCluster>,
    sampling: JoinHandle<()>,
}

impl ClusterChecks {
    /// Must be called before any server has run.
    pub(crate) fn start(cluster: &Arc<SimCluster>, mut random: Rng) -> Arc<Self> {
        truth::install(Some(GroundTruth::new(Arc::clone(cluster), random.fork())));
        let sampling = tokio::spawn(sample(Arc::clone(cluster), random));
        Arc::new(Self { cluster: Arc::clone(cluster), sampling })
    }

    /// Waits until the cluster has recovered, which it must within a bound. To be called once the faults have stopped.
    /// Nothing is checked afterwards.
    pub(crate) async fn settle(&self) {
        liveness::wait(&self.cluster).await;
        expect_report_of_unreadable_files(&self.cluster).await;
        self.sampling.abort();
        with_truth(|truth| truth.is_observing = false);
    }
}

impl Drop for ClusterChecks {
    fn drop(&mut self) {
        self.sampling.abort();
        truth::install(None);
    }
}

/// Runs the checks that no event triggers.
async fn sample(cluster: Arc<SimCluster>, mut random: Rng) {
    loop {
        tokio::time::sleep(world::millis(&mut random, 200..=1800)).await;
        if let Some(server) = random.choice(cluster.servers()).filter(|_| random.bool()) {
            with_truth(|truth| durability::verify_disk(truth, &server.machine));
        }
        if let Some(node) = random.choice(cluster.nodes()) {
            health::check_report(&node).await;
        }
    }
}

/// Handles an event of the production code. A process that has ended no longer reaches its disk, so its events are
/// void.
pub(crate) fn observe(event: &dyn Any) {
    let Some(machine) = machine::executing().filter(|machine| machine.process().is_some()) else { return };
    truth::while_observing(|truth| {
        if let Some(applied) = event.downcast_ref::<Applied>() {
            replicas::state_changed(truth, &machine, applied);
        } else if let Some(promise) = event.downcast_ref::<LogPromise>() {
            replicas::check_promise(truth, &machine, promise);
        } else if let Some(stored) = event.downcast_ref::<CopyStoredEvent>() {
            durability::stored(truth, &machine, stored);
        } else if let Some(confirmed) = event.downcast_ref::<CopyConfirmedEvent>() {
            durability::confirmed(truth, &machine, confirmed);
        } else if let Some(file) = event.downcast_ref::<FileReliedOn>() {
            durability::file_relied_on(&machine, file);
        } else if let Some(erased) = event.downcast_ref::<CopyErasedEvent>() {
            erasures::erased(truth, &machine, erased);
        } else if let Some(unlinked) = event.downcast_ref::<SegmentUnlinked>() {
            durability::segment_unlinked(truth, &machine, unlinked);
        } else if let Some(loss) = event.downcast_ref::<LossReported>() {
            durability::loss_reported(truth, &machine, loss);
        } else if let Some(round) = event.downcast_ref::<InventoryRound>() {
            erasures::inventory(truth, &machine, *round);
            health::inventory(truth, &machine, *round);
            durability::inventory(truth, &machine, *round);
        }
    });
}

/// Reads the newest committed state. It is independent of the nodes, so it is available while they are down or
/// corrupted.
pub(crate) fn with_committed<T>(query: impl FnOnce(&dyn ReadStore) -> T) -> T {
    truth::read_truth(|truth| query(truth.committed.rows()))
}

/// The index of the newest log entry that any node has applied.
pub(crate) fn committed_index() -> u64 {
    truth::read_truth(|truth| truth.committed.index().unwrap_or(0))
}

/// Each floor for new ids and version numbers, with the time at which it was committed.
pub(crate) fn id_floors() -> BTreeMap<u64, Duration> {
    truth::read_truth(|truth| truth.id_floors.clone())
}

/// Whether a running node's state differs from the committed one.
pub(crate) fn has_wrong_state(node: &SimNode) -> bool {
    let differs = |state| truth::read_truth(|truth| replicas::difference(truth, &state).is_some());
    node.inspect(|directory| differs(consensus::state(directory.handle()))) == Some(true)
}

/// The copies on a file server's disk, whether it runs or not. Packed copies that were deleted may be among them.
pub(crate) fn copies_on(machine: &SimMachine) -> Vec<CopyOnDisk> {
    disks::current(machine, None).copies
}

/// Whether the guarantees still hold if the copies of `blobs` on this file server are destroyed now. `None` stands for
/// its whole disk.
pub(crate) fn may_destroy(machine: &SimMachine, blobs: Option<&[BlobId]>) -> bool {
    truth::read_truth(|truth| tolerance::may_destroy(truth, machine, blobs))
}

/// The blobs that may be lost with these disks, because the cluster is not obliged to keep any other copy of them.
pub(crate) fn blobs_only_on(disks: &[IpAddr]) -> Vec<BlobId> {
    truth::read_truth(|truth| tolerance::blobs_only_on(truth, disks))
}

/// Records a fault that has just removed, replaced or restored files of a file server. Any other loss of a copy fails a
/// check.
pub(crate) fn disk_changed(machine: &SimMachine) {
    with_truth(|truth| durability::record_fault(truth, machine, CopyCondition::Missing));
}

/// As [`disk_changed`], for damage that only reading the copies reveals.
pub(crate) fn disk_corrupted(machine: &SimMachine) {
    with_truth(|truth| durability::record_fault(truth, machine, CopyCondition::Corrupt));
}

/// Checks the cluster's report that this file server is drained and can be switched off.
pub(crate) fn switching_off(machine: &SimMachine) {
    truth::read_truth(|truth| health::check_drained(truth, machine));
}
