//! The repair scheduler of one leadership term: the queue, the workers, and the progress of the current round.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use tokio::time::Instant;

use super::assess::RepairAssessor;
use super::commit::RepairCommitter;
use super::erase::erase;
use super::limits::RepairLimiter;
use super::log_use::LogLoad;
use super::queue::{self, RepairQueue};
use super::sweep::ActiveSweeps;
use super::worker::{RepairOutcome, RepairWorker};
use crate::hooks::DirectoryRarePath;
use crate::node::SharedNode;
use crate::placement::weights;
use crate::task_set::TaskSet;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::plan::{
    AbsencePhase, LeaderObservations, MaintenancePlan, MaintenanceTask, PendingExtent, RoundPosition, plan,
};
use ringmaster_domain::query::{self, RepairSignal};
use ringmaster_domain::rows::{Server, ServerState, SweepKind};
use ringmaster_domain::{ClusterTime, Command, CopyAt, ExtentAt, Outcome, Proposal, ServerId};
use ringmaster_protocol::registration::IDLE_LOAD;

/// The most consecutive batches of one command before the loop continues with other work.
const MAX_BATCHES: usize = 8;
/// The most `Reap` batches, which clean up deleted entries, that one reaper proposes in sequence. The rest waits for
/// the next plan. Each reaper has one batch in flight, so users' commands can interleave.
const MAX_REAP_BATCHES: usize = 64;
/// The most concurrent `Reap` batches while files are being patched.
const MAX_REAPERS: i64 = 8;
/// The most consecutive plans in one step while they find nothing to repair.
const MAX_PLANS_PER_STEP: usize = 16;
/// The minimum interval between rounds that events trigger.
const MIN_ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum interval between rounds while a file server is low on space.
const LOW_SPACE_INTERVAL: Duration = Duration::from_secs(4);
/// How often the state is polled for events that trigger a round.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

enum FinishedRepairTask {
    Extent(ExtentAt, RepairOutcome),
    Erasure(ServerId, anyhow::Result<()>),
    Reaping(anyhow::Result<()>),
    /// A supporting task, which normally runs for the whole term.
    Support,
}

/// Runs the leader's repair work. Dropping it cancels all work in flight.
pub(crate) struct RepairScheduler {
    node: SharedNode,
    worker: RepairWorker,
    tasks: TaskSet<FinishedRepairTask>,
    queue: RepairQueue,
    sweeps: ActiveSweeps,
    round: RoundPosition,
    began: Option<Instant>,
    /// The round has scanned everything, and all its work has finished.
    is_round_done: bool,
    /// The round has scanned everything, but work may still be in flight.
    is_scan_done: bool,
    /// The round's duration has been recorded. Repairs listed later join the round without extending it.
    is_duration_recorded: bool,
    /// A task has failed unexpectedly.
    broken: bool,
    /// Servers with an erasure in flight.
    erasing: BTreeSet<ServerId>,
    /// An erasure has just finished, so its server may have more garbage.
    erased: bool,
    reaping: bool,
    /// Servers that need free space. They may erase garbage listed before `unread_before`, which is determined at the
    /// start of the round.
    low_on_space: BTreeSet<ServerId>,
    unread_before: ClusterTime,
    signal: RepairSignal,
    /// The state has changed in a way that the current round may have missed.
    needs_new_round: bool,
    polled_at: Option<Instant>,
    /// When the scan of pending repairs was last restarted.
    listed_at: Option<Instant>,
    /// Down servers whose files need repair, and when this node first noticed.
    recovering: BTreeMap<ServerId, Instant>,
    /// Servers that are down or verifying their copies, and the stage of their grace period.
    absent: BTreeMap<ServerId, AbsencePhase>,
    log_load: LogLoad,
}

