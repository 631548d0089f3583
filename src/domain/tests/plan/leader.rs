//! The leader's repair job, as in `directory::repair`, on simulated machines. Any step may fail.

use std::collections::{BTreeMap, BTreeSet};

use ringmaster_domain::placement::BalanceMetric;
use ringmaster_domain::plan::{
    ClusterView, ExtentRepair, GracePeriods, LeaderObservations, MaintenancePlan, MaintenanceTask, PendingExtent,
    SweepWindow, plan, plan_expiry, repair_plan,
};
use ringmaster_domain::response::Outcome;
use ringmaster_domain::rows::{ServerState, SweepKind};
use ringmaster_domain::terms::{MAX_COPIES_LISTED, Receipt, ReplicaSetChange};
use ringmaster_domain::{
    BlobId, ClusterTime, Command, CopyAt, CopyId, ExtentAt, MemoryStore, Proposal, Replica, ServerId, StampedProposal,
    WallTime, apply, command, query,
};

use crate::plan::machines::SeededRng;
use crate::plan::sim::{GRACE_MS, Sim};

/// Short, because a test sequence lasts only seconds.
const GRACE_PERIODS: GracePeriods = GracePeriods { lone_ms: 2_000, out_ms: 8_000 };

/// The outcome of one simulated request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    Good,
    /// The request is never executed.
    Lost,
    /// The request is executed later or never, and its sender gets no response.
    Late,
}

fn delivery(fault_percent: u8, rng: &mut SeededRng) -> Delivery {
    match rng.roll(100) {
        roll if roll >= u64::from(fault_percent) => Delivery::Good,
        roll if roll % 2 == 0 => Delivery::Lost,
        _ => Delivery::Late,
    }
}

impl Sim {
    /// A random subset of the unresponsive servers, because the leader may not have noticed all of them.
    fn suspects(&self, rng: &mut SeededRng) -> BTreeSet<ServerId> {
        let silent = self.servers().into_values().filter(|server| server.is_serving());
        silent.map(|server| server.server_id).filter(|id| self.machine(*id).is_none() && rng.roll(2) == 0).collect()
    }

    pub(crate) fn work(&mut self, pieces: usize, fault_percent: u8, rng: &mut SeededRng) {
        for _ in 0..pieces {
            if self.tasks.is_empty() {
                let capacity = if rng.roll(3) == 0 { 1 + rng.roll(4) as usize } else { 512 };
                if !self.plan(capacity, rng) {
                    return;
                }
            }
            if let Some(task) = self.tasks.pop_front() {
                self.execute(task, fault_percent, rng);
            }
        }
    }

    /// Queues the tasks that are due. Returns false if the round has ended; the next round then starts from the
    /// beginning.
    pub(crate) fn plan(&mut self, capacity: usize, rng: &mut SeededRng) -> bool {
        let servers = query::servers(&self.store).expect("no fault in memory");
        let full = servers.iter().filter(|server| server.full);
        let observed = LeaderObservations {
            now: ClusterTime(self.now),
            suspect: self.suspects(rng),
            // There are no readers here, so full servers erase their garbage immediately.
            pressed: full.map(|server| server.server_id).collect(),
            unread_before: ClusterTime(self.now),
            round: self.round.clone(),
            room: capacity,
            walking: self.sweeping.clone(),
            patience: GRACE_PERIODS,
            level_by: BalanceMetric::Files,
            usable: BTreeMap::new(),
            erasing: BTreeSet::new(),
        };
        let MaintenancePlan { tasks, round, more } = plan(&self.store, &observed).expect("no fault in memory");
        self.assert_planned(&tasks, capacity);
        for task in &tasks {
            if let MaintenanceTask::Walk(window) = task {
                self.sweeping.insert(window.kind);
            }
        }
        if let Some(expire) = plan_expiry(&self.store, observed.now).expect("no fault in memory").due {
            self.tasks.push_back(MaintenanceTask::Propose(Command::Expire(expire)));
        }
        let idle = tasks.is_empty() && self.tasks.is_empty() && !more;
        self.tasks.extend(tasks);
        self.round = if idle { round.next() } else { round };
        !idle
    }

