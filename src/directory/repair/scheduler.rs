//! The repair scheduler of one leadership term: the queue, the workers, and the progress of the current round.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use tokio::time::Instant;

use super::assess::Assessor;
use super::commit::Committer;
use super::erase::erase;
use super::limits::Limits;
use super::log_use::LogLoad;
use super::queue::{self, Queue};
use super::walk::Walks;
use super::worker::{Repaired, Worker};
use crate::hooks::RarePath;
use crate::node::App;
use crate::placement::weights;
use crate::task_set::TaskSet;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::plan::{Absence, Observed, OwedExtent, Plan, RoundPosition, Task, plan};
use ringmaster_domain::query::{self, Signal};
use ringmaster_domain::rows::{Server, ServerState, SweepKind};
use ringmaster_domain::{ClusterTime, Command, CopyAt, ExtentAt, Outcome, Proposal, ServerId};
use ringmaster_protocol::registration::IDLE_LOAD;

/// The most consecutive batches of one command before the loop continues with other work.
const BATCHES_AT_ONCE: usize = 8;
/// The most `Reap` batches per pass and reaper; the rest waits for the next pass. Each reaper has one batch in flight,
/// so users' commands can interleave.
const REAPS_AT_ONCE: usize = 64;
/// The most concurrent `Reap` batches while files are being patched.
const MAX_REAPERS: i64 = 8;
/// The most consecutive plans in one step while they find nothing to repair.
const PLANS_AT_ONCE: usize = 16;
/// The minimum interval between rounds that events trigger.
const EARLIEST: Duration = Duration::from_millis(500);
/// The maximum interval between rounds while a file server is low on space.
const WHILE_PRESSED: Duration = Duration::from_secs(4);
/// How often the state is polled for events that trigger a round.
const LOOK: Duration = Duration::from_millis(250);

enum Ended {
    Extent(ExtentAt, Repaired),
    Erasure(ServerId, anyhow::Result<()>),
    Reaping(anyhow::Result<()>),
    /// A supporting task, which normally runs for the whole term.
    Support,
}

/// Runs the leader's repair work. Dropping it cancels all work in flight.
pub(crate) struct RepairScheduler {
    node: App,
    worker: Worker,
    tasks: TaskSet<Ended>,
    queue: Queue,
    walks: Walks,
    round: RoundPosition,
    began: Option<Instant>,
    /// The round has scanned everything, and all its work has finished.
    over: bool,
    /// The round has scanned everything, but work may still be in flight.
    passed: bool,
    /// The round's duration has been recorded. Repairs listed later join the round without extending it.
    measured: bool,
    /// A task has failed unexpectedly.
    broken: bool,
    /// Servers with an erasure in flight.
    erasing: BTreeSet<ServerId>,
    /// An erasure has just finished, so its server may have more garbage.
    erased: bool,
    reaping: bool,
    /// Servers that need free space. They may erase garbage listed before `unread_before`, which is determined at the
    /// start of the round.
    pressed: BTreeSet<ServerId>,
    unread_before: ClusterTime,
    signal: Signal,
    /// The state has changed in a way that the current round may have missed.
    again: bool,
    looked: Option<Instant>,
    /// When the scan of pending repairs was last restarted.
    listed: Option<Instant>,
    /// Down servers whose files need repair, and when this node first noticed.
    recovering: BTreeMap<ServerId, Instant>,
    /// Servers that are down or verifying their copies, and the stage of their grace period.
    absent: BTreeMap<ServerId, Absence>,
    log_load: LogLoad,
}