impl RepairScheduler {
    pub(crate) fn new(node: SharedNode) -> Self {
        let settings = node.settings.replication;
        let (assessor, assessing) = RepairAssessor::start(node.clone());
        let (limits, granting) = RepairLimiter::start(settings);
        let (committer, committing) = RepairCommitter::start(node.clone(), limits.clone());
        let mut tasks = TaskSet::new();
        let watching = super::rewind::watch(node.clone());
        tasks.spawn(async move {
            tokio::join!(assessing, committing, granting, watching);
            FinishedRepairTask::Support
        });
        tasks.spawn(super::compaction::run(node.clone()).map(|()| FinishedRepairTask::Support));
        Self {
            worker: RepairWorker { node: node.clone(), limiter: limits, assessor, committer },
            log_load: LogLoad::new(node.handle().user_proposals(), Instant::now()),
            node,
            tasks,
            queue: RepairQueue::default(),
            sweeps: ActiveSweeps::default(),
            round: RoundPosition::default(),
            began: None,
            is_round_done: true,
            is_scan_done: true,
            is_duration_recorded: false,
            broken: false,
            erasing: BTreeSet::new(),
            erased: false,
            reaping: false,
            low_on_space: BTreeSet::new(),
            unread_before: ClusterTime(0),
            signal: RepairSignal::default(),
            needs_new_round: false,
            polled_at: None,
            listed_at: None,
            recovering: BTreeMap::new(),
            absent: BTreeMap::new(),
        }
    }

    /// Waits for a task to finish, and handles its result.
    pub(crate) async fn join_task(&mut self) {
        match self.tasks.join_next().await {
            Some(Ok(join_task)) => self.handle_finished(join_task),
            Some(Err(error)) => self.mark_broken(&error),
            None => {}
        }
    }

    /// The work of a failed task is unknown, so the whole scheduler must be replaced.
    fn mark_broken(&mut self, error: &tokio::task::JoinError) {
        tracing::error!(%error, "a task of the replication job failed and is restarting");
        self.broken = true;
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.broken
    }

    fn handle_finished(&mut self, finished: FinishedRepairTask) {
        match finished {
            FinishedRepairTask::Extent(extent, outcome) => {
                self.queue.done(extent);
                self.sweeps.extent_done(extent, outcome == RepairOutcome::Done);
            }
            FinishedRepairTask::Erasure(server_id, outcome) => {
                self.erasing.remove(&server_id);
                self.erased = true;
                if let Err(error) = outcome {
                    tracing::warn!(%error, "garbage collection failed; retrying");
                }
            }
            FinishedRepairTask::Reaping(outcome) => {
                self.reaping = false;
                if let Err(error) = outcome {
                    tracing::warn!(%error, "cannot clean up deleted entries; retrying");
                }
            }
            FinishedRepairTask::Support => {}
        }
    }

    /// Starts the work that is due.
    pub(crate) async fn step(&mut self) -> anyhow::Result<()> {
        while let Some(finished) = self.tasks.try_join_next() {
            match finished {
                Ok(finished) => self.handle_finished(finished),
                Err(error) => self.mark_broken(&error),
            }
        }
        for command in self.sweeps.finished() {
            self.propose_all(command).await?;
        }
        let is_poll_due = self.polled_at.is_none_or(|at| at.elapsed() >= POLL_INTERVAL);
        if is_poll_due {
            self.polled_at = Some(Instant::now());
            self.poll_state().await?;
        }
        if self.begin_round_if_due() {
            self.unread_before =
                if self.low_on_space.is_empty() { ClusterTime(0) } else { self.node.unread_before().await };
        }
        // Plan at each tick for the trash, after each erasure for garbage, and for repairs only while the queue has
        // capacity.
        let mut due = std::mem::take(&mut self.erased) || is_poll_due;
        for _ in 0..MAX_PLANS_PER_STEP {
            let needs_work = !self.is_round_done && self.queue.free_capacity() > queue::CAPACITY / 2;
            if !(std::mem::take(&mut due) || needs_work) || !self.plan_ahead().await? {
                break;
            }
        }
        self.assign(is_poll_due);
        self.node.progress.set_backlog(self.queue.working(), self.queue.waiting());
        Ok(())
    }

