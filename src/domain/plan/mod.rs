//! The planner: derives the leader's next tasks from the state. It only reads. Each task ends in a command, which
//! `apply` validates against the state at that time.
//!
//! Pending work is derived, not queued. A server's counters show how many extents reference it while it is down,
//! draining or in a new epoch, and a scan of its `placements` finds them. So the failure of a server with a million
//! files writes one row, a leader change loses no queue, and nothing can be dequeued too early. `repairs` and `sweeps`
//! hold only work that no counter reveals.
//!
//! The expiry of locks, sessions and idempotency records is planned separately by `plan_expiry`, and never waits for
//! this work.
//!
//! Work proceeds in rounds. A round scans everything once, in windows of bounded size. If files have three or more
//! copies, or some servers drain while others are lost, it first handles extents with at most one copy, and then the
//! rest. Within a window, extents are ordered by valid copies and then by size. An extent that cannot be repaired now
//! is skipped until the next round.
//!
//! Copies on a server that is down are replaced only after a grace period (`GracePeriods`). It runs from the failure
//! time in the log, so a new leader does not restart it.

mod balance;
mod cluster_view;
mod expiry;
mod garbage;
mod repair;

use std::collections::{BTreeMap, BTreeSet};

pub use balance::ineligibility_reasons;
pub use cluster_view::{AbsencePhase, ClusterView, GracePeriods};
pub use expiry::{ExpiryPlan, plan_expiry};
pub use repair::{ExtentRepair, repair_plan};

use super::placement::BalanceMetric;
use super::query;
use super::rows::{Extent, Server, ServerState, Sweep, SweepKind};
use super::simulation::tuned_count;
use super::tables::{self, keys};
use super::terms::MAX_COPIES_LISTED;
use super::{BlobId, ClusterTime, Command, CopyAt, ExtentAt, Fault, ReadStore, ServerId, command};
use garbage::GarbagePosition;
use repair::assess_extent;
use ringmaster_types::simulation::tuned;

/// Rows per `Reap`: about forty files with two copies. Reads wait while it is applied: at 1,000 rows, their
/// 99th-percentile latency was seven times that of an idle cluster. At half of this value, the log's overhead
/// dominates.
const REAP_ROWS: u32 = 300;
/// Rows per `HandOver`, a rough estimate. It is larger because removals are rare and a user waits for them.
const HANDOVER_ROWS: u32 = 800;
/// Pages that a sweep (a background scan of all extents) reads per call. It reads several, since most extents need no
/// work.
const SWEEP_PAGES: usize = 16;

/// Maximum rows read per source and call. The resulting work fits into one command.
fn page_rows() -> usize {
    tuned_count("planner page", MAX_COPIES_LISTED, 2..=24)
}

/// Inputs of the planner that only the leader knows and no table stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderObservations {
    /// Cluster time as measured by the leader's own monotonic clock.
    pub now: ClusterTime,
    /// Servers that do not respond to the leader. They are never chosen as targets.
    pub suspect: BTreeSet<ServerId>,
    /// How long to wait for a server that is down.
    pub patience: GracePeriods,
    /// The measure by which servers are balanced.
    pub level_by: BalanceMetric,
    /// See [`BalanceMetric::weight`].
    pub usable: BTreeMap<ServerId, u64>,
    /// Servers that need free space. Their garbage from before `unread_before` is erased at once.
    pub pressed: BTreeSet<ServerId>,
    /// No running read needs garbage from before this time.
    pub unread_before: ClusterTime,
    /// The progress of the current round.
    pub round: RoundPosition,
    /// The number of further extents that the scheduler can accept.
    pub room: usize,
    /// Sweeps with a window in flight, which must finish before the sweep continues.
    pub walking: BTreeSet<SweepKind>,
    /// Servers with an erasure in flight.
    pub erasing: BTreeSet<ServerId>,
}

/// The progress of a planning round. The default is the start of every scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoundPosition {
    repairs: ScanPosition<Vec<u8>>,
    /// The pass over extents with at most one copy is complete.
    urgent_pass_done: bool,
    servers: BTreeMap<ServerId, ScanPosition<BlobId>>,
    garbage: GarbagePosition,
}

impl RoundPosition {
    /// The start of the next round. Garbage scans keep their position, or a backlog of millions would never be
    /// finished.
    #[must_use]
    pub fn next(self) -> Self {
        Self { garbage: self.garbage.next(), ..Self::default() }
    }