impl RepairScheduler {
    pub(crate) fn new(node: App) -> Self {
        let settings = node.settings.replication;
        let (looker, looking) = Assessor::start(node.clone());
        let (limits, giving_out) = Limits::start(settings);
        let (committer, committing) = Committer::start(node.clone(), limits.clone());
        let mut tasks = TaskSet::new();
        let watching = super::rewind::watch(node.clone());
        tasks.spawn(async move {
            tokio::join!(looking, committing, giving_out, watching);
            Ended::Support
        });
        tasks.spawn(super::compaction::run(node.clone()).map(|()| Ended::Support));
        Self {
            worker: Worker { node: node.clone(), limits, looker, committer },
            log_load: LogLoad::new(node.handle().user_proposals(), Instant::now()),
            node,
            tasks,
            queue: Queue::default(),
            walks: Walks::default(),
            round: RoundPosition::default(),
            began: None,
            over: true,
            passed: true,
            measured: false,
            broken: false,
            erasing: BTreeSet::new(),
            erased: false,
            reaping: false,
            pressed: BTreeSet::new(),
            unread_before: ClusterTime(0),
            signal: Signal::default(),
            again: false,
            looked: None,
            listed: None,
            recovering: BTreeMap::new(),
            absent: BTreeMap::new(),
        }
    }

    /// Waits for a task to finish, and handles its result.
    pub(crate) async fn ended(&mut self) {
        match self.tasks.join_next().await {
            Some(Ok(ended)) => self.take_in(ended),
            Some(Err(error)) => self.broke(&error),
            None => {}
        }
    }

    /// The work of a failed task is unknown, so the whole scheduler must be replaced.
    fn broke(&mut self, error: &tokio::task::JoinError) {
        tracing::error!(%error, "a task of the replication job failed and is restarting");
        self.broken = true;
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.broken
    }

    fn take_in(&mut self, ended: Ended) {
        match ended {
            Ended::Extent(file, mended) => {
                self.queue.done(file);
                self.walks.extent_done(file, mended == Repaired::Done);
            }
            Ended::Erasure(server_id, outcome) => {
                self.erasing.remove(&server_id);
                self.erased = true;
                if let Err(error) = outcome {
                    tracing::warn!(%error, "garbage collection failed; retrying");
                }
            }
            Ended::Reaping(outcome) => {
                self.reaping = false;
                if let Err(error) = outcome {
                    tracing::warn!(%error, "cannot clean up deleted entries; retrying");
                }
            }
            Ended::Support => {}
        }
    }

    /// Starts the work that is due.
    pub(crate) async fn step(&mut self) -> anyhow::Result<()> {
        while let Some(ended) = self.tasks.try_join_next() {
            match ended {
                Ok(ended) => self.take_in(ended),
                Err(error) => self.broke(&error),
            }
        }
        for command in self.walks.finished() {
            self.propose_all(command).await?;
        }
        let looks = self.looked.is_none_or(|at| at.elapsed() >= LOOK);
        if looks {
            self.looked = Some(Instant::now());
            self.look().await?;
        }
        if self.begin_round_if_due() {
            self.unread_before = if self.pressed.is_empty() { ClusterTime(0) } else { self.node.unread_before().await };
        }
        // Plan at each tick for the trash, after each erasure for garbage, and for repairs only while the queue has
        // capacity.
        let mut due = std::mem::take(&mut self.erased) || looks;
        for _ in 0..PLANS_AT_ONCE {
            let hungry = !self.over && self.queue.room() > queue::LENGTH / 2;
            if !(std::mem::take(&mut due) || hungry) || !self.plan_ahead().await? {
                break;
            }
        }
        self.assign(looks);
        self.node.progress.busy(self.queue.working(), self.queue.waiting());
        Ok(())
    }

    /// Detects changes that require an early round.
    async fn look(&mut self) -> anyhow::Result<()> {
        let looking = self.node.handle().read_local_as(QueryKind::Job, |store| {
            let (signal, servers) = (query::signal(store)?, query::servers(store)?);
            Ok((signal, servers))
        });
        let (signal, servers) = looking.await?;
        if servers.iter().any(Server::is_drained) {
            RarePath::DrainFinished.reached();
        }
        self.note_recoveries(&signal);
        self.note_pressure(&signal);
        self.note_load(&signal);
        // The grace period of a down or unverified server expires with time, without any change of state.
        let (patience, now) = (self.node.settings.patience, self.node.handle().cluster_time());
        let down = servers.iter().filter(|server| server.state == ServerState::Down);
        let mut absent: BTreeMap<_, _> = down.map(|server| (server.server_id, patience.absence(server, now))).collect();
        let doubting = servers.iter().filter(|server| patience.lets_vouch(server, now));
        absent.extend(doubting.map(|server| (server.server_id, Absence::Short)));
        let listed = Signal { newest_repair: self.signal.newest_repair, ..signal.clone() };
        if listed != self.signal || absent != self.absent {
            (self.signal, self.absent) = (signal, absent);
            self.again = true;
        } else if signal != self.signal && self.may_list_again() && self.round.list_again() {
            // Do not restart the round: it would never finish while users keep writing under-replicated files.
            (self.signal, self.listed) = (signal, Some(Instant::now()));
            self.over = false;
        }
        Ok(())
    }