    /// Detects changes that require an early round.
    async fn poll_state(&mut self) -> anyhow::Result<()> {
        let read = self.node.handle().read_local_as(QueryKind::Job, |store| {
            let (signal, servers) = (query::signal(store)?, query::servers(store)?);
            Ok((signal, servers))
        });
        let (signal, servers) = read.await?;
        if servers.iter().any(Server::is_drained) {
            DirectoryRarePath::DrainFinished.reached();
        }
        self.record_recoveries(&signal);
        self.update_space_pressure(&signal);
        self.update_loads(&signal);
        // The grace period of a down or unverified server expires with time, without any change of state.
        let (grace_periods, now) = (self.node.settings.grace_periods, self.node.handle().cluster_time());
        let down = servers.iter().filter(|server| server.state == ServerState::Down);
        let mut absent: BTreeMap<_, _> =
            down.map(|server| (server.server_id, grace_periods.absence(server, now))).collect();
        let verifying = servers.iter().filter(|server| grace_periods.lets_vouch(server, now));
        absent.extend(verifying.map(|server| (server.server_id, AbsencePhase::Short)));
        let listed = RepairSignal { newest_repair: self.signal.newest_repair, ..signal.clone() };
        if listed != self.signal || absent != self.absent {
            (self.signal, self.absent) = (signal, absent);
            self.needs_new_round = true;
        } else if signal != self.signal && self.may_list_again() && self.round.list_again() {
            // Do not restart the round: it would never finish while users keep writing under-replicated files.
            (self.signal, self.listed_at) = (signal, Some(Instant::now()));
            self.is_round_done = false;
        }
        Ok(())
    }

    /// Notes when a dead server's last file is fully replicated again.
    fn record_recoveries(&mut self, signal: &RepairSignal) {
        for server in &signal.servers {
            let id = server.server_id;
            if server.state == ServerState::Down && server.owes {
                self.recovering.entry(id).or_insert_with(Instant::now);
            } else if let Some(since) = self.recovering.remove(&id) {
                let seconds = since.elapsed().as_secs_f64();
                if server.state == ServerState::Down {
                    self.node.progress.repair_seconds.observe(seconds);
                    tracing::info!(
                        server_id = %id,
                        seconds,
                        "all files of the failed file server are fully replicated again"
                    );
                }
            }
        }
    }

    /// A server needs space if it is full, and all do after a file was rejected for lack of space. Disks that refuse
    /// writes are excluded, because they cannot delete either.
    fn update_space_pressure(&mut self, signal: &RepairSignal) {
        let has_pressure = self.node.servers.has_space_pressure();
        let serving = signal.servers.iter().filter(|server| server.state != ServerState::Down);
        let low_on_space = serving.filter(|server| has_pressure || server.full).map(|server| server.server_id);
        self.low_on_space = low_on_space.filter(|id| self.node.servers.write_error(*id).is_none()).collect();
    }

    fn update_loads(&mut self, signal: &RepairSignal) {
        if !self.node.settings.replication.limits_idle_servers {
            let log_load = self.log_load.percent(self.node.handle().user_proposals(), Instant::now());
            let load = |id: ServerId| Some((id, self.node.servers.load(id)?.max(log_load)));
            let serving = signal.servers.iter().filter(|server| server.state != ServerState::Down);
            let loads: BTreeMap<_, _> = serving.filter_map(|server| load(server.server_id)).collect();
            self.node.progress.idle_servers.set(loads.values().filter(|load| **load <= IDLE_LOAD).count() as i64);
            self.worker.limiter.set_loads(loads);
        }
    }

