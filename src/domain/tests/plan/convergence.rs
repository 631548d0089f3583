//! The state to which the cluster must converge once the faults stop.

use std::collections::BTreeSet;

use ringmaster_domain::plan::{ClusterView, repair_plan};
use ringmaster_domain::rows::{Extent, ServerState, SweepKind};
use ringmaster_domain::{Command, ExtentAt, ReadStore, ServerId, Table, command};

use crate::plan::actions::{Action, DiskState};
use crate::plan::machines::SeededRng;
use crate::plan::sim::Sim;

/// All work must be done after this many rounds of one second.
const ROUNDS: usize = 60;

impl Sim {
    /// Stops the faults: delivers delayed messages, marks unresponsive servers as down, clears full disks, and runs the
    /// repair rounds.
    pub(crate) fn settle(&mut self, rng: &mut SeededRng) {
        while !self.commands.is_empty() {
            let pick = rng.roll(99) as usize;
            self.act(&Action::Command { pick });
        }
        while !self.deletions.is_empty() {
            let pick = rng.roll(99) as usize;
            self.act(&Action::Deletion { pick });
        }
        for server in self.servers().into_values() {
            let (server_id, epoch) = (server.server_id, server.epoch);
            if server.is_serving() && self.machine(server_id).is_none() {
                self.propose(Command::ServerDown(command::ServerDown { server_id, epoch, incarnation: None }))
                    .expect("it serves");
            } else if server.full && server.is_serving() {
                self.propose(Command::ServerFull(command::ServerFull { server_id, epoch, full: false }))
                    .expect("it serves");
            }
        }
        self.run_rounds(rng);
    }

    pub(crate) fn run_rounds(&mut self, rng: &mut SeededRng) {
        for _ in 0..ROUNDS {
            self.now += 1000;
            for machine in 0..self.machines.len() {
                for command in self.inventory(machine, true) {
                    self.propose(command).expect("it is within bounds");
                }
                self.confirm(machine);
            }
            for _ in 0..20 {
                let capacity = if rng.roll(4) == 0 { 3 } else { 512 };
                let more = self.plan(capacity, rng);
                let tasks = self.tasks.len();
                self.work(tasks, 0, rng);
                if !more {
                    break;
                }
            }
        }
        self.now += 1000;
    }

    /// Restarts every absent machine with its current disk, after waiting long enough for it to be admitted.
    pub(crate) fn restart_all(&mut self) {
        for machine in 0..self.machines.len() {
            let known = self.server(machine);
            if known.as_ref().is_some_and(|server| self.machine(server.server_id).is_none()) {
                self.now += 10 * 60 * 1000;
                self.start(machine, DiskState::Intact);
            }
        }
    }

    pub(crate) fn assert_fully_replicated(&self) {
        let view = ClusterView::read(&self.store, |_| BTreeSet::new()).expect("no fault in memory");
        let up = view.servers.values().filter(|server| server.state == ServerState::Up).count();
        for (file, content) in self.extents() {
            let holds = |id: &ServerId| {
                let serves = view.servers[id].is_serving();
                let machine = self.machine(*id).filter(|_| serves);
                machine.and_then(|machine| self.machines[machine].good(content.blob_id))
            };
            let good = |replica: &&ringmaster_domain::Replica| {
                view.servers[&replica.server_id].counts(replica) && holds(&replica.server_id) == Some(replica.copy_id)
            };
            let reachable = content.replicas.iter().any(|replica| holds(&replica.server_id).is_some());
            let intact = content.replicas.iter().filter(good).count();
            let counted =
                content.replicas.iter().filter(|replica| view.servers[&replica.server_id].counts(replica)).count();
            assert_eq!(intact, counted, "{file}: {content:?} counts what is not there");
            let wanted = if up == 0 { 1 } else { view.copies.min(up) };
            assert!(!reachable || intact >= wanted, "{file} has {intact} of {wanted} copies: {content:#?}");
            let surplus = reachable && up >= view.copies && content.replicas.len() > view.copies;
            assert!(!surplus, "{file} names too many copies: {content:?}");
        }
        self.assert_no_pending_repairs(&view, up);
        self.assert_no_orphans();
    }

