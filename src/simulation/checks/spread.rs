//! How far copies are spread over the simulated hardware, and the check that background jobs do not reduce it.
//!
//! The machine and zone of a copy come from the address of its disk. This module must not use the product's model of
//! redundancy, or it would repeat that model's mistakes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::committed::{StateTransition, readable};
use super::ledger::{CopyCondition, HostedCopy};
use super::truth::GroundTruth;
use crate::machine::chassis_address;
use crate::scenario::Scenario;
use crate::world::{self, CounterGroup};
use ringmaster_domain::rows::{Extent, Server};
use ringmaster_domain::{Replica, ServerId, simulation};

/// Numbers of distinct failure domains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PhysicalSpread {
    pub disks: usize,
    pub machines: usize,
    pub zones: usize,
}

impl PhysicalSpread {
    pub(super) fn of(scenario: &Scenario, disks: impl IntoIterator<Item = IpAddr>) -> Self {
        let disks: BTreeSet<_> = disks.into_iter().collect();
        let machines: BTreeSet<_> = disks.iter().copied().map(chassis_address).collect();
        let zones: BTreeSet<_> = disks.iter().map(|disk| scenario.zone_of(*disk)).collect();
        Self { disks: disks.len(), machines: machines.len(), zones: zones.len() }
    }

    /// The largest part of this spread that `copies` copies can cover.
    pub(super) fn with_copies(self, copies: usize) -> Self {
        self.capped(Self { disks: copies, machines: copies, zones: copies })
    }

    fn capped(self, limit: Self) -> Self {
        Self {
            disks: self.disks.min(limit.disks),
            machines: self.machines.min(limit.machines),
            zones: self.zones.min(limit.zones),
        }
    }

    pub(super) fn reaches(self, other: Self) -> bool {
        self.capped(other) == other
    }
}

/// The file servers of the committed state, with the simulated disks behind them.
pub(super) struct PhysicalTopology<'a> {
    truth: &'a GroundTruth,
    servers: BTreeMap<ServerId, Server>,
    /// The spread that the policy requires on the servers that are not being drained, whether they run or not.
    pub target: PhysicalSpread,
}

impl<'a> PhysicalTopology<'a> {
    pub(super) fn of(truth: &'a GroundTruth) -> Self {
        let servers = truth.committed.servers();
        Self { truth, target: target_on(truth, servers.values().filter(|server| !server.leaving)), servers }
    }

    /// The spread below which a change of a record must not go. A drain may give up a machine or zone in which no other
    /// server accepts files, but never `copies` or `min_copies`.
    fn floor(&self, old: &Extent, new: &Extent) -> PhysicalSpread {
        let is_drained = |replica: &Replica| {
            new.replicas.iter().all(|kept| kept.server_id != replica.server_id)
                && self.servers.get(&replica.server_id).is_some_and(|at| at.leaving && at.counts(replica))
        };
        match old.replicas.iter().any(is_drained) {
            true => target_on(self.truth, self.servers.values().filter(|server| server.is_eligible())),
            false => self.target,
        }
    }

    pub(super) fn spread(&self, copies: impl IntoIterator<Item = HostedCopy>) -> PhysicalSpread {
        PhysicalSpread::of(&self.truth.cluster.scenario, copies.into_iter().map(|copy| copy.host))
    }

    pub(super) fn is_serving(&self, server: ServerId) -> bool {
        self.servers.get(&server).is_some_and(Server::is_serving)
    }

    /// The recorded copies that the cluster may rely on. Each is on the disk of a server that is not declared down, or
    /// was until a fault that the cluster has not noticed yet. Other checks limit how long that may take.
    pub(super) fn credible(&self, extent: &Extent) -> Vec<HostedCopy> {
        let counts = |replica: &&Replica| self.servers.get(&replica.server_id).is_some_and(|at| at.counts(replica));
        let was_stored = |copy: &HostedCopy| match self.truth.ledger.condition(*copy) {
            Some(CopyCondition::Erased) => self.truth.was_released_before_rewind(*copy),
            condition => condition.is_some(),
        };
        let counted = extent.replicas.iter().filter(counts);
        counted.map(|replica| self.truth.locate_replica(extent, replica)).filter(was_stored).collect()
    }

    /// Whether the extent would survive more of the failures that the policy covers with a further copy on `disk`.
    pub(super) fn needs(&self, extent: &Extent, disk: IpAddr) -> bool {
        let copies = self.credible(extent);
        let with_it =
            PhysicalSpread::of(&self.truth.cluster.scenario, copies.iter().map(|copy| copy.host).chain([disk]));
        !self.spread(copies).reaches(with_it.capped(self.target))
    }
}

/// The spread that the policy requires in a cluster that consists of `servers`.
fn target_on<'a>(truth: &GroundTruth, servers: impl Iterator<Item = &'a Server>) -> PhysicalSpread {
    let committed = &truth.committed;
    let disks = servers.map(|server| committed.host(server.server_id));
    let shape = PhysicalSpread::of(&truth.cluster.scenario, disks).with_copies(committed.copies());
    PhysicalSpread { disks: committed.copies(), machines: shape.machines.max(committed.min_copies()), ..shape }
}

/// Checks that a record gives up an intact copy on a working server only if the others make up for it.
pub(super) fn check_dropped(truth: &GroundTruth, transition: &StateTransition) {
    // One entry can hold several commands, and the state between them is unknown.
    if transition.has_changed_topology {
        return;
    }
    for old in &transition.reduced {
        let Some(mut new) = truth.committed.record(old.blob_id) else { continue };
        new.replicas.iter_mut().for_each(|replica| replica.damaged = false);
        let topology = PhysicalTopology::of(truth);
        let before = topology.spread(topology.credible(old).into_iter().filter(|copy| truth.is_good(*copy)));
        let (after, target) = (topology.spread(topology.credible(&new)), topology.floor(old, &new));
        world::count(CounterGroup::Check, "dropped copy is not needed");
        if !after.reaches(before.capped(target)) {
            let message = format!("blob {} goes from {before:?} to {after:?}, below {target:?}", old.blob_id);
            world::fail("redundancy given up", message);
        }
    }
}

/// Notes the released copies whose erasure the leader may order now. An order can arrive much later, so an erasure is
/// judged by whether there was such a moment.
pub(super) fn note_erasable(truth: &mut GroundTruth) {
    let mut garbage = readable(simulation::garbage(truth.committed.rows()));
    garbage.retain(|(copy, _)| !truth.erasable.contains(&truth.locate(*copy)));
    if garbage.is_empty() {
        return;
    }
    let topology = PhysicalTopology::of(truth);
    let reachable = garbage.iter().filter(|(copy, _)| topology.is_serving(copy.server_id));
    let is_spare =
        |copy: &HostedCopy| truth.committed.record(copy.blob).is_none_or(|extent| !topology.needs(&extent, copy.host));
    let erasable: Vec<_> = reachable.map(|(copy, _)| truth.locate(*copy)).filter(is_spare).collect();
    truth.erasable.extend(erasable);
}
