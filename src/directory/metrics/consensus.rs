//! The metrics of Raft and of its storage.

use ringmaster_consensus::ConsensusHandle;
use ringmaster_rocks::RocksBacklog;
use ringmaster_telemetry::Metrics;

/// Registers the metrics; each is read from `handle` when it is scraped.
pub(crate) fn observe(metrics: &Metrics, handle: &ConsensusHandle) {
    let counter = |name: &str, help: &str, read: fn(&ringmaster_consensus::ConsensusMetrics) -> u64| {
        let handle = handle.clone();
        metrics.observe_counter(name, help, move || read(&handle.metrics()));
    };
    let gauge = |name: &str, help: &str, read: fn(&ringmaster_consensus::ConsensusMetrics) -> u64| {
        let handle = handle.clone();
        metrics.observe_gauge(name, help, move || i64::try_from(read(&handle.metrics())).unwrap_or(i64::MAX));
    };
    counter("ringmaster_raft_log_syncs_total", "Syncs of the Raft log to disk", |raft| raft.log_syncs);
    metrics.keep_histogram("ringmaster_raft_sync_seconds", "Duration of Raft log syncs", &handle.sync_seconds());
    metrics.keep_histogram(
        "ringmaster_raft_batch_proposals",
        "Changes per log entry proposed by this node as leader",
        &handle.batches(),
    );
    let backlog = |name: &str, help: &str, read: fn(RocksBacklog) -> u64| {
        let handle = handle.clone();
        metrics.observe_gauge(name, help, move || i64::try_from(read(handle.backlog())).unwrap_or(i64::MAX));
    };
    backlog("ringmaster_state_memory_bytes", "Bytes of index changes in memory that are not flushed yet", |state| {
        state.memory
    });
    backlog("ringmaster_state_compaction_bytes", "Bytes pending compaction in the index", |state| state.compactions);
    backlog(
        "ringmaster_state_stopped",
        "1 while writes to the index are stalled because its disk cannot keep up",
        |state| u64::from(state.is_stopped),
    );
    counter("ringmaster_raft_commits_total", "Changes applied", |raft| raft.commits);
    counter("ringmaster_raft_snapshots_total", "Snapshots taken", |raft| raft.snapshots);
    counter("ringmaster_raft_read_rounds_total", "Leadership confirmation rounds for linearizable reads", |raft| {
        raft.read_rounds
    });
    counter("ringmaster_raft_reads_total", "Linearizable reads served by leadership confirmation rounds", |raft| {
        raft.reads
    });
    gauge("ringmaster_raft_reads_waiting", "Reads waiting for a leadership confirmation round", |raft| {
        raft.reads_waiting
    });
    gauge("ringmaster_raft_proposals_waiting", "Changes waiting to be added to a log entry", |raft| {
        raft.proposals_waiting
    });
    gauge("ringmaster_raft_is_leader", "1 if this node is the leader, otherwise 0", |raft| u64::from(raft.is_leader));
    gauge("ringmaster_raft_term", "Current Raft term", |raft| raft.term);
    gauge("ringmaster_raft_applied_index", "Index of the last applied log entry", |raft| raft.applied_index);
    gauge("ringmaster_raft_last_log_index", "Index of the last log entry", |raft| raft.last_log_index);
    gauge("ringmaster_raft_lag_entries", "Log entries that are committed but not yet applied on this node", |raft| {
        raft.lag
    });
    gauge("ringmaster_raft_snapshot_index", "Last log index included in the newest snapshot", |raft| {
        raft.snapshot_index
    });
    counter("ringmaster_raft_snapshot_received_bytes_total", "Snapshot bytes received from other nodes", |raft| {
        raft.snapshot_received
    });
    counter(
        "ringmaster_raft_snapshot_resumed_bytes_total",
        "Snapshot bytes that were not sent again because an interrupted transfer was resumed",
        |raft| raft.snapshot_resumed,
    );
    gauge("ringmaster_raft_purged_index", "Index of the last purged log entry", |raft| raft.purged_index);
    counter(
        "ringmaster_raft_leader_changes_total",
        "Times that this node saw a new leader or regained a lost one",
        |raft| raft.leader_changes,
    );
    counter("ringmaster_raft_leader_losses_total", "Times that this node lost its leader", |raft| raft.leader_losses);
    counter("ringmaster_directory_full_changes_total", "Times that ringmaster_directory_full changed", |raft| {
        raft.full_changes
    });
    gauge("ringmaster_raft_members", "Cluster members, both voters and learners", |raft| raft.members);
    gauge("ringmaster_raft_members_unreachable", "Members that do not respond to this node", |raft| raft.unreachable);
    gauge(
        "ringmaster_raft_members_went_back",
        "Members whose disk was rolled back behind entries that they had acknowledged; they do not participate \
         and must be replaced",
        |raft| raft.in_trouble,
    );
    gauge(
        "ringmaster_directory_full",
        "1 while most voters are below their disk reserve and only deletions are accepted",
        |raft| u64::from(raft.is_full),
    );
    gauge(
        "ringmaster_node_disk_floor_bytes",
        "Disk reserve: bytes to keep free on the disk of the data directory",
        |raft| raft.disk_floor,
    );
    gauge("ringmaster_node_disk_free_bytes", "Free bytes on the disk of the data directory", |raft| raft.disk_free);
}
