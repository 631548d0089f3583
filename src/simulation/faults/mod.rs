//! The fault injector. Each seed selects a mix of faults, and some also a [`Disaster`](crate::scenario::Disaster).
//!
//! A fault is a future that does its damage, waits, and undoes the damage if possible. Permanent damage becomes an
//! [`Incident`] for the operator. Ordinary faults stay within `docs/use/guarantees.md`; a disaster first declares which
//! guarantees it breaks, in the cluster's waivers. Start with [`FaultInjector::run`].

mod absence;
mod copies;
mod disasters;
mod disks;
mod incident;
mod links;
mod mix;
mod nodes;
mod processes;
mod rare_paths;
mod supervisor;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::RwLock;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

pub(crate) use self::incident::{DirectoryPermit, FaultPauseGuard, Incident};
pub(crate) use self::mix::EXPECTED;
use self::mix::{FaultMix, Kind};
pub(crate) use self::rare_paths::reached;
pub(crate) use self::supervisor::ProcessSupervisor;
use crate::cluster::{SimCluster, SimMember};
use crate::machine::{BlockingLatency, SimMachine};
use crate::network::NetworkConditions;
use crate::scenario::{ScenarioSize, one_of};
use crate::world::{self, CounterGroup, millis};
use ringmaster_consensus::simulation::ConsensusRarePath;

pub(crate) struct FaultInjector {
    pub supervisor: ProcessSupervisor,
    cluster: Arc<SimCluster>,
    stop: CancellationToken,
    /// Taken when the faults have stopped, which tells the operator that no incident follows.
    incidents: Mutex<Option<UnboundedSender<Incident>>>,
    directory: Arc<tokio::sync::Mutex<()>>,
    /// Each ordinary fault holds a read guard.
    calm: Arc<RwLock<()>>,
    /// Held by a fault that keeps files of a file server aside or intends to roll its disk back.
    files: tokio::sync::Mutex<()>,
    /// Held while the leader's disk is slow, so that its successor's is not.
    slow_leader: tokio::sync::Mutex<()>,
    /// How many faults block each direction of a link.
    blocked: Mutex<BTreeMap<(IpAddr, IpAddr), u32>>,
    /// The member that was last restarted or worked on, which makes it a likely target.
    focus: Mutex<Option<SimMember>>,
    /// The network conditions and the disk latency between faults.
    baseline: (NetworkConditions, BlockingLatency),
}

impl FaultInjector {
    pub(crate) fn new(
        cluster: &Arc<SimCluster>,
        stop: &CancellationToken,
        incidents: UnboundedSender<Incident>,
        mut random: Rng,
    ) -> Self {
        let latency = BlockingLatency {
            fraction: one_of(&mut random, [0.0, 0.1, 0.5, 1.0]),
            max_ms: one_of(&mut random, [2, 10]),
        };
        Self {
            supervisor: ProcessSupervisor::new(cluster),
            cluster: Arc::clone(cluster),
            stop: stop.clone(),
            incidents: Mutex::new(Some(incidents)),
            directory: Arc::default(),
            calm: Arc::default(),
            files: tokio::sync::Mutex::default(),
            slow_leader: tokio::sync::Mutex::default(),
            blocked: Mutex::default(),
            focus: Mutex::default(),
            baseline: (NetworkConditions::random(&mut random).without_faults(), latency),
        }
    }

