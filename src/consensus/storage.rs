//! Opens a node's log, state, snapshots and identity.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::ensure;

use super::acknowledged::{AckPosition, PeerAcks};
use super::formation::{NodeDataDir, NodeIdentity};
use super::log::{LogStore, RaftLogOptions};
use super::machine::ReplicatedMachine;
use super::options::ConsensusSettings;
use super::snapshot::{SnapshotReceiver, SnapshotStore, recovery};
use super::state::StateStore;
use super::stopper::NodeStopper;
use super::tasks::TaskSpawner;
use super::transport::SnapshotTransfers;
use ringmaster_platform::fs;

/// The stores of a node.
pub(crate) struct NodeStorage {
    pub log: LogStore,
    pub state: Arc<StateStore>,
    pub snapshots: Arc<SnapshotStore>,
    pub receiver: Arc<SnapshotReceiver>,
    /// The outgoing snapshot transfers.
    pub transfers: SnapshotTransfers,
    /// The positions that other members have acknowledged to this node.
    pub peer_acks: Arc<PeerAcks>,
    /// Proposals that this process applied.
    pub commits: Arc<AtomicU64>,
}

impl NodeStorage {
    /// This node's vote and last entry, for comparison with its acknowledgements.
    pub(crate) fn stored_position(&self) -> AckPosition {
        let stored_position = self.log.stored_position();
        // While a snapshot is being installed, the state may be ahead of the log.
        AckPosition { index: stored_position.index.max(self.state.applied().index), ..stored_position }
    }
}

/// A node's stores, identity and locked data directory.
pub(crate) struct OpenedNodeStorage {
    pub storage: NodeStorage,
    pub identity: NodeIdentity,
    pub data_dir: NodeDataDir,
}

pub(crate) struct NodeStorageOptions<'a> {
    pub settings: &'a ConsensusSettings,
    pub machine: &'a dyn ReplicatedMachine,
    pub stopper: NodeStopper,
    /// Runs the stores' blocking work.
    pub tasks: TaskSpawner,
}

/// Opens the data directory of a node. Blocks.
///
/// # Errors
/// When it is in use, of another node, role or cluster, or damaged.
pub(crate) fn open(data_dir: &Path, options: NodeStorageOptions<'_>) -> anyhow::Result<OpenedNodeStorage> {
    let NodeStorageOptions { settings, machine, stopper, tasks } = options;
    let data = NodeDataDir::acquire(data_dir)?;
    let identity = data.identity(settings.node_id, &settings.cluster_name)?;
    ensure!(!identity.removed, "{}", identity.removal_message());
    let within = |name: &str| -> PathBuf { data.path().join(name) };
    let node_id = settings.node_id.0;
    let rocks = ringmaster_rocks::RocksOptionsFactory::with_cache(
        usize::try_from(settings.tuning.cache_bytes).unwrap_or(usize::MAX),
    );
    // If the file cannot be examined, assume that it exists. Opening the log then reports the actual error.
    let has_log = || fs::try_exists(within("raft").join("CURRENT")).unwrap_or(true);
    // The log is created before node.json names a cluster. Without the log, this node has lost its votes and
    // acknowledged entries.
    ensure!(
        identity.cluster.is_none() || has_log(),
        "the Raft log of node {node_id} is gone: {} is missing or empty. Check that its volume is mounted, or restore \
         it. If it is lost, remove node {node_id} from the cluster (`ringmaster cluster remove {node_id}`) and add a \
         node with a new id",
        within("raft").display()
    );
    let log = LogStore::open(
        &rocks,
        RaftLogOptions {
            dir: within("raft"),
            node_id,
            max_read_bytes: settings.tuning.max_batch_bytes,
            sync_delay: settings.tuning.sync_delay,
            stopper,
            tasks,
        },
    )?;
    let open_state = || StateStore::open(&rocks, within("state"), node_id, machine);
    let (state, snapshots) = recovery::open(
        (&within("state"), &within("snapshots")),
        open_state,
        (log.purged_index(), log.last_index()),
        machine,
    )?;
    // Take a snapshot now if followers could need entries that are neither in the log nor in the last snapshot. One
    // cause is a snapshot that was lost or replaced by an older one. The other is a state that is ahead of the log,
    // after a crash while installing a snapshot or a power cut that lost applied entries; openraft then purges the log
    // up to the state. openraft would also take a snapshot, but only after that purge, when a power cut could lose
    // unsynced state that the log can no longer restore.
    let (applied, covered) =
        (state.applied().index, snapshots.current().and_then(|snapshot| snapshot.meta.last_log_id));
    let covered = covered.map(|id| id.index);
    if !state.is_damaged() && applied > covered && (applied > log.last_index() || covered < log.purged_index()) {
        snapshots.take(&state.db())?;
    }
    ensure!(
        identity.cluster.is_some() || log.is_pristine(),
        "{} has a Raft log, but its node.json has no cluster id: restore that file from a backup of this directory",
        data.path().display()
    );
    let snapshots = Arc::new(snapshots);
    let peer_acks = Arc::new(PeerAcks::new(log.read_peer_acks()?));
    let storage = NodeStorage {
        log,
        peer_acks,
        state: Arc::new(state),
        receiver: Arc::new(SnapshotReceiver::new(Arc::clone(&snapshots))),
        snapshots,
        transfers: SnapshotTransfers::default(),
        commits: Arc::default(),
    };
    Ok(OpenedNodeStorage { storage, identity, data_dir: data })
}