    /// Restarts the scan of the repair list within this round if it has finished, and returns whether it had. An
    /// unfinished scan continues, and may miss repairs that were queued meanwhile.
    pub fn list_again(&mut self) -> bool {
        let is_finished = self.repairs == ScanPosition::End;
        if is_finished {
            self.repairs = ScanPosition::Start;
        }
        is_finished
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum ScanPosition<K> {
    #[default]
    Start,
    /// All keys up to and including this one have been scanned.
    After(K),
    End,
}

impl<K> ScanPosition<K> {
    const fn after(&self) -> Option<Option<&K>> {
        match self {
            Self::Start => Some(None),
            Self::After(key) => Some(Some(key)),
            Self::End => None,
        }
    }

    /// The position after a page of at most `limit` rows that ended with `last`.
    fn after_page(count: usize, limit: usize, last: Option<K>) -> Self {
        match last {
            Some(last) if count == limit => Self::After(last),
            _ => Self::End,
        }
    }
}

/// An extent whose copies must be repaired, moved or reduced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingExtent {
    pub at: ExtentAt,
    /// The number of its valid copies.
    pub counted: usize,
    /// In bytes.
    pub size: u64,
    /// The target servers, primary first. `None` keeps the placement as close to the current one as possible.
    pub goal: Option<Vec<ServerId>>,
}

/// One batch of a sweep over all extents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweepWindow {
    pub kind: SweepKind,
    pub since: ClusterTime,
    pub through: Option<ExtentAt>,
    /// Whether this is the last window of the pass.
    pub done: bool,
    /// Whether some extent in the window cannot get the copies that it should have.
    pub short: bool,
    pub extents: Vec<PendingExtent>,
    /// Extents that cannot be repaired now although there are enough servers, or that are queued but need no repair.
    /// `AdvanceSweep` corrects their entries in the repair list.
    pub owed: Vec<ExtentAt>,
}

/// One piece of work, safe to do twice.
#[allow(clippy::large_enum_variant, reason = "a plan has a few hundred of them at most")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MaintenanceTask {
    /// Propose this command.
    Propose(Command),
    Mend(PendingExtent),
    /// Repair the window's extents, and then propose `AdvanceSweep`.
    Walk(SweepWindow),
    /// Erase these copies, which are on one server, and then propose `Deleted`.
    Erase(Vec<CopyAt>),
}

/// The tasks that are due, most urgent first, and the round's new position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MaintenancePlan {
    pub tasks: Vec<MaintenanceTask>,
    pub round: RoundPosition,
    /// The round has more to scan.
    pub more: bool,
}

/// # Errors
/// When the storage fails.
pub fn plan(store: &dyn ReadStore, observed: &LeaderObservations) -> Result<MaintenancePlan, Fault> {
    let mut planner = MaintenancePlanner {
        store,
        observed,
        view: ClusterView::read(store, |_| observed.suspect.clone())?
            .waiting(observed.patience, observed.now)
            .balanced_by(observed.level_by, observed.usable.clone()),
        capacity: observed.room,
        planned: BTreeSet::new(),
        plan: MaintenancePlan { round: observed.round.clone(), ..MaintenancePlan::default() },
    };
    planner.housekeeping()?;
    planner.repairs()?;
    planner.degraded_servers()?;
    planner.sweeps()?;
    planner.garbage()?;
    let RoundPosition { repairs, servers, garbage, .. } = &planner.plan.round;
    let open = *repairs != ScanPosition::End
        || garbage.is_open(&observed.erasing)
        || servers.values().any(|position| *position != ScanPosition::End);
    planner.plan.more = open;
    Ok(planner.plan)
}

/// A message that explains what blocks repairs, drains and rebalancing, and what to do; `None` if enough file servers
/// accept files. `refusals` lists the servers whose disks reject writes, with the reason, which no table stores.
///
/// # Errors
/// When the storage fails.
pub fn blocked_reason(store: &dyn ReadStore, refusals: &BTreeMap<ServerId, String>) -> Result<Option<String>, Fault> {
    Ok(balance::blocked_reason(&ClusterView::read(store, |_| BTreeSet::new())?, refusals))
}

struct MaintenancePlanner<'a> {
    store: &'a dyn ReadStore,
    observed: &'a LeaderObservations,
    view: ClusterView,
    capacity: usize,
    /// The extents that this call has already planned.
    planned: BTreeSet<ExtentAt>,
    plan: MaintenancePlan,
}

