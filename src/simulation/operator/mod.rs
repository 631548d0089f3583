//! The simulated administrator, who uses only the real APIs and the procedures in `docs/operate`.
//!
//! The administrator does routine work at random moments, responds to the incidents that faults leave behind, and
//! leaves safe mode. Each task must finish within a bound once the faults have stopped. Start with
//! [`SimOperator::run`].

mod backup;
mod index_restore;
mod nodes;
mod policy;
mod recovery;
mod safe_mode;
mod servers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::RwLock;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

pub(crate) use self::backup::BackupDriver;
use crate::cluster::SimCluster;
use crate::faults::{FaultInjector, Incident};
use crate::scenario::{Disaster, ScenarioSize, one_of};
use crate::world::{self, CounterGroup, millis};
use ringmaster_client::{ClientError, DirectoryClient as Client};

/// How long the administrator's tasks may take after the faults have stopped.
const TASK_LIMIT: Duration = Duration::from_secs(180);
/// The interval at which the progress of a task is polled.
const POLL: Duration = Duration::from_millis(300);

macro_rules! tasks {
    ($($task:ident = $name:literal,)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        enum Task {
            $($task,)+
        }

        /// The counters that a long run must reach.
        pub(crate) const EXPECTED: &[&str] = &[$($name,)+ "backup"];

        impl Task {
            const fn name(self) -> &'static str {
                match self {
                    $(Self::$task => $name,)+
                }
            }
        }
    };
}

tasks! {
    AddServer = "add a file server",
    RemoveServer = "drain and remove a file server",
    CancelDrain = "drain and cancel",
    DrainMachine = "drain a machine that may be needed",
    RestartServer = "announced restart",
    Rebalance = "rebalance",
    Scrub = "scrub",
    ChangeCopies = "change copies",
    LowerCopies = "lower copies after bit rot",
    ChangePolicy = "concurrent policy changes",
    AddNode = "add a node",
    RemoveNode = "remove a node",
    Transfer = "transfer leadership",
    CheckReplicas = "check replicas",
    EnterSafeMode = "enter safe mode",
    ReplaceServer = "replace a lost file server",
    ReplaceNode = "replace a lost node",
    RecoverQuorum = "recover a lost quorum",
    RestoreIndex = "restore an index-only backup",
    AcceptRollback = "accept a rolled-back index",
    ResolveDivergence = "resolve a divergence",
    LeaveSafeMode = "leave safe mode",
}

pub(crate) struct SimOperator<'a> {
    cluster: Arc<SimCluster>,
    faults: &'a FaultInjector,
    stop: CancellationToken,
    random: Mutex<Rng>,
    /// The tasks in progress, for the message if one does not finish.
    running: Mutex<BTreeMap<&'static str, u32>>,
    ring: Mutex<servers::IntendedRing>,
    /// Held while `copies` or `min_copies` is changed. `changing_policy` is held for the other values.
    changing_copies: tokio::sync::Mutex<()>,
    changing_policy: tokio::sync::Mutex<()>,
    /// A task holds a read guard while safe mode has to stay on.
    investigation: RwLock<()>,
    has_entered_safe_mode: std::sync::atomic::AtomicBool,
}

impl<'a> SimOperator<'a> {
    pub(crate) fn new(
        cluster: &Arc<SimCluster>,
        faults: &'a FaultInjector,
        stop: &CancellationToken,
        random: Rng,
    ) -> Self {
        Self {
            cluster: Arc::clone(cluster),
            faults,
            stop: stop.clone(),
            random: Mutex::new(random),
            running: Mutex::default(),
            ring: Mutex::new(servers::IntendedRing::new(&cluster.scenario)),
            changing_copies: tokio::sync::Mutex::default(),
            changing_policy: tokio::sync::Mutex::default(),
            investigation: RwLock::default(),
            has_entered_safe_mode: false.into(),
        }
    }