    /// Asserts that no extent is planned twice, that the plan fits `capacity`, and that no list exceeds a command's
    /// limit.
    fn assert_planned(&self, tasks: &[MaintenanceTask], capacity: usize) {
        let mut files = BTreeSet::new();
        for task in tasks {
            match task {
                MaintenanceTask::Mend(candidate) => {
                    assert!(files.insert(candidate.at), "{candidate:?} is planned twice");
                    self.assert_not_awaited(candidate);
                }
                MaintenanceTask::Walk(window) => {
                    assert!(window.extents.len() + window.owed.len() <= MAX_COPIES_LISTED);
                    files.extend(window.extents.iter().map(|candidate| candidate.at));
                }
                MaintenanceTask::Erase(copies) => assert!(copies.len() <= MAX_COPIES_LISTED),
                MaintenanceTask::Propose(_) => {}
            }
        }
        assert!(files.len() <= capacity, "{} files for a room of {capacity}", files.len());
    }

    /// Asserts that no repair is planned for an extent whose copies are all valid or on servers within their grace
    /// period.
    fn assert_not_awaited(&self, candidate: &PendingExtent) {
        let (extent, servers) = (self.extent(candidate.at).expect("it is there"), self.servers());
        let counted = extent.replicas.iter().filter(|replica| servers[&replica.server_id].counts(replica)).count();
        let grace_ms = if counted >= 2 { GRACE_PERIODS.out_ms } else { GRACE_PERIODS.lone_ms };
        let is_awaited = |replica: &Replica| {
            let server = &servers[&replica.server_id];
            let may_confirm = server.doubt.is_some_and(|doubt| self.now < doubt.since.0 + GRACE_PERIODS.out_ms);
            if server.state == ServerState::Up && server.is_in_doubt(replica) && may_confirm {
                return true;
            }
            let is_intact = !replica.damaged && (!server.is_stale(replica.epoch) || server.is_in_doubt(replica));
            let is_intact = is_intact && server.state == ServerState::Down;
            let waits = !server.leaving && self.now < server.changed_at.0 + grace_ms;
            is_intact && server.awaited_until.map_or(waits, |until| self.now < until.0)
        };
        let is_fit = |replica: &Replica| {
            let server = &servers[&replica.server_id];
            server.state == ServerState::Up && server.counts(replica)
        };
        let all = extent.replicas.iter().all(|replica| is_fit(replica) || is_awaited(replica));
        let wanted = self.policy().copies as usize;
        // An unreadable extent does not wait if a running server has a released copy.
        let is_released = |(copy, row): &(CopyAt, ringmaster_domain::rows::GarbageRow)| {
            let is_running = servers.get(&copy.server_id).is_some_and(|server| server.is_serving());
            copy.blob_id == extent.blob_id && row.deleted_at.is_none() && is_running
        };
        let garbage = || ringmaster_domain::simulation::garbage(&self.store).expect("no fault in memory");
        let is_rescue = !extent.replicas.iter().any(is_fit) && garbage().iter().any(is_released);
        assert!(!all || is_rescue || extent.replicas.len() != wanted, "{candidate:?} is mended too early: {extent:?}");
    }

    fn execute(&mut self, task: MaintenanceTask, fault_percent: u8, rng: &mut SeededRng) {
        match task {
            MaintenanceTask::Propose(command) => self.send(command, fault_percent, rng),
            MaintenanceTask::Mend(candidate) => _ = self.repair(&candidate, fault_percent, rng),
            MaintenanceTask::Walk(window) => self.sweep(window, fault_percent, rng),
            MaintenanceTask::Erase(copies) => {
                let mut gone = Vec::new();
                for copy in copies {
                    let Some(machine) = self.machine(copy.server_id) else { continue };
                    match delivery(fault_percent, rng) {
                        Delivery::Good => {
                            self.erase(machine, copy);
                            gone.push(copy);
                        }
                        // The deletion will be requested again, and this first request arrives late.
                        Delivery::Late => self.deletions.push((machine, copy)),
                        Delivery::Lost => {}
                    }
                }
                if !gone.is_empty() {
                    self.send(Command::Deleted(command::Deleted { copies: gone }), fault_percent, rng);
                }
            }
        }
    }

    fn send(&mut self, command: Command, fault_percent: u8, rng: &mut SeededRng) {
        match delivery(fault_percent, rng) {
            Delivery::Good => _ = self.propose(command),
            Delivery::Lost => {}
            Delivery::Late => self.commands.push(command),
        }
    }

