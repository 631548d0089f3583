//! The repair scheduler of one leadership term: a queue, workers, and how far the round has come.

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

/// How many batches of one command are proposed before the loop turns to other things.
const BATCHES_AT_ONCE: usize = 8;
/// The same of what works off what was deleted, beside the loop: so many, and the rest with the next look. One is in flight at
/// a time, and users' commands come in between.
const REAPS_AT_ONCE: usize = 64;
/// The most of those in flight while files are being patched.
const MAX_REAPERS: i64 = 8;
/// How many windows in a row are looked at where nothing in them can be mended.
const PLANS_AT_ONCE: usize = 16;
/// Rounds that events call for are this far apart at least.
const EARLIEST: Duration = Duration::from_millis(500);
/// Rounds while the room of some file server is wanted are this far apart at most.
const WHILE_PRESSED: Duration = Duration::from_secs(4);
/// How often the state is looked at for such events.
const LOOK: Duration = Duration::from_millis(250);

/// What ended.
enum Ended {
    Extent(ExtentAt, Repaired),
    Erasure(ServerId, anyhow::Result<()>),
    Reaping(anyhow::Result<()>),
    /// What all of it stands on: a part that has no end of its own.
    Support,
}

/// The leader's work. Dropping it stops everything that it has under way.
pub(crate) struct RepairScheduler {
    node: App,
    worker: Worker,
    tasks: TaskSet<Ended>,
    queue: Queue,
    walks: Walks,
    round: RoundPosition,
    began: Option<Instant>,
    /// The round has been through everything, and all of it is done.
    over: bool,
    /// The round has been through everything; some of it may still be in the works.
    passed: bool,
    /// How long it took is told. What is listed after that belongs to it, and not to its time.
    measured: bool,
    /// A part of the job has failed in a way that nobody foresaw.
    broken: bool,
    /// Servers that are deleting.
    erasing: BTreeSet<ServerId>,
    /// One of them is done, and may have more to delete.
    erased: bool,
    reaping: bool,
    /// Servers whose room is wanted, and what no running read needs. As of the beginning of the round.
    pressed: BTreeSet<ServerId>,
    unread_before: ClusterTime,
    signal: Signal,
    /// Something has happened that the running round may have passed by.
    again: bool,
    looked: Option<Instant>,
    /// When what is to be repaired was last listed from its front.
    listed: Option<Instant>,
    /// Servers that are down and have files, with the moment from which that is known here.
    recovering: BTreeMap<ServerId, Instant>,
    /// Servers that are down, and how far they are still waited for.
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

    /// Returns when a piece of work has ended.
    pub(crate) async fn ended(&mut self) {
        match self.tasks.join_next().await {
            Some(Ok(ended)) => self.take_in(ended),
            Some(Err(error)) => self.broke(&error),
            None => {}
        }
    }

    /// What a failed task had in hand is not known: the whole shift is begun anew.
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

    /// Looks at what is due and begins it.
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
        // The trash is looked at with each tick, and garbage whenever a server has none left; files only while there is room
        // for them.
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

    /// Notices what calls for a round before its time.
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
        // Time alone ends the waiting for a server that is down, or does not vouch for itself.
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
            // The rest of the round goes on: where users keep writing files that have too few copies, none would find its end.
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

    /// A full server wants room, and all do while a file was refused for want of it. What a disk refuses to delete is
    /// no room.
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

    /// From the beginning of one round to that of the next, where nothing calls for it earlier.
    fn interval(&self) -> Duration {
        let interval = self.node.settings.replication.interval;
        if self.pressed.is_empty() { interval } else { interval.min(WHILE_PRESSED) }
    }

    /// Whether what was newly listed is looked at within this round. In one that takes longer than it should that is done now and
    /// then: otherwise the next one looks at it.
    fn may_list_again(&self) -> bool {
        let within = |at: Option<Instant>| at.is_some_and(|at| at.elapsed() < self.interval());
        within(self.began) || !(self.passed || within(self.listed))
    }

    /// Whether one was begun.
    fn begin_round_if_due(&mut self) -> bool {
        let elapsed = self.began.map(|at| at.elapsed());
        // Files that take long, and walks, do not hold up the next look at everything else.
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

    /// Whether the next call may find more: this one found nothing in its windows, and there are others.
    async fn plan_ahead(&mut self) -> anyhow::Result<bool> {
        // Who cannot write cannot delete either. What is listed there waits.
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
                // A file that is looked after already needs no second look, and the walk does not wait for it: it is owed what
                // it lacks when the walk has passed.
                let (known, extents) = window.extents.into_iter().partition(|candidate| self.queue.knows(candidate.at));
                let known: Vec<OwedExtent> = known;
                window.extents = extents;
                if window.kind == SweepKind::Copies {
                    window.owed.extend(known.iter().map(|candidate| candidate.at));
                }
                let extents = window.extents.clone();
                self.walks.open(window);
                // The walk goes on when all of them are done.
                extents.into_iter().for_each(|candidate| self.queue.add(candidate, true));
            }
            Task::Erase(copies) => self.begin_erasure(copies),
        }
        Ok(())
    }

    /// Each server deletes in its own time. Nothing more is planned for it meanwhile.
    fn begin_erasure(&mut self, copies: Vec<CopyAt>) {
        if let Some(server_id) = copies.first().map(|copy| copy.server_id)
            && self.erasing.insert(server_id)
        {
            let node = self.node.clone();
            self.tasks.spawn(async move { Ended::Erasure(server_id, erase(node, server_id, copies).await) });
        }
    }

    /// Beside everything else: repairs must not wait for a million files that were deleted.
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

    /// In batches that each leave the log free in between; what is left after some is planned again.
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

/// Returns whether work is left after `most` batches.
async fn propose_batches(node: &App, command: Command, most: usize) -> anyhow::Result<bool> {
    for _ in 0..most {
        let proposal = Proposal::new(command.clone());
        match node.handle().propose(proposal).await? {
            Ok(Outcome::Progress { more: true, rows }) if rows > 0 => {}
            Ok(_) => return Ok(false),
            // Somebody else was faster: the next look will see.
            Err(rejection) if !rejection.kind.is_final() => {
                tracing::debug!(?command, reason = rejection.detail, "a maintenance command of the leader was stale");
                return Ok(false);
            }
            Err(rejection) => anyhow::bail!("{command:?} was refused: {}", rejection.detail),
        }
    }
    Ok(true)
}