    /// The interval between the starts of rounds, unless an event triggers one earlier.
    fn interval(&self) -> Duration {
        let interval = self.node.settings.replication.interval;
        if self.low_on_space.is_empty() { interval } else { interval.min(LOW_SPACE_INTERVAL) }
    }

    /// Whether newly listed repairs may join the current round. An overdue round accepts them once per interval while
    /// it is still scanning; otherwise they wait for the next round.
    fn may_list_again(&self) -> bool {
        let within = |at: Option<Instant>| at.is_some_and(|at| at.elapsed() < self.interval());
        within(self.began) || !(self.is_scan_done || within(self.listed_at))
    }

    /// Returns whether a round was started.
    fn begin_round_if_due(&mut self) -> bool {
        let elapsed = self.began.map(|at| at.elapsed());
        // Slow repairs and sweeps do not delay the next round.
        let due = elapsed.is_none_or(|elapsed| elapsed >= self.interval() && (self.is_round_done || self.is_scan_done));
        self.needs_new_round |= self.is_scan_done && self.queue.take_overflow();
        let early = self.needs_new_round && elapsed.is_none_or(|elapsed| elapsed >= MIN_ROUND_INTERVAL);
        if !due && !early {
            return false;
        }
        if let Some(began) = self.began.filter(|_| !self.is_round_done) {
            tracing::debug!(ms = began.elapsed().as_millis(), "restarting the repair round after a change");
        }
        self.round = std::mem::take(&mut self.round).next();
        self.began = Some(Instant::now());
        self.is_round_done = false;
        self.is_scan_done = false;
        self.is_duration_recorded = false;
        self.needs_new_round = false;
        self.node.progress.round_began(self.node.clock.wall_ms());
        true
    }

    /// Plans the next windows (bounded ranges of the scan over the index) and dispatches their tasks. Returns true if
    /// it found nothing and more windows remain.
    async fn plan_ahead(&mut self) -> anyhow::Result<bool> {
        // A disk that refuses writes cannot delete either, so its garbage waits.
        let refusing = self.node.servers.write_errors().into_keys();
        let observed = LeaderObservations {
            now: self.node.handle().cluster_time(),
            round: self.round.clone(),
            room: if self.is_round_done { 0 } else { self.queue.free_capacity() },
            walking: self.sweeps.kinds(),
            erasing: refusing.chain(self.erasing.iter().copied()).collect(),
            patience: self.node.settings.grace_periods,
            level_by: self.node.settings.balance_by,
            pressed: self.low_on_space.clone(),
            unread_before: self.unread_before,
            ..LeaderObservations::default()
        };
        let node = self.node.clone();
        let reading = self.node.handle().read_local_as(QueryKind::Job, move |store| {
            let servers = query::servers(store)?;
            let balance_by = weights::balance_by(observed.level_by, &servers);
            let usable =
                weights::usable(&servers, |id| node.servers.last_heartbeat(id).map(|last| (last.used, last.free)));
            plan(
                store,
                &LeaderObservations { suspect: node.suspects(&servers), level_by: balance_by, usable, ..observed },
            )
        });
        let MaintenancePlan { tasks, round, more } = reading.await?;
        let idle = tasks.is_empty();
        for task in tasks {
            self.dispatch(task).await?;
        }
        self.round = round;
        if self.is_round_done {
            return Ok(false);
        }
        self.is_scan_done = !more;
        if !more && idle && self.queue.is_empty() && self.sweeps.kinds().is_empty() {
            self.is_round_done = true;
            if let Some(began) = self.began.filter(|_| !std::mem::replace(&mut self.is_duration_recorded, true)) {
                self.node.progress.round_seconds.observe(began.elapsed().as_secs_f64());
            }
        }
        Ok(more && idle)
    }

