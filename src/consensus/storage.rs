//! Opens a node's log, state, snapshots and identity.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::ensure;

use super::acknowledged::{Acknowledged, Recollections};
use super::formation::{DataDir, Identity};
use super::log::{LogOptions, LogStore};
use super::machine::Machine;
use super::options::Settings;
use super::snapshot::{Receiver, Snapshots, recovery};
use super::state::StateStore;
use super::stopper::Stopper;
use super::tasks::Tasks;
use super::transport::Sending;
use ringmaster_platform::fs;

/// The stores of a node.
pub(crate) struct Storage {
    pub log: LogStore,
    pub state: Arc<StateStore>,
    pub snapshots: Arc<Snapshots>,
    pub receiver: Arc<Receiver>,
    /// The outgoing snapshot transfers.
    pub sending: Sending,
    /// The positions that other members have acknowledged to this node.
    pub recollections: Arc<Recollections>,
    /// Proposals that this process applied.
    pub commits: Arc<AtomicU64>,
}

impl Storage {
    /// This node's vote and last entry, for comparison with its acknowledgements.
    pub(crate) fn held(&self) -> Acknowledged {
        let held = self.log.held();
        // While a snapshot is being installed, the state may be ahead of the log.
        Acknowledged { index: held.index.max(self.state.applied().index), ..held }
    }
}

/// A node's stores, identity and locked data directory.
pub(crate) struct Opened {
    pub storage: Storage,
    pub identity: Identity,
    pub home: DataDir,
}

pub(crate) struct Opening<'a> {
    pub settings: &'a Settings,
    pub machine: &'a dyn Machine,
    pub stopper: Stopper,
    /// Runs the stores' blocking work.
    pub tasks: Tasks,
}

/// Opens the data directory of a node. Blocks.
///
/// # Errors
/// When it is in use, of another node, role or cluster, or damaged.
pub(crate) fn open(data_dir: &Path, opening: Opening<'_>) -> anyhow::Result<Opened> {
    let Opening { settings, machine, stopper, tasks } = opening;
    let data = DataDir::take(data_dir)?;
    let identity = data.identity(settings.node_id, &settings.cluster_name)?;
    ensure!(!identity.removed, "{}", identity.farewell());
    let within = |name: &str| -> PathBuf { data.path().join(name) };
    let node_id = settings.node_id.0;
    let shared =
        ringmaster_rocks::Shared::with_cache(usize::try_from(settings.tuning.cache_bytes).unwrap_or(usize::MAX));
    // A file that cannot be examined is not absent; opening the log reports why.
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
        &shared,
        LogOptions {
            dir: within("raft"),
            node_id,
            max_read_bytes: settings.tuning.max_batch_bytes,
            sync_delay: settings.tuning.sync_delay,
            stopper,
            tasks,
        },
    )?;
    let open_state = || StateStore::open(&shared, within("state"), node_id, machine);
    let (state, snapshots) = recovery::open(
        (&within("state"), &within("snapshots")),
        open_state,
        (log.purged_index(), log.last_index()),
        machine,
    )?;
    // A crash within the installation of a snapshot, or a power cut that took entries which were applied, leaves a state
    // that is ahead of the log. The log is purged up to the state then, and followers that lack those entries need a
    // snapshot that has them. They also need a new one if the last snapshot was lost or replaced by an older one.
    // openraft would take it too, but only after the purge, when the log no longer backs the unsynced state.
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
    let recollections = Arc::new(Recollections::new(log.recollections()?));
    let storage = Storage {
        log,
        recollections,
        state: Arc::new(state),
        receiver: Arc::new(Receiver::new(Arc::clone(&snapshots))),
        snapshots,
        sending: Sending::default(),
        commits: Arc::default(),
    };
    Ok(Opened { storage, identity, home: data })
}