impl MaintenancePlanner<'_> {
    fn housekeeping(&mut self) -> Result<(), Fault> {
        let needs_space = !self.observed.pressed.is_empty();
        let unread_before = if needs_space { self.observed.unread_before } else { ClusterTime(0) };
        let pending = query::trash_pending(self.store, self.observed.now, unread_before)?;
        if pending && !query::is_restoring(self.store)? {
            let limit = u32::try_from(tuned("reaper batch", REAP_ROWS.into(), 1..=60)).unwrap_or(REAP_ROWS);
            self.plan.tasks.push(MaintenanceTask::Propose(Command::Reap(command::Reap { limit, unread_before })));
        }
        if !tables::removals(self.store)?.is_empty() {
            self.plan
                .tasks
                .push(MaintenanceTask::Propose(Command::HandOver(command::HandOver { limit: HANDOVER_ROWS })));
        }
        for server in self.view.servers.values().filter(|server| server.recount.is_some()) {
            let server_id = server.server_id;
            self.plan.tasks.push(MaintenanceTask::Propose(Command::Recount(command::Recount { server_id })));
        }
        if self.balance_is_due()? {
            self.plan
                .tasks
                .push(MaintenanceTask::Propose(Command::StartSweep(command::StartSweep { kind: SweepKind::Balance })));
        }
        Ok(())
    }

    /// Plans the extents in the repair list, whose keys sort those with the fewest copies first.
    fn repairs(&mut self) -> Result<(), Fault> {
        let Some(after) = self.plan.round.repairs.after() else { return Ok(()) };
        let from = after.map(|key| keys::after(key)).unwrap_or_default();
        let limit = page_rows().min(self.capacity);
        if limit == 0 {
            return Ok(());
        }
        let rows = tables::repairs_from(self.store, &from, limit)?;
        for (_, at, _) in &rows {
            self.consider(*at)?;
        }
        self.plan.round.repairs =
            ScanPosition::after_page(rows.len(), limit, rows.into_iter().next_back().map(|(key, ..)| key));
        Ok(())
    }

    /// Plans the extents on servers that are down, draining or in a new epoch. Servers within their grace period are
    /// skipped; if another copy is lost meanwhile, the extent is found through that copy's server.
    fn degraded_servers(&mut self) -> Result<(), Fault> {
        let degraded = self.view.servers.values().filter(|server| server.is_unsound());
        let degraded: Vec<ServerId> =
            degraded.map(|server| server.server_id).filter(|id| !self.view.waits_for(*id)).collect();
        self.plan.round.servers.retain(|id, _| degraded.contains(id));
        // Copies on draining servers are still valid, so moving them must not crowd out endangered extents.
        let draining = degraded.iter().filter(|id| self.view.servers[id].state == ServerState::Draining).count();
        let urgent_first = self.view.copies > 2 || (1..degraded.len()).contains(&draining);
        let urgent_only = urgent_first && !self.plan.round.urgent_pass_done;
        let passed = |id: &&ServerId| self.plan.round.servers.get(id) == Some(&ScanPosition::End);
        let mut left = degraded.len() - degraded.iter().filter(passed).count();
        let mut found = Vec::new();
        for id in &degraded {
            let position = self.plan.round.servers.entry(*id).or_default();
            let Some(after) = position.after() else { continue };
            let after = after.copied();
            // Each server gets a share, so that a server with a million files does not starve the others.
            let limit = (self.capacity / left).max(1).min(self.capacity).min(page_rows());
            left -= 1;
            if limit == 0 {
                continue;
            }
            let rows = tables::placements_after(self.store, *id, after, limit)?;
            for (_, placement) in &rows {
                let at = placement.at;
                if self.planned.contains(&at) {
                    continue;
                }
                let Some(extent) = tables::live_extent(self.store, at)? else { continue };
                if urgent_only && self.view.valid_copies(&extent) > 1 {
                    continue;
                }
                if let Some(repair) = assess_extent(self.store, &self.view, at, &extent, None)? {
                    found.push(PendingExtent { at, counted: repair.counted, size: extent.size, goal: None });
                    self.planned.insert(at);
                    self.capacity -= 1;
                }
            }
            let last = rows.last().map(|(blob, _)| *blob);
            self.plan.round.servers.insert(*id, ScanPosition::after_page(rows.len(), limit, last));
        }
        found.sort_by_key(|pending| (pending.counted, pending.size));
        self.plan.tasks.extend(found.into_iter().map(MaintenanceTask::Mend));
        if urgent_only && self.plan.round.servers.values().all(|position| *position == ScanPosition::End) {
            self.plan.round.urgent_pass_done = true;
            self.plan.round.servers.values_mut().for_each(|position| *position = ScanPosition::Start);
        }
        Ok(())
    }

    fn consider(&mut self, at: ExtentAt) -> Result<(), Fault> {
        let Some(extent) = tables::live_extent(self.store, at)? else { return Ok(()) };
        if let Some(repair) = assess_extent(self.store, &self.view, at, &extent, None)? {
            self.plan.tasks.push(MaintenanceTask::Mend(PendingExtent {
                at,
                counted: repair.counted,
                size: extent.size,
                goal: None,
            }));
            self.planned.insert(at);
            self.capacity -= 1;
        }
        Ok(())
    }

    fn sweeps(&mut self) -> Result<(), Fault> {
        for kind in SweepKind::ALL {
            let running = tables::sweep(self.store, kind)?.filter(|sweep| !sweep.resting);
            let Some(sweep) = running else { continue };
            // Files are not moved for the sake of balance while others are in danger.
            let waits = kind == SweepKind::Balance && self.view.servers.values().any(Server::is_unsound);
            if !waits && self.capacity > 0 && !self.observed.walking.contains(&kind) {
                self.plan_sweep(kind, &sweep)?;
            }
        }
        Ok(())
    }

    fn plan_sweep(&mut self, kind: SweepKind, sweep: &Sweep) -> Result<(), Fault> {
        let (since, through) = (sweep.since, sweep.through);
        let (extents, deferred) = (Vec::new(), Vec::new());
        let mut window = SweepWindow { kind, since, through, done: false, short: false, extents, owed: deferred };
        let mut loads = balance::ServerLoads::new(&self.view);
        for _ in 0..tuned_count("pages of a sweep", SWEEP_PAGES, 1..=4) {
            // Every extent found may have to be queued for repair by one command.
            let found = window.extents.len() + window.owed.len();
            let limit = (page_rows() - found).min(self.capacity - window.extents.len());
            if window.done || limit == 0 {
                break;
            }
            let (extents, done) = tables::extents_after(self.store, window.through, limit)?;
            window.done = done;
            window.through = extents.last().map(|(at, _)| *at).or(window.through);
            for (at, extent) in &extents {
                self.visit_extent(*at, extent, &mut window, &mut loads)?;
            }
        }
        if kind == SweepKind::Balance && window.done {
            // If the servers are still unbalanced after a full pass, another one would not help. `short` pauses the
            // sweep, so that it is not started again at once.
            window.short |= loads.are_uneven(tables::policy(self.store)?.rebalance_percent);
        }
        window.extents.sort_by_key(|pending| (pending.counted, pending.size));
        self.capacity = self.capacity.saturating_sub(window.extents.len());
        self.planned.extend(window.extents.iter().map(|pending| pending.at));
        self.plan.tasks.push(MaintenanceTask::Walk(window));
        Ok(())
    }

    /// Adds an extent to a sweep's window if it needs work.
    fn visit_extent(
        &self,
        at: ExtentAt,
        extent: &Extent,
        window: &mut SweepWindow,
        loads: &mut balance::ServerLoads,
    ) -> Result<(), Fault> {
        let copying = window.kind == SweepKind::Copies;
        let goal = if copying { None } else { loads.goal(&self.view, extent) };
        if !copying && goal.is_none() {
            return Ok(());
        }
        match assess_extent(self.store, &self.view, at, extent, goal.as_deref())? {
            Some(repair) => {
                window.short |= copying && repair.lacks_targets();
                window.extents.push(PendingExtent { at, counted: repair.counted, size: extent.size, goal });
            }
            None if extent.lost => {}
            None if !copying => window.short = true,
            None => {
                let lacks = self.view.healthy_copies(extent) < self.view.copies;
                // If some server could take a copy, the obstacle is temporary. No server event will restart the sweep
                // when it ends, so the extent is queued for repair.
                let is_transient = lacks && self.view.has_eligible_target(extent);
                window.short |= lacks;
                // A surplus copy cannot be dropped while a holder is suspect.
                let has_surplus = extent.replicas.len() > self.view.copies;
                if is_transient || has_surplus || extent.owed.is_some() || self.view.model.could_spread(extent) {
                    window.owed.push(at);
                }
            }
        }
        Ok(())
    }

    fn balance_is_due(&self) -> Result<bool, Fault> {
        let known = tables::sweep(self.store, SweepKind::Balance)?.is_some();
        let copying = tables::sweep(self.store, SweepKind::Copies)?.is_some_and(|sweep| !sweep.resting);
        let is_idle = !known && !copying && !self.view.servers.values().any(Server::is_unsound);
        Ok(is_idle && balance::is_uneven(&self.view, tables::policy(self.store)?.rebalance_percent))
    }
}