    /// Does routine work until the stop signal and handles all incidents. Returns when the cluster is back in service.
    pub(crate) async fn run(&self, mut incidents: UnboundedReceiver<Incident>) {
        let mut random = self.fork();
        let routine = self.choose_routine(&mut random);
        let mean_interval_ms =
            one_of(&mut random, [700, 1500, 3000]).min(self.cluster.scenario.duration.as_millis() as u64 * 2 / 3);
        let mut next = Box::pin(sleep(millis(&mut random, 0..=mean_interval_ms)));
        let mut tasks = FuturesUnordered::new();
        let scenario = &self.cluster.scenario;
        if scenario.has_faults
            && scenario.disaster.is_none()
            && scenario.size != ScenarioSize::Tiny
            && random.u32(..5) == 0
        {
            // Late, so that files exist and few reads can reveal the damage first.
            let delay = scenario.duration.mul_f64(0.6 + 0.35 * random.f64());
            tasks.push(self.wait(delay).then(|()| self.perform(Task::LowerCopies)).boxed_local());
        }
        loop {
            tokio::select! {
                biased;
                Some(()) = tasks.next() => {}
                incident = incidents.recv() => match incident {
                    Some(incident) => tasks.push(self.handle(incident).boxed_local()),
                    None => break,
                },
                () = &mut next, if !routine.is_empty() && !self.stop.is_cancelled() => {
                    tasks.push(self.perform(routine[random.usize(..routine.len())]).boxed_local());
                    next = Box::pin(sleep(millis(&mut random, 0..=2 * mean_interval_ms)));
                }
            }
        }
        note!("run", "the faults have stopped");
        let finishing = async {
            let others = async { while tasks.next().await.is_some() {} };
            tokio::join!(others, self.restart_stranded_servers());
            self.cancel_drains().await;
            self.safe_mode_is_off().await;
        };
        if tokio::time::timeout(TASK_LIMIT, finishing).await.is_err() {
            let running = self.running.lock();
            let task = running.iter().find(|(_, count)| **count > 0).map_or("restore service", |(name, _)| name);
            world::fail(&format!("administration does not finish: {task}"), format_args!("in progress: {running:?}"));
        }
    }

    /// The enabled routine tasks, each repeated by its weight.
    fn choose_routine(&self, random: &mut Rng) -> Vec<Task> {
        use Task::*;
        let scenario = &self.cluster.scenario;
        let mut tasks = vec![CancelDrain, RestartServer, Rebalance, Scrub, ChangeCopies, ChangePolicy];
        tasks.extend([Transfer, CheckReplicas, EnterSafeMode]);
        // No procedure reconciles a rewound index with members that have joined or left since.
        if !scenario.rewinds() {
            tasks.extend([AddServer, RemoveServer, AddNode, RemoveNode]);
        }
        let fraction = if scenario.has_faults { one_of(random, [0.0, 0.1, 0.2, 0.2, 0.5]) } else { 0.0 };
        let fraction = if scenario.size == ScenarioSize::Tiny { fraction / 3.0 } else { fraction };
        tasks.retain(|_| random.f64() < fraction);
        if scenario.has_faults && scenario.disaster.is_none() && random.u32(..12) == 0 {
            // Adding a node leads to joint memberships and snapshot transfers, at which faults are aimed.
            tasks.push(AddNode);
        }
        if scenario.has_faults && (scenario.max_disks > 1 || scenario.zones > 1) && random.u32(..6) == 0 {
            tasks.push(DrainMachine);
        }
        if scenario.disaster == Some(Disaster::SecondFailure) {
            // These ask the cluster to give up the very copies that have to survive.
            tasks.retain(|task| !matches!(task, ChangeCopies | RemoveServer | CancelDrain | DrainMachine));
        }
        if matches!(scenario.disaster, Some(Disaster::DirectoryRollback | Disaster::IndexRestore)) {
            // Copies that move are the ones that the older index would take for orphans.
            tasks.extend([CancelDrain; 2]);
        }
        tasks.into_iter().flat_map(|task| std::iter::repeat_n(task, one_of(random, [1, 3]))).collect()
    }

