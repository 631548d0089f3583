//! The ground truth of the run on this thread, and the questions about it that several checks ask.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use fastrand::Rng;

use super::committed::{CommittedState, readable};
use super::ledger::{CopyCondition, CopyLedger, HostedCopy};
use crate::cluster::{DATA_DIR, SimCluster};
use crate::machine::{SimMachine, SimProcess};
use ringmaster_domain::query::{self, CopyState};
use ringmaster_domain::rows::Extent;
use ringmaster_domain::{BlobId, CopyAt, Replica};

pub(super) struct GroundTruth {
    pub cluster: Arc<SimCluster>,
    /// Chooses samples.
    pub random: Rng,
    pub is_observing: bool,
    pub committed: CommittedState,
    pub ledger: CopyLedger,
    pub abandoned: Option<AbandonedTimeline>,
    /// File servers whose disk a fault has changed.
    pub changed_disks: BTreeSet<IpAddr>,
    /// Nodes whose state was opened or replaced, and has not been compared since.
    pub uncompared: BTreeSet<IpAddr>,
    /// Nodes that may have received a snapshot from a corrupted one.
    pub tainted: BTreeSet<IpAddr>,
    /// After a divergence: whether the state that each node has last opened or installed was wrong.
    pub opened_wrong: BTreeMap<IpAddr, bool>,
    /// The process that has erased each copy. Unless it has ended, the erasure is durable.
    pub erasers: BTreeMap<HostedCopy, Weak<SimProcess>>,
    /// The process that has unlinked each segment, by machine and segment number.
    pub unlinkers: BTreeMap<(IpAddr, u32), Weak<SimProcess>>,
    /// The process on each machine whose first inventory has been checked.
    pub inventoried: BTreeMap<IpAddr, Weak<SimProcess>>,
    /// The copies that a fault has removed, until an inventory has finished without them.
    pub vanished: BTreeMap<HostedCopy, VanishedCopy>,
    /// The released copies that their blob could do without at some moment while their server was up.
    pub erasable: BTreeSet<HostedCopy>,
    /// Each floor for new ids and version numbers, with the time at which it was committed.
    pub id_floors: BTreeMap<u64, Duration>,
}

pub(super) struct VanishedCopy {
    /// Whether the running inventory must notice that the copy is missing.
    pub is_due: bool,
}

/// The last committed state before the index was rolled back or recovered.
pub(super) struct AbandonedTimeline {
    /// The copies of its live blobs, which hold acknowledged writes.
    pub needed: BTreeSet<HostedCopy>,
    /// All other copies of that time. The old leader was free to erase them, and its requests may still arrive.
    pub released: BTreeSet<HostedCopy>,
    /// The disks that have finished an inventory since the rewind was accepted. No old request reaches them any more.
    pub caught_up: BTreeSet<IpAddr>,
}

thread_local! {
    static TRUTH: RefCell<Option<GroundTruth>> = const { RefCell::new(None) };
}

pub(super) fn install(truth: Option<GroundTruth>) {
    drop(TRUTH.replace(truth));
}

pub(super) fn read_truth<T>(read: impl FnOnce(&GroundTruth) -> T) -> T {
    TRUTH.with_borrow(|truth| read(truth.as_ref().expect("the checks have started")))
}

pub(super) fn with_truth<T>(change: impl FnOnce(&mut GroundTruth) -> T) -> T {
    TRUTH.with_borrow_mut(|truth| change(truth.as_mut().expect("the checks have started")))
}

/// Whether the calling code runs within a check. The reference replica and disk inspections run production code, whose
/// log lines and rare paths are not the cluster's.
pub(crate) fn is_checking() -> bool {
    TRUTH.try_with(|truth| truth.try_borrow_mut().is_err()).unwrap_or(false)
}

/// As [`with_truth`], but does nothing before the checks have started, after they have ended, and for events that a
/// check causes itself.
pub(super) fn while_observing(change: impl FnOnce(&mut GroundTruth)) {
    TRUTH.with(|truth| {
        if let Ok(mut truth) = truth.try_borrow_mut()
            && let Some(truth) = truth.as_mut().filter(|truth| truth.is_observing)
        {
            change(truth);
        }
    });
}

impl GroundTruth {
    pub(super) fn new(cluster: Arc<SimCluster>, random: Rng) -> Self {
        Self {
            cluster,
            random,
            is_observing: true,
            committed: CommittedState::default(),
            ledger: CopyLedger::default(),
            abandoned: None,
            changed_disks: BTreeSet::new(),
            uncompared: BTreeSet::new(),
            tainted: BTreeSet::new(),
            opened_wrong: BTreeMap::new(),
            erasers: BTreeMap::new(),
            unlinkers: BTreeMap::new(),
            inventoried: BTreeMap::new(),
            vanished: BTreeMap::new(),
            erasable: BTreeSet::new(),
            id_floors: BTreeMap::new(),
        }
    }