    async fn dispatch(&mut self, task: MaintenanceTask) -> anyhow::Result<()> {
        match task {
            MaintenanceTask::Propose(command @ Command::Reap(_)) => self.begin_reaping(command),
            MaintenanceTask::Propose(command) => self.propose_all(command).await?,
            MaintenanceTask::Mend(candidate) => self.queue.add(candidate, false),
            MaintenanceTask::Walk(mut window) => {
                // A sweep (a background scan of all extents) does not wait for extents that are already queued. A
                // `Copies` sweep records them as pending repair instead.
                let (known, extents) =
                    window.extents.into_iter().partition(|candidate| self.queue.contains(candidate.at));
                let known: Vec<PendingExtent> = known;
                window.extents = extents;
                if window.kind == SweepKind::Copies {
                    window.owed.extend(known.iter().map(|candidate| candidate.at));
                }
                let extents = window.extents.clone();
                self.sweeps.open(window);
                // The sweep advances when all these extents are done.
                extents.into_iter().for_each(|candidate| self.queue.add(candidate, true));
            }
            MaintenanceTask::Erase(copies) => self.begin_erasure(copies),
        }
        Ok(())
    }

    /// Starts an erasure on one server. No further erasure is planned for that server until it finishes.
    fn begin_erasure(&mut self, copies: Vec<CopyAt>) {
        if let Some(server_id) = copies.first().map(|copy| copy.server_id)
            && self.erasing.insert(server_id)
        {
            let node = self.node.clone();
            self.tasks
                .spawn(async move { FinishedRepairTask::Erasure(server_id, erase(node, server_id, copies).await) });
        }
    }

    /// Reaps in a separate task, so that repairs do not wait behind a mass deletion.
    fn begin_reaping(&mut self, command: Command) {
        if !std::mem::replace(&mut self.reaping, true) {
            let node = self.node.clone();
            self.tasks.spawn(async move { FinishedRepairTask::Reaping(reap(&node, command).await) });
        }
    }

    fn assign(&mut self, overdue: bool) {
        let (servers, streams) = (self.signal.ring.len(), self.node.settings.replication.streams);
        for candidate in self.queue.take(servers, streams, overdue) {
            let (worker, extent) = (self.worker.clone(), candidate.at);
            self.tasks.spawn(async move { FinishedRepairTask::Extent(extent, worker.run(candidate).await) });
        }
    }

    /// Proposes a command in up to `MAX_BATCHES` batches. Any remaining work is planned again.
    async fn propose_all(&self, command: Command) -> anyhow::Result<()> {
        propose_batches(&self.node, command, MAX_BATCHES).await.map(drop)
    }
}

/// Cleans up deleted entries and unused index rows. Every patch of a file leaves the previous tree of its byte ranges
/// unused, and one batch frees about five deep trees. A single batch in flight keeps up with only a few writers, so a
/// backlog gets one concurrent batch per patched file, up to `MAX_REAPERS`.
async fn reap(node: &SharedNode, command: Command) -> anyhow::Result<()> {
    if propose_batches(node, command.clone(), MAX_BATCHES).await? {
        let reapers = 0..node.progress.patched_files.get().clamp(1, MAX_REAPERS);
        try_join_all(reapers.map(|_| propose_batches(node, command.clone(), MAX_REAP_BATCHES - MAX_BATCHES))).await?;
    }
    Ok(())
}

/// Returns whether work is left after `max_batches` batches.
async fn propose_batches(node: &SharedNode, command: Command, max_batches: usize) -> anyhow::Result<bool> {
    for _ in 0..max_batches {
        let proposal = Proposal::new(command.clone());
        match node.handle().propose(proposal).await? {
            Ok(Outcome::Progress { more: true, rows }) if rows > 0 => {}
            Ok(_) => return Ok(false),
            // The state changed since planning; the next plan sees the new state.
            Err(rejection) if !rejection.kind.is_final() => {
                tracing::debug!(?command, reason = rejection.detail, "a maintenance command of the leader was stale");
                return Ok(false);
            }
            Err(rejection) => anyhow::bail!("{command:?} was refused: {}", rejection.detail),
        }
    }
    Ok(true)
}