    async fn perform(&self, task: Task) {
        let random = &mut self.fork();
        let work = async {
            match task {
                Task::AddServer => self.grow_ring().await,
                Task::RemoveServer => self.remove_server(random).await,
                Task::CancelDrain => self.drain_and_cancel(random).await,
                Task::DrainMachine => self.drain_machine(random).await,
                Task::RestartServer => self.restart_server(random).await,
                Task::Rebalance => self.rebalance(random).await,
                Task::Scrub => self.scrub().await,
                Task::ChangeCopies => self.change_copies(random).await,
                Task::LowerCopies => self.lower_copies(random).await,
                Task::ChangePolicy => self.change_policy(random).await,
                Task::AddNode => self.grow_directory(random).await,
                Task::RemoveNode => self.shrink_directory(random).await,
                Task::Transfer => self.transfer(random).await,
                Task::CheckReplicas => self.check_replicas().await.map(drop),
                Task::EnterSafeMode => self.enter_safe_mode(random).await,
                _ => unreachable!("{task:?} is no routine task"),
            }
        };
        if !self.stop.is_cancelled() {
            self.track(task, work).await;
        }
    }

    async fn handle(&self, incident: Incident) {
        let random = &mut self.fork();
        match incident {
            Incident::ServerLost(id) => self.track(Task::ReplaceServer, self.replace_server(id, random)).await,
            Incident::NodeLost(node, _permit) => self.track(Task::ReplaceNode, self.replace_node(&node, random)).await,
            Incident::QuorumLost { survivor, lost, backup, permit: _permit } => {
                let task = if backup.is_some() { Task::RestoreIndex } else { Task::RecoverQuorum };
                self.track(task, self.recover_quorum(&survivor, &lost, backup, random)).await;
            }
            Incident::DirectoryRolledBack(calm) => self.track(Task::AcceptRollback, self.accept_rollback(calm)).await,
            Incident::Diverged(node, _permit, _calm) => {
                self.track(Task::ResolveDivergence, self.resolve_divergence(&node, random)).await;
            }
        }
    }

    /// Counts the task if `work` returns `Some`. `None` means that it was not possible in this state of the cluster.
    async fn track(&self, task: Task, work: impl Future<Output = Option<()>>) {
        note!("operator", "begins: {}", task.name());
        self.cluster.waivers.begin_faults();
        *self.running.lock().entry(task.name()).or_default() += 1;
        let outcome = work.await;
        *self.running.lock().entry(task.name()).or_default() -= 1;
        note!("operator", "{}: {}", if outcome.is_some() { "has finished" } else { "gives up" }, task.name());
        if outcome.is_some() {
            world::count(CounterGroup::Administration, task.name());
        }
    }

    /// Repeats a call with one idempotency key until it succeeds or is refused.
    async fn call<T, F>(&self, call: impl Fn(Client) -> F + Clone + Send + 'static) -> Result<T, ClientError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ClientError>> + Send + 'static,
    {
        let key = format!("operator-{:016x}", self.random.lock().u64(..));
        loop {
            let (call, key) = (call.clone(), key.clone());
            let error = match self.cluster.as_admin(move |client| call(client.with_key(key))).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            note!("operator", "gets an error: {error}");
            match error.problem().map(|problem| problem.status) {
                // A session ends with a clock that is far off, or with a row that has vanished.
                Some(401) => drop(self.cluster.log_in().await),
                Some(status) if status != 429 && status != 500 => return Err(error),
                _ => {}
            }
            sleep(POLL).await;
        }
    }

    /// Repeats a call that has no reason to be refused for long, until it succeeds.
    async fn retry_until_ok<T, F>(&self, call: impl Fn(Client) -> F + Clone + Send + 'static) -> T
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ClientError>> + Send + 'static,
    {
        loop {
            match self.call(call.clone()).await {
                Ok(response) => return response,
                Err(_) => sleep(POLL).await,
            }
        }
    }

    /// Sleeps, but not beyond the stop signal.
    async fn wait(&self, time: Duration) {
        self.stop.run_until_cancelled(sleep(time)).await;
    }

    fn fork(&self) -> Rng {
        self.random.lock().fork()
    }
}
