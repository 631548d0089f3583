//! The redundancy audit: a paced scan of all extents (the sections of files that are replicated as a unit) in this
//! node's own state. The result of a scan is called a measurement.
//!
//! Every node scans, so that it can report health without a leader. If the scan finds under-replicated extents that are
//! not queued for repair, the leader also starts a sweep, a background pass over all extents that repairs or queues
//! them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::error::ApiResult;
use crate::hooks::tuned_delay;
use crate::node::{DirectoryNode, SharedNode};
use crate::placement::allocator::is_leader;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::health::{self, RedundancyMeasurement, RedundancyReport, RedundancyScan, RedundancyScanPage};
use ringmaster_domain::rows::SweepKind;
use ringmaster_domain::simulation::HealthBug;
use ringmaster_domain::{Fault, ReadStore, command, query};

/// How often the last measurement is checked against the state.
const TICK: Duration = Duration::from_millis(500);
/// The pause after a page, as a multiple of the time that the page took. A scan uses half of one core while the health
/// is unknown, and otherwise a twentieth.
const URGENT_PAUSE: u32 = 1;
const ROUTINE_PAUSE: u32 = 19;
/// The longest pause after a page. Without this limit, the time that a page waited for a stalled disk would be
/// multiplied into a very long pause.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The delay after an error, and the initial delay between sweeps that leave unqueued extents behind.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// The longest time between two scans, and between two sweeps for the same extents.
fn routine_interval() -> Duration {
    tuned_delay("audit interval", Duration::from_secs(15 * 60), 5_000..=20_000)
}

/// Runs until the node is dropped.
pub(crate) async fn run(node: SharedNode) {
    let now = Instant::now();
    let mut audit =
        RedundancyAudit { node, scanned_index: None, next_scan: now, next_sweep: now, sweep_delay: RETRY_DELAY };
    let mut is_failing = false;
    loop {
        let result = audit.step().await;
        if let Err(error) = &result {
            audit.node.measurement.send_replace(None);
            if !is_failing && !audit.node.is_stopping() {
                tracing::warn!(cause = error.detail, "the redundancy audit cannot read the index; retrying");
            }
        }
        is_failing = result.is_err();
        sleep(if is_failing { RETRY_DELAY } else { TICK }).await;
    }
}

struct RedundancyAudit {
    node: SharedNode,
    /// The last applied log entry when the latest scan began.
    scanned_index: Option<u64>,
    next_scan: Instant,
    next_sweep: Instant,
    sweep_delay: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum MeasurementValidity {
    /// There is no measurement for the present conditions.
    Outdated,
    /// Any log entry may change the figures.
    Volatile,
    Stable,
}

impl RedundancyAudit {
    async fn step(&mut self) -> ApiResult<()> {
        let applied = self.node.handle().status().applied_index;
        let is_due = match self.validity().await? {
            MeasurementValidity::Outdated => true,
            MeasurementValidity::Volatile if applied != self.scanned_index => true,
            MeasurementValidity::Volatile | MeasurementValidity::Stable => Instant::now() >= self.next_scan,
        };
        if is_due {
            let measurement = self.scan().await?;
            self.node.measurement.send_replace(Some(Arc::new(measurement)));
            (self.scanned_index, self.next_scan) = (applied, Instant::now() + routine_interval());
        }
        self.queue_findings().await
    }

    async fn validity(&self) -> ApiResult<MeasurementValidity> {
        let Some(last) = self.node.last_measurement() else { return Ok(MeasurementValidity::Outdated) };
        let read = self.node.handle().read_local_as(QueryKind::Job, move |store| {
            Ok(match (last.report_at(store)?.is_current, last.is_volatile(store)?) {
                (false, _) => MeasurementValidity::Outdated,
                (true, true) => MeasurementValidity::Volatile,
                (true, false) => MeasurementValidity::Stable,
            })
        });
        Ok(read.await?)
    }

    async fn scan(&self) -> ApiResult<RedundancyMeasurement> {
        let (mut scan, mut is_urgent) = (RedundancyScan::default(), false);
        loop {
            let (began, from, rows) = (Instant::now(), scan.position(), health::page_rows());
            let page = self
                .node
                .handle()
                .read_local_as(QueryKind::Job, move |store| RedundancyScanPage::read(store, from, rows));
            if let Some(measurement) = scan.add(page.await?) {
                return Ok(measurement);
            }
            is_urgent = is_urgent || self.validity().await? == MeasurementValidity::Outdated;
            sleep(MAX_PAUSE.min(began.elapsed() * if is_urgent { URGENT_PAUSE } else { ROUTINE_PAUSE })).await;
        }
    }

    /// On the leader, starts a sweep if the last scan found under-replicated extents that are not queued for repair. It
    /// uses `SweepKind::Copies`, which every schema supports and which survives a change of leader.
    async fn queue_findings(&mut self) -> ApiResult<()> {
        if !self.node.last_measurement().is_some_and(|last| last.has_unqueued()) {
            (self.next_sweep, self.sweep_delay) = (Instant::now(), RETRY_DELAY);
            return Ok(());
        }
        if !is_leader(self.node.handle())
            || Instant::now() < self.next_sweep
            || HealthBug::NoRedundancyAudit.is_injected()
        {
            return Ok(());
        }
        let kind = SweepKind::Copies;
        if self.node.handle().read_local_as(QueryKind::Job, move |store| query::is_sweeping(store, kind)).await? {
            // A sweep is already running. Its end invalidates the measurement, so a new scan will find any extents that
            // it has missed.
            self.next_sweep = Instant::now() + RETRY_DELAY;
            return Ok(());
        }
        match self.node.command(command::StartSweep { kind }.into()).await {
            Ok(()) => tracing::info!("the audit found under-replicated data that was not queued; repairing it"),
            Err(error) => tracing::debug!(?error, "the audit could not start a sweep; retrying"),
        }
        self.next_sweep = Instant::now() + self.sweep_delay;
        self.sweep_delay = routine_interval().min(self.sweep_delay * 2);
        Ok(())
    }
}

impl DirectoryNode {
    fn last_measurement(&self) -> Option<Arc<RedundancyMeasurement>> {
        self.measurement.borrow().clone()
    }

    /// A query for the redundancy of the data, which uses this node's latest measurement.
    pub(crate) fn redundancy_query(
        &self,
    ) -> impl Fn(&dyn ReadStore) -> Result<RedundancyReport, Fault> + Clone + use<> {
        let last = self.last_measurement();
        move |store| health::report(store, last.as_deref())
    }

    /// The redundancy of the data in this node's state. It is unknown if that cannot be read, which the audit logs.
    pub(crate) async fn redundancy(&self) -> RedundancyReport {
        self.handle().read_local_as(QueryKind::Listing, self.redundancy_query()).await.unwrap_or_default()
    }
}