    fn sweep(&mut self, window: SweepWindow, fault_percent: u8, rng: &mut SeededRng) {
        self.sweeping.remove(&window.kind);
        let mut pending = window.owed;
        for candidate in &window.extents {
            if !self.repair(candidate, fault_percent, rng) {
                pending.push(candidate.at);
            }
        }
        let SweepWindow { kind, since, through, done, mut short, .. } = window;
        if kind == SweepKind::Balance {
            short |= !pending.is_empty();
            pending.clear();
        }
        self.send(
            Command::AdvanceSweep(command::AdvanceSweep { kind, since, through, done, short, owed: pending }),
            fault_percent,
            rng,
        );
    }

    /// Repairs an extent, and returns whether it needs no further work.
    fn repair(&mut self, candidate: &PendingExtent, fault_percent: u8, rng: &mut SeededRng) -> bool {
        let view = ClusterView::read(&self.store, |_| self.suspects(rng)).expect("no fault in memory");
        let view = view.waiting(GRACE_PERIODS, ClusterTime(self.now));
        let Some(extent) = self.extent(candidate.at) else { return true };
        let repair = repair_plan(&self.store, &view, candidate.at, &extent, candidate.goal.as_deref())
            .expect("no fault in memory");
        // Nothing can be done for the extent now, but it may still need a repair.
        let Some(repair) = repair else { return candidate.goal.is_some() };

        let (mut receipts, mut created, mut bad) = (Vec::new(), Vec::new(), Vec::new());
        for (server, _) in &repair.verify {
            let Some(machine) = self.machine(*server).filter(|_| delivery(fault_percent, rng) == Delivery::Good) else {
                continue;
            };
            let good = self.machines[machine].good(repair.blob_id);
            match good.filter(|copy_id| !repair.listed_at(*server).contains(copy_id)) {
                Some(copy_id) => receipts.push(self.receipt(*server, copy_id)),
                None => bad.push(*server),
            }
        }
        let missing = repair.still_missing(&view, &receipts);
        let complete = self.copy(&view, &repair, missing, &bad, &mut receipts, &mut created, fault_percent, rng);
        let Some(change) = repair.settle(&receipts) else {
            self.condemn(created, fault_percent, rng);
            return false;
        };
        self.assert_safe(&change);
        match delivery(fault_percent, rng) {
            Delivery::Good => {
                let result = self.propose(Command::Rehome(command::Rehome { changes: vec![change] }));
                let done = result == Ok(Outcome::Rehomed { refused: Vec::new() });
                if !done {
                    self.condemn(created, fault_percent, rng);
                }
                done && complete
            }
            delivery => {
                if delivery == Delivery::Late {
                    self.commands.push(Command::Rehome(command::Rehome { changes: vec![change] }));
                }
                // An unknown outcome is treated like a rejection: the first of `Rehome` and `Condemn` to commit wins.
                self.condemn(created, fault_percent, rng);
                false
            }
        }
    }

    #[expect(clippy::too_many_arguments, reason = "the worker's state, spelled out")]
    fn copy(
        &mut self,
        view: &ClusterView,
        repair: &ExtentRepair,
        mut missing: usize,
        bad: &[ServerId],
        receipts: &mut Vec<Receipt>,
        created: &mut Vec<CopyAt>,
        fault_percent: u8,
        rng: &mut SeededRng,
    ) -> bool {
        let in_place = bad.iter().copied().filter(|id| view.can_replace(*id));
        let targets: Vec<ServerId> = in_place.chain(repair.targets.iter().copied()).collect();
        let verified = receipts.iter().map(|receipt| receipt.server_id);
        let mut sources: Vec<ServerId> = verified.chain(repair.sources.iter().copied()).collect();
        sources.retain(|id| !bad.contains(id));
        for target in targets {
            if missing == 0 {
                break;
            }
            let (Some(machine), Delivery::Good) = (self.machine(target), delivery(fault_percent, rng)) else {
                continue;
            };
            let mut own_disk = repair.has_released_copy(target).then_some(target);
            while let Some(source) = own_disk.take().or_else(|| sources.iter().copied().find(|id| *id != target)) {
                let source_machine = self.machine(source);
                if source_machine
                    .is_some_and(|source_machine| self.machines[source_machine].good(repair.blob_id).is_some())
                {
                    let (proposed_id, now) = (CopyId(self.fresh()), self.now);
                    let copy_id =
                        self.machines[machine].store_copy(repair.blob_id, proposed_id, repair.listed_at(target), now);
                    // The response may be lost after the copy was stored.
                    if delivery(fault_percent, rng) == Delivery::Good {
                        receipts.push(self.receipt(target, copy_id));
                        created.push(CopyAt { server_id: target, blob_id: repair.blob_id, copy_id });
                        missing -= 1;
                    }
                    break;
                }
                sources.retain(|id| *id != source);
                if let (Some(_), Some(copy_id)) = (source_machine, repair.copy_at(source)) {
                    let copies = vec![CopyAt { server_id: source, blob_id: repair.blob_id, copy_id }];
                    self.send(Command::Report(command::Report { copies }), fault_percent, rng);
                }
            }
        }
        missing == 0
    }

