//! Gauges for health and pending maintenance. They are set at each scrape from this node's applied state.

use std::collections::BTreeMap;

use ringmaster_consensus::{ConsensusHandle, StepDownReason};
use ringmaster_domain::health::RedundancyReport;
use ringmaster_domain::query::MaintenanceBacklog;
use ringmaster_domain::{ClusterTime, ServerId};
use ringmaster_protocol::cluster_health::{ClusterHealth, DataHealth, HealthLevel};
use ringmaster_telemetry::{Counter, Family, Gauge, Metrics};

type Labels = Vec<(String, String)>;

/// Registers the results of comparing replicas.
pub(crate) fn observe_replicas(metrics: &Metrics, handle: &ConsensusHandle) {
    let gauge = |name: &str, help: &str, read: fn(ringmaster_consensus::ConsensusMetrics) -> bool| {
        let handle = handle.clone();
        metrics.observe_gauge(name, help, move || i64::from(read(handle.metrics())));
    };
    gauge("ringmaster_replicas_disagree", "1 while this node's state differs from another node's", |raft| {
        raft.disagrees
    });
    gauge("ringmaster_state_damaged", "1 while this node waits for a snapshot to rebuild its state", |raft| {
        raft.is_damaged
    });
    let handle = handle.clone();
    metrics.observe_counter(
        "ringmaster_replica_disagreements_total",
        "Times that this node found its state to differ from another node's",
        move || handle.metrics().disagreements,
    );
}

/// How often this node stepped down as leader, by reason.
pub(crate) struct StepDownCounters(Family<Labels, Counter>);

impl StepDownCounters {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self(metrics.counters(
            "ringmaster_raft_step_downs_total",
            "Times that this node stepped down as leader, by reason: slow_disk, asked, removal, shutdown, overtaken, \
             no_majority",
        ))
    }

    pub(crate) fn set(&self, raft: &ringmaster_consensus::ConsensusMetrics) {
        for (reason, count) in StepDownReason::ALL.into_iter().zip(raft.step_downs) {
            let counter = self.0.get_or_create(&vec![("reason".to_owned(), reason.label().to_owned())]).clone();
            counter.inc_by(count.saturating_sub(counter.get()));
        }
    }
}

/// File servers whose disks refuse writes, by reason.
pub(crate) struct WriteErrorGauges(Family<Labels, Gauge>);

impl WriteErrorGauges {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self(metrics.gauges(
            "ringmaster_fileserver_cannot_write",
            "1 for each file server whose disk does not accept writes, with the reason; absent for other file servers",
        ))
    }

    pub(crate) fn set(&self, write_errors: &BTreeMap<ServerId, String>) {
        self.0.clear();
        for (server_id, reason) in write_errors {
            let labels = vec![("server_id".to_owned(), server_id.to_string()), ("reason".to_owned(), reason.clone())];
            self.0.get_or_create(&labels).set(1);
        }
    }
}

pub(crate) struct MaintenanceGauges {
    under_replicated: Gauge,
    repairs: Family<Labels, Gauge>,
    oldest_seconds: Gauge,
    to_move: Gauge,
    garbage: Gauge,
}

impl MaintenanceGauges {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            under_replicated: metrics.gauge("ringmaster_under_replicated_files", "Files with a pending repair"),
            repairs: metrics
                .gauges("ringmaster_repairs_pending", "Files that lack redundancy, by number of valid copies"),
            oldest_seconds: metrics
                .gauge("ringmaster_repair_oldest_age_seconds", "Age of the oldest pending repair, 0 if there is none"),
            to_move: metrics.gauge("ringmaster_copies_to_move", "Copies on file servers that are being drained"),
            garbage: metrics.gauge(
                "ringmaster_garbage_rows",
                "Copies that are pending deletion or were recently deleted; counted up to 10,000",
            ),
        }
    }

    pub(crate) fn set(&self, maintenance: &MaintenanceBacklog, redundancy: &RedundancyReport, now: ClusterTime) {
        let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        self.under_replicated.set(number(redundancy.pending(maintenance)));
        // A file with the maximum number of copies needs no repair.
        for (copies, amount) in redundancy.by_copies.iter().take(5).enumerate() {
            let labels = vec![("copies".to_owned(), copies.to_string())];
            self.repairs.get_or_create(&labels).set(number(amount.files));
        }
        self.oldest_seconds.set(number(maintenance.oldest_age_ms(now).unwrap_or(0) / 1000));
        self.to_move.set(number(maintenance.to_move));
        self.garbage.set(number(maintenance.garbage));
    }
}

/// A gauge's name, its description, and its value if that is known.
type DataGauge = (&'static str, &'static str, fn(&DataHealth) -> Option<u64>);

const DATA_GAUGES: [DataGauge; 9] = [
    ("ringmaster_health_measuring", "1 while this node has not counted the copies of all files", |data| {
        Some(data.measuring.into())
    }),
    ("ringmaster_unreadable_files", "Files with data that has no valid copy on a running file server", |data| {
        Some(data.unreadable_files)
    }),
    ("ringmaster_unreadable_bytes", "Size of the unreadable data", |data| Some(data.unreadable_bytes)),
    ("ringmaster_endangered_files", "Readable files on fewer disks, machines or zones than required", |data| {
        Some(data.endangered_files)
    }),
    ("ringmaster_endangered_bytes", "Size of the endangered data", |data| Some(data.endangered_bytes)),
    ("ringmaster_written_off_files", "Files with lost data that an admin has written off", |data| {
        Some(data.written_off_files)
    }),
    ("ringmaster_written_off_bytes", "Size of the written-off data", |data| Some(data.written_off_bytes)),
    ("ringmaster_repair_remaining_seconds", "Estimated time to repair the endangered data; -1 if unknown", |data| {
        if data.endangered_files == 0 && !data.measuring { Some(0) } else { data.repair_seconds_left }
    }),
    ("ringmaster_usable_free_bytes", "Size of the files that still fit with all copies; -1 if unknown", |data| {
        data.usable_free_bytes
    }),
];

/// The figures of `GET /health`.
pub(crate) struct HealthGauges {
    level: Gauge,
    node_failures: Gauge,
    machine_failures: Gauge,
    data: [Gauge; DATA_GAUGES.len()],
}

impl HealthGauges {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            level: metrics
                .gauge("ringmaster_health_level", "0 if the cluster is healthy, 1 if degraded, 2 if unavailable"),
            node_failures: metrics.gauge(
                "ringmaster_tolerated_node_failures",
                "How many more directory nodes may fail without stopping the directory",
            ),
            machine_failures: metrics.gauge(
                "ringmaster_tolerated_machine_failures",
                "How many more machines with file servers may fail without making a file unreadable; a lower bound",
            ),
            data: DATA_GAUGES.map(|(name, help, _)| metrics.gauge(name, help)),
        }
    }

    pub(crate) fn set(&self, health: &ClusterHealth) {
        self.level.set(health.level as i64);
        self.node_failures.set(health.tolerated_node_failures.into());
        self.machine_failures.set(health.tolerated_machine_failures.into());
        for (gauge, (.., value)) in self.data.iter().zip(DATA_GAUGES) {
            gauge.set(health.data.as_ref().and_then(value).map_or(-1, |value| value.try_into().unwrap_or(i64::MAX)));
        }
    }

    /// Withdraws the last report, for a node that cannot read its state.
    pub(crate) fn set_unknown(&self) {
        let (mut health, mut data) = (ClusterHealth::default(), DataHealth::default());
        data.measuring = true;
        (health.level, health.data) = (HealthLevel::Degraded, Some(data));
        self.set(&health);
    }
}