    /// Asserts that no work which is still pending could be done.
    fn assert_no_pending_repairs(&self, view: &ClusterView, up: usize) {
        for (key, _) in self.store.scan(Table::Repairs, &[], None, 1000).expect("no fault in memory") {
            let file = crate::plan::sim::extent_in_key(&key[1..]);
            let content = self.extent(file).expect("a repair is owed to an extent");
            let stuck = repair_plan(&self.store, view, file, &content, None).expect("no fault in memory");
            // An extent without any valid copy is retried forever.
            let dead = !content.replicas.iter().any(|replica| view.servers[&replica.server_id].counts(replica));
            assert!(stuck.is_none() || dead, "{file} is owed a repair that could be made: {stuck:#?}");
            let damaged = content.replicas.iter().any(|replica| replica.damaged);
            assert!(damaged || content.replicas.len() != view.copies, "{file} is owed nothing: {content:?}");
        }
        for server in view.servers.values() {
            let unhealthy = server.stale > 0 || (server.state != ServerState::Up && server.named() > 0);
            let named = self.extents().into_iter().map(|(_, extent)| extent).filter(|content| {
                let unhealthy = |replica: &ringmaster_domain::Replica| {
                    replica.server_id == server.server_id
                        && (server.state != ServerState::Up || server.is_stale(replica.epoch))
                };
                content.replicas.iter().any(unhealthy)
            });
            let needed = named.into_iter().all(|content| {
                let counted =
                    content.replicas.iter().filter(|replica| view.servers[&replica.server_id].counts(replica)).count();
                up < view.copies || counted == 0
            });
            assert!(!unhealthy || needed, "server {} could be made sound: {server:?}", server.server_id);
        }
        // A rebalance waits while files are at risk.
        let waits = |kind: &SweepKind| *kind == SweepKind::Balance && up < view.copies;
        let running: Vec<_> = self.running().into_iter().filter(|kind| !waits(kind)).collect();
        assert!(running.is_empty() || !self.is_healthy(view), "walks find no end: {running:?}");
    }

    /// Asserts that serving servers hold only recorded copies. A released copy that cannot be adopted stays while its
    /// extent is short of copies.
    fn assert_no_orphans(&self) {
        for (number, machine) in self.machines.iter().enumerate() {
            let Some(server) = self.server(number) else { continue };
            if !machine.serves_as(server.server_id, server.epoch) || !server.is_serving() {
                continue;
            }
            for (blob, stored) in &machine.disk.blobs {
                let named = self.recorded_extents().iter().any(|(_, content)| {
                    let here = |replica: &ringmaster_domain::Replica| {
                        // A different copy may still be adopted in place of an invalid recorded copy.
                        replica.server_id == server.server_id
                            && (replica.copy_id == stored.copy_id || !server.counts(replica))
                    };
                    content.blob_id == *blob && content.replicas.iter().any(here)
                });
                let is_short = |extent: &Extent| {
                    let servers = self.servers();
                    let counted = extent.replicas.iter().filter(|replica| servers[&replica.server_id].counts(replica));
                    counted.count() < self.policy().copies as usize
                };
                let is_spared = (server.leaving || !stored.good)
                    && self.extents().iter().any(|(_, extent)| extent.blob_id == *blob && is_short(extent));
                assert!(
                    named || is_spared,
                    "machine {number} as server {} holds an orphan: {blob} {stored:?}",
                    server.server_id
                );
            }
        }
    }

    /// Asserts that, after a rebalance, primaries are spread evenly and backups are on their primaries' successors.
    pub(crate) fn assert_balanced(&self) {
        let view = ClusterView::read(&self.store, |_| BTreeSet::new()).expect("no fault in memory");
        if view.ring.len() < view.copies || !self.is_healthy(&view) {
            return;
        }
        let counts: Vec<u64> = view.ring.iter().map(|id| view.servers[id].primaries).collect();
        let (min, max) = (counts.iter().min().expect("a server"), counts.iter().max().expect("a server"));
        // Lost files cannot move, and there may be many. Also, no primary is taken from a server with at most an even
        // share, so 3, 3, 3 and 0 stay as they are.
        let counts_at = |replica: &ringmaster_domain::Replica| view.servers[&replica.server_id].counts(replica);
        let lost = |(_, extent): &(ExtentAt, Extent)| !extent.replicas.iter().any(counts_at);
        let share = counts.iter().sum::<u64>().div_ceil(counts.len() as u64);
        let is_balanced = max - min <= 2 || *max <= share || self.extents().iter().any(lost);
        assert!(is_balanced, "after a walk for balance the primaries are {counts:?}");
        for (file, content) in self.extents() {
            if !content.replicas.iter().all(|replica| view.servers[&replica.server_id].counts(replica)) {
                continue; // No disk has it any more.
            }
            let at: Vec<ServerId> = content.replicas.iter().map(|replica| replica.server_id).collect();
            let start = view.ring.iter().position(|id| *id == at[0]).expect("a primary is in the ring");
            let ring = view.ring.iter().cycle().skip(start).copied();
            assert_eq!(at, ring.take(view.copies).collect::<Vec<_>>(), "{file} in the ring {:?}", view.ring);
        }
    }

    fn is_healthy(&self, view: &ClusterView) -> bool {
        let unhealthy = |server: &ringmaster_domain::rows::Server| {
            server.stale > 0 || (server.state != ServerState::Up && server.named() > 0)
        };
        !view.servers.values().any(unhealthy)
    }

    /// The sweeps that are running, as opposed to finished or paused.
    pub(crate) fn running(&self) -> Vec<SweepKind> {
        let signal = ringmaster_domain::query::signal(&self.store).expect("no fault in memory");
        let kinds = SweepKind::ALL.into_iter().zip(signal.sweeps);
        kinds.filter(|(_, sweep)| sweep.is_some_and(|(_, resting)| !resting)).map(|(kind, _)| kind).collect()
    }
}