    fn receipt(&self, server_id: ServerId, copy_id: CopyId) -> Receipt {
        let epoch = self.servers()[&server_id].epoch;
        Receipt { server_id, epoch, copy_id, received_at: ClusterTime(self.now) }
    }

    fn condemn(&mut self, copies: Vec<CopyAt>, fault_percent: u8, rng: &mut SeededRng) {
        if !copies.is_empty() {
            self.send(Command::Condemn(command::Condemn { copies }), fault_percent, rng);
        }
    }

    /// Asserts that a change, applied to the state that it was planned for, drops only surplus copies.
    fn assert_safe(&self, change: &ReplicaSetChange) {
        let count = |store: &MemoryStore, at: ExtentAt| {
            let extent = ringmaster_domain::query::extent(store, at).expect("no fault in memory");
            let replicas = extent.expect("it is there").replicas;
            let server = |id| ringmaster_domain::query::server(store, id).expect("no fault").expect("it is known");
            replicas.iter().filter(|replica| server(replica.server_id).counts(replica)).count()
        };
        let mut after = self.store.clone();
        let proposal = Proposal {
            operation: None,
            key: None,
            session: None,
            permit: None,
            client: None,
            command: Command::Rehome(command::Rehome { changes: vec![change.clone()] }),
        };
        let stamped = StampedProposal { at: ClusterTime(self.now), wall: WallTime(0), proposal };
        apply(&mut after, 1, &stamped).expect("no fault in memory").expect("it is within bounds");
        let (old, new) = (count(&self.store, change.at), count(&after, change.at));
        assert!(new >= old.min(self.policy().copies as usize), "{change:?} goes from {old} to {new}");
    }

    /// The commands that the directory derives from a server's inventory. If the disk has a different copy of a blob
    /// than the record, the recorded copy is reported as missing. The stored copy may be the last one, so it is not
    /// condemned.
    pub(crate) fn inventory(&self, machine: usize, scrub: bool) -> Vec<Command> {
        let Some(server) = self.server(machine) else { return Vec::new() };
        let (server_id, host) = (server.server_id, &self.machines[machine]);
        if !host.serves_as(server_id, server.epoch) || !server.is_serving() {
            return Vec::new();
        }
        let at = |blob_id: BlobId, copy_id: CopyId| CopyAt { server_id, blob_id, copy_id };
        let (mut orphans, mut bad, mut named) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (_, content) in self.recorded_extents() {
            let Some(replica) = content.replicas.iter().find(|replica| replica.server_id == server_id) else {
                continue;
            };
            named.insert(content.blob_id);
            let stored = host.disk.blobs.get(&content.blob_id);
            let is_intact = stored.is_some_and(|stored| stored.copy_id == replica.copy_id && (stored.good || !scrub));
            if (server.counts(replica) || server.is_in_doubt(replica)) && !is_intact {
                bad.push(at(content.blob_id, replica.copy_id));
            }
        }
        for (blob, stored) in &host.disk.blobs {
            if !named.contains(blob) && stored.since + GRACE_MS <= self.now {
                orphans.push(at(*blob, stored.copy_id));
            }
        }
        let mut commands = Vec::new();
        if !orphans.is_empty() {
            commands.push(Command::Condemn(command::Condemn { copies: orphans }));
        }
        if !bad.is_empty() {
            commands.push(Command::Report(command::Report { copies: bad }));
        }
        commands
    }
}