    /// Notes which file server is on each drive, before the index can name it.
    pub(super) fn identify_drives(&mut self) {
        for server in self.cluster.servers().iter().filter(|server| server.machine.chassis().is_some()) {
            let uuid = server.machine.disk.inspect(|| ringmaster_fileserver::uuid_of(Path::new(DATA_DIR)));
            self.committed.drives.extend(uuid.ok().flatten().map(|uuid| (uuid, server.machine.address)));
        }
    }

    pub(super) fn locate(&self, copy: CopyAt) -> HostedCopy {
        HostedCopy { blob: copy.blob_id, host: self.committed.host(copy.server_id), copy: copy.copy_id }
    }

    pub(super) fn locate_replica(&self, extent: &Extent, replica: &Replica) -> HostedCopy {
        self.locate(CopyAt { server_id: replica.server_id, blob_id: extent.blob_id, copy_id: replica.copy_id })
    }

    /// The copies that a record names.
    pub(super) fn recorded(&self, extent: &Extent) -> impl Iterator<Item = HostedCopy> {
        extent.replicas.iter().map(|replica| self.locate_replica(extent, replica))
    }

    /// The ways in which the index may refer to a copy: one for each file server that has run on its machine.
    pub(super) fn references(&self, copy: HostedCopy) -> impl Iterator<Item = CopyAt> {
        let servers = self.committed.servers_on(copy.host);
        servers.map(move |server_id| CopyAt { server_id, blob_id: copy.blob, copy_id: copy.copy })
    }

    /// Whether a committed record names a copy.
    pub(super) fn is_recorded(&self, copy: HostedCopy) -> bool {
        self.references(copy)
            .any(|copy| readable(query::copy_state(self.committed.rows(), copy)) == CopyState::Referenced)
    }

    /// The machine of a file server, unless it is retired.
    pub(super) fn machine(&self, host: IpAddr) -> Option<Arc<SimMachine>> {
        let server = self.cluster.servers().into_iter().find(|server| server.machine.address == host)?;
        Some(Arc::clone(&server.machine))
    }

    /// Whether a copy is intact on a machine that is not retired.
    pub(super) fn is_good(&self, copy: HostedCopy) -> bool {
        self.ledger.condition(copy) == Some(CopyCondition::Intact) && self.machine(copy.host).is_some()
    }

    /// The good copies that a record names.
    pub(super) fn good_copies(&self, extent: &Extent) -> Vec<HostedCopy> {
        self.recorded(extent).filter(|copy| self.is_good(*copy)).collect()
    }

    /// Whether a fault beyond the guarantees may have destroyed all copies of a blob. After a rewind that includes the
    /// blobs that the abandoned timeline has deleted.
    pub(super) fn may_be_lost(&self, blob: BlobId) -> bool {
        let was_deleted = |timeline: &AbandonedTimeline| {
            let has = |copies: &BTreeSet<HostedCopy>| self.ledger.of_blob(blob).any(|(copy, _)| copies.contains(&copy));
            has(&timeline.released) && !has(&timeline.needed)
        };
        self.cluster.waivers.may_be_unreadable(blob) || self.abandoned.as_ref().is_some_and(was_deleted)
    }

    /// Whether a node's state may differ from the committed one because of a fault.
    pub(super) fn may_diverge(&self, node: &SimMachine) -> bool {
        self.tainted.contains(&node.address) || self.cluster.waivers.diverged(&node.name).is_some()
    }

    /// Whether a fault has corrupted or rewound the index, so that nodes may have acted on another state.
    pub(super) fn is_index_in_doubt(&self) -> bool {
        self.cluster.waivers.divergence().is_some() || !self.cluster.waivers.rewinds().is_empty()
    }

    /// Starts a new timeline if the faults have ended the old one.
    pub(super) fn follow_rewind(&mut self) {
        if self.abandoned.is_some() || self.cluster.waivers.rewinds().iter().all(|rewind| rewind.until.is_none()) {
            return;
        }
        let needed: BTreeSet<_> =
            self.committed.live_extents().values().flat_map(|extent| self.recorded(extent)).collect();
        let released = self.ledger.all().map(|(copy, _)| copy).filter(|copy| !needed.contains(copy)).collect();
        self.abandoned = Some(AbandonedTimeline { needed, released, caught_up: BTreeSet::new() });
        self.committed.forget_log();
    }

    /// Whether the abandoned timeline was free to erase a copy.
    pub(super) fn was_released_before_rewind(&self, copy: HostedCopy) -> bool {
        self.abandoned.as_ref().is_some_and(|timeline| timeline.released.contains(&copy))
    }
}