    /// Notes when a dead server's last file is fully replicated again.
    fn note_recoveries(&mut self, signal: &Signal) {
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
    fn note_pressure(&mut self, signal: &Signal) {
        let wanted = self.node.servers.is_room_wanted();
        let serving = signal.servers.iter().filter(|server| server.state != ServerState::Down);
        let pressed = serving.filter(|server| wanted || server.full).map(|server| server.server_id);
        self.pressed = pressed.filter(|id| self.node.servers.refusal(*id).is_none()).collect();
    }

    fn note_load(&mut self, signal: &Signal) {
        if !self.node.settings.replication.limits_idle_servers {
            let of_log = self.log_load.percent(self.node.handle().user_proposals(), Instant::now());
            let load = |id: ServerId| Some((id, self.node.servers.load(id)?.max(of_log)));
            let serving = signal.servers.iter().filter(|server| server.state != ServerState::Down);
            let loads: BTreeMap<_, _> = serving.filter_map(|server| load(server.server_id)).collect();
            self.node.progress.idle_servers.set(loads.values().filter(|load| **load <= IDLE_LOAD).count() as i64);
            self.worker.limits.set_loads(loads);
        }
    }

    /// The interval between the starts of rounds, unless an event triggers one earlier.
    fn interval(&self) -> Duration {
        let interval = self.node.settings.replication.interval;
        if self.pressed.is_empty() { interval } else { interval.min(WHILE_PRESSED) }
    }

    /// Whether newly listed repairs may join the current round. An overdue round accepts them once per interval while
    /// it is still scanning; otherwise they wait for the next round.
    fn may_list_again(&self) -> bool {
        let within = |at: Option<Instant>| at.is_some_and(|at| at.elapsed() < self.interval());
        within(self.began) || !(self.passed || within(self.listed))
    }

    /// Returns whether a round was started.
    fn begin_round_if_due(&mut self) -> bool {
        let elapsed = self.began.map(|at| at.elapsed());
        // Slow repairs and sweeps do not delay the next round.
        let due = elapsed.is_none_or(|elapsed| elapsed >= self.interval() && (self.over || self.passed));
        self.again |= self.passed && self.queue.wants_left_out();
        let early = self.again && elapsed.is_none_or(|elapsed| elapsed >= EARLIEST);
        if !due && !early {
            return false;
        }
        if let Some(began) = self.began.filter(|_| !self.over) {
            tracing::debug!(ms = began.elapsed().as_millis(), "restarting the repair round after a change");
        }
        self.round = std::mem::take(&mut self.round).next();
        self.began = Some(Instant::now());
        self.over = false;
        self.passed = false;
        self.measured = false;
        self.again = false;
        self.node.progress.round_began(self.node.clock.wall_ms());
        true
    }

    /// Plans the next windows and dispatches their tasks. Returns true if it found nothing and more windows remain.
    async fn plan_ahead(&mut self) -> anyhow::Result<bool> {
        // A disk that refuses writes cannot delete either, so its garbage waits.
        let refusing = self.node.servers.refusals().into_keys();
        let observed = Observed {
            now: self.node.handle().cluster_time(),
            round: self.round.clone(),
            room: if self.over { 0 } else { self.queue.room() },
            walking: self.walks.kinds(),
            erasing: refusing.chain(self.erasing.iter().copied()).collect(),
            patience: self.node.settings.patience,
            level_by: self.node.settings.level_by,
            pressed: self.pressed.clone(),
            unread_before: self.unread_before,
            ..Observed::default()
        };
        let node = self.node.clone();
        let reading = self.node.handle().read_local_as(QueryKind::Job, move |store| {
            let servers = query::servers(store)?;
            let level_by = weights::level_by(observed.level_by, &servers);
            let usable = weights::usable(&servers, |id| node.servers.last(id).map(|last| (last.used, last.free)));
            plan(store, &Observed { suspect: node.suspects(&servers), level_by, usable, ..observed })
        });
        let Plan { tasks, round, more } = reading.await?;
        let idle = tasks.is_empty();
        for task in tasks {
            self.take_on(task).await?;
        }
        self.round = round;
        if self.over {
            return Ok(false);
        }
        self.passed = !more;
        if !more && idle && self.queue.is_empty() && self.walks.kinds().is_empty() {
            self.over = true;
            if let Some(began) = self.began.filter(|_| !std::mem::replace(&mut self.measured, true)) {
                self.node.progress.round_seconds.observe(began.elapsed().as_secs_f64());
            }
        }
        Ok(more && idle)
    }

    async fn take_on(&mut self, task: Task) -> anyhow::Result<()> {
        match task {
            Task::Propose(command @ Command::Reap(_)) => self.begin_reaping(command),
            Task::Propose(command) => self.propose_all(command).await?,
            Task::Mend(candidate) => self.queue.add(candidate, false),
            Task::Walk(mut window) => {
                // The sweep does not wait for extents that are already queued. A sweep for copies records them as
                // pending repair instead.
                let (known, extents) = window.extents.into_iter().partition(|candidate| self.queue.knows(candidate.at));
                let known: Vec<OwedExtent> = known;
                window.extents = extents;
                if window.kind == SweepKind::Copies {
                    window.owed.extend(known.iter().map(|candidate| candidate.at));
                }
                let extents = window.extents.clone();
                self.walks.open(window);
                // The sweep advances when all these extents are done.
                extents.into_iter().for_each(|candidate| self.queue.add(candidate, true));
            }
            Task::Erase(copies) => self.begin_erasure(copies),
        }
        Ok(())
    }

    /// Starts an erasure on one server. No further erasure is planned for that server until it finishes.
    fn begin_erasure(&mut self, copies: Vec<CopyAt>) {
        if let Some(server_id) = copies.first().map(|copy| copy.server_id)
            && self.erasing.insert(server_id)
        {
            let node = self.node.clone();
            self.tasks.spawn(async move { Ended::Erasure(server_id, erase(node, server_id, copies).await) });
        }
    }

    /// Reaps in a separate task, so that repairs do not wait behind a mass deletion.
    fn begin_reaping(&mut self, command: Command) {
        if !std::mem::replace(&mut self.reaping, true) {
            let node = self.node.clone();
            self.tasks.spawn(async move { Ended::Reaping(reap(&node, command).await) });
        }
    }

    fn assign(&mut self, overdue: bool) {
        let (servers, streams) = (self.signal.ring.len(), self.node.settings.replication.streams);
        for candidate in self.queue.take(servers, streams, overdue) {
            let (worker, file) = (self.worker.clone(), candidate.at);
            self.tasks.spawn(async move { Ended::Extent(file, worker.run(candidate).await) });
        }
    }

    /// Proposes a command in up to `MAX_BATCHES` batches. Any remaining work is planned again.
    async fn propose_all(&self, command: Command) -> anyhow::Result<()> {
        propose_batches(&self.node, command, BATCHES_AT_ONCE).await.map(drop)
    }
}

/// Every patch leaves a dead tree, and one batch releases about five deep ones. That outpaces a few writers but not many, so
/// a backlog gets one batch in flight for each file that is being patched.
async fn reap(node: &App, command: Command) -> anyhow::Result<()> {
    if propose_batches(node, command.clone(), BATCHES_AT_ONCE).await? {
        let reapers = 0..node.progress.patched_files.get().clamp(1, MAX_REAPERS);
        try_join_all(reapers.map(|_| propose_batches(node, command.clone(), REAPS_AT_ONCE - BATCHES_AT_ONCE))).await?;
    }
    Ok(())
}

/// Returns whether work is left after `max_batches` batches.
async fn propose_batches(node: &App, command: Command, most: usize) -> anyhow::Result<bool> {
    for _ in 0..most {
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