    /// Injects faults until the stop signal, and returns when all are undone or reported as incidents.
    pub(crate) async fn run(&self, mut random: Rng) {
        let mix = FaultMix::choose(&mut random, &self.cluster.scenario);
        self.cluster.network.set_conditions(self.baseline.0);
        self.cluster.members().iter().for_each(|member| member.drive().set_latency(self.baseline.1));
        // A rolled-back index is detected only if its first messages to the file servers arrive.
        let is_unreliable = !mix.is_empty() && !self.cluster.scenario.rewinds() && random.u32(..3) == 0;
        let mut hits = rare_paths::watch(random.fork());
        if !self.cluster.scenario.has_faults || random.u32(..4) < if mix.is_empty() { 3 } else { 1 } {
            hits.close();
        }
        let mut active = FuturesUnordered::new();
        if !mix.is_empty() && self.cluster.scenario.disaster.is_none() && random.u32(..8) == 0 {
            active.push(self.kill_in_first_writes(random.fork()).boxed_local());
        }
        if self.cluster.scenario.has_faults && self.cluster.scenario.size != ScenarioSize::Tiny && random.u32(..25) == 0
        {
            active.push(self.slow_down_leader().boxed_local());
        }
        if is_unreliable {
            active.push(self.degrade_network(self.cluster.scenario.duration, random.fork()).boxed_local());
        }
        if let Some(disaster) = self.cluster.scenario.disaster {
            active.push(self.disaster(disaster, random.fork()).boxed_local());
        }
        let arrival = |random: &mut Rng| {
            let next = mix.next(random);
            Box::pin(async move {
                let (delay, kind) = next?;
                sleep(delay).await;
                Some(kind)
            })
            .fuse()
        };
        let mut next = arrival(&mut random);
        loop {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => break,
                Some(_) = active.next() => {}
                Some((path, machine)) = hits.recv() => active.push(self.inject_at_rare_path(path, machine, random.fork()).boxed_local()),
                Some(kind) = &mut next => {
                    active.push(self.inject(kind, random.fork()).boxed_local());
                    next = arrival(&mut random);
                }
            }
        }
        drop(hits);
        active
            .extend(mix.last(&mut random, &self.cluster.scenario).map(|kind| self.inject(kind, random).boxed_local()));
        while active.next().await.is_some() {}
        self.incidents.lock().take();
    }

    /// Returns `None` if the fault found no target, or would have gone beyond the guarantees.
    async fn inject(&self, kind: Kind, mut random: Rng) -> Option<()> {
        let _active = self.calm.try_read().ok()?;
        let random = &mut random;
        let target = self.target(random)?;
        match kind {
            Kind::BadNetwork => self.degrade_network(self.fault_duration(random), random.fork()).await,
            Kind::Isolation => self.isolate(&target, random).await,
            Kind::Partition | Kind::OneWayPartition => self.partition(kind, random).await,
            Kind::CutLink => self.cut_link(&target, random).await,
            Kind::Pause => self.pause(&target, random).await,
            Kind::Kill | Kind::Restart | Kind::PowerCut => self.interrupt(kind, &target, random).await,
            Kind::Repacking => self.change_packing(random).await,
            Kind::CrashLoop => self.crash_repeatedly(&target, random).await,
            Kind::ClockJump => self.shift_clock(&target, random).await,
            Kind::PowerCutInWork | Kind::KillInWork => self.interrupt_work(kind, &target, random).await,
            Kind::PowerCutOfSeveral | Kind::PowerCutOfAll => self.black_out(kind, random).await,
            Kind::SlowDisk => self.slow_down_disk(&target, random).await,
            Kind::HungDisk => self.hang_disk(random).await,
            Kind::SlowLeader => self.slow_down_leader().await,
            Kind::DiskErrors => self.fail_disk(&target, random).await,
            Kind::FullDisk => self.fill_disk(&target, random).await,
            Kind::FullDirectory => self.fill_directory(random).await,
            Kind::Rot => self.rot(random),
            Kind::VanishedFile => self.remove_file(random).await,
            Kind::AbsentFiles => self.hide_redundant_files(random).await,
            Kind::LostPackIndex => self.remove_pack_index(random).await,
            Kind::ServerDiskLost => self.lose_server(random),
            Kind::ServerRollback => self.roll_back_server(random).await,
            Kind::NodeDiskLost => self.lose_node(random).await,
            Kind::NodeRollback => self.roll_back_node(random).await,
            Kind::DamagedBlock => self.damage_block(random).await,
            Kind::StateLost => self.lose_state(random).await,
        }
    }

    /// Hits a machine within milliseconds of a rare path.
    async fn inject_at_rare_path(&self, path: &'static str, machine: Arc<SimMachine>, mut random: Rng) -> Option<()> {
        let _active = self.calm.try_read().ok()?;
        let random = &mut random;
        let target = self.cluster.members().into_iter().find(|member| member.is_on(&machine))?;
        // After a millisecond the followers have a joint membership, but it is not committed: the next leader inherits
        // it.
        let is_joint = path == ConsensusRarePath::JointMembership.name() && random.u32(..4) > 0;
        if is_joint || random.bool() {
            sleep(millis(random, if is_joint { 1..=1 } else { 0..=5 })).await;
        }
        self.begin(mix::Special::Aimed.name(), format_args!("{} after \"{path}\"", machine.name));
        match random.u32(if is_joint { 8..11 } else { 0..11 }) {
            0..3 => self.interrupt(Kind::PowerCut, &target, random).await,
            3..5 => self.interrupt_work(Kind::PowerCutInWork, &target, random).await,
            5..7 => self.black_out(Kind::PowerCutOfAll, random).await,
            7 => self.interrupt_work(Kind::KillInWork, &target, random).await,
            8 => self.pause(&target, random).await,
            9 => self.interrupt(Kind::Kill, &target, random).await,
            _ => self.isolate(&target, random).await,
        }
    }

    /// Sometimes lets copies rot, because the operator is about to have the cluster drop others.
    pub(crate) fn before_copies_are_dropped(&self, random: &mut Rng) {
        if random.bool() {
            self.rot_now(random);
        }
    }

    /// Lets copies rot outside the mix. `None` if no copy may be damaged now.
    pub(crate) fn rot_now(&self, random: &mut Rng) -> Option<()> {
        let _active = self.calm.try_read().ok()?;
        (!self.stop.is_cancelled() && !self.cluster.scenario.needs_all_copies()).then(|| self.rot(random))?
    }

    /// `None` while a node is broken or the membership is being changed.
    pub(crate) fn directory_permit(&self) -> Option<DirectoryPermit> {
        Arc::clone(&self.directory).try_lock_owned().ok()
    }

    /// Makes the member a likely target of the next faults.
    pub(crate) fn focus_on(&self, member: &SimMember) {
        *self.focus.lock() = Some(member.clone());
    }

    fn target(&self, random: &mut Rng) -> Option<SimMember> {
        let preferred = match random.u32(..4) {
            0 => self.cluster.leader().map(SimMember::Node),
            1 => self.focus.lock().clone().filter(|member| !self.cluster.is_retired(member.drive())),
            _ => None,
        };
        preferred.or_else(|| random.choice(self.cluster.members()))
    }

    fn begin(&self, name: &'static str, detail: impl std::fmt::Display) {
        note!("fault", "{name}: {detail}");
        world::count(CounterGroup::Fault, name);
        self.cluster.waivers.begin_faults();
    }

    fn report(&self, incident: Incident) {
        // The operator listens for as long as the sender exists.
        let _ = self.incidents.lock().as_ref().map(|incidents| incidents.send(incident));
    }

    async fn wait_fault_duration(&self, random: &mut Rng) {
        self.wait(self.fault_duration(random)).await;
    }

    /// How long a fault lasts: often less than a timeout, and sometimes long enough to start a repair.
    fn fault_duration(&self, random: &mut Rng) -> Duration {
        let timers = &self.cluster.scenario.timers;
        match random.u32(..10) {
            0..2 => millis(random, 0..=50),
            2..5 => millis(random, 50..=800),
            5..8 => millis(random, 800..=2500).min(self.cluster.scenario.duration / 2),
            _ => timers.dead_after + timers.out_after + millis(random, 0..=3000),
        }
    }

    /// Sleeps, but not beyond the stop signal.
    async fn wait(&self, time: Duration) {
        self.stop.run_until_cancelled(sleep(time)).await;
    }
}
