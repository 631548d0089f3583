//! The model of redundancy. It alone decides whether an extent can be read, how many failures it survives, what it
//! lacks, and whether one of its copies may be dropped.
//!
//! It judges records against the file servers and the policy. It knows nothing about grace periods, queues or where a
//! new copy should go; those belong to the planner.
//!
//! All results derive from a [`Margin`], which is computed from the holders of an extent and the number of holders that
//! a read needs. That number is 1 for copies, so another encoding only has to supply its own holders and number.

use std::collections::{BTreeMap, BTreeSet};

use crate::placement::required_machines;
use crate::rows::{Extent, Server, ServerState};
use crate::simulation::RedundancyBug;
use crate::tables::{self, MAX_COPIES};
use crate::{Fault, ReadStore, Replica, ServerId};

/// A read of a replicated extent needs one holder.
const HOLDERS_PER_READ: usize = 1;

/// The smallest numbers of disks, machines and zones whose failure makes an extent unreadable. The extent survives one
/// failure fewer of each kind, and 0 means that it is unreadable now. Servers without a zone form one zone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Margin {
    pub disks: usize,
    pub machines: usize,
    pub zones: usize,
}

impl Margin {
    /// The margin of an extent that has a copy on each of `holders`.
    pub fn of_copies<'a>(holders: impl IntoIterator<Item = &'a Server>) -> Self {
        Self::of_holders(&holders.into_iter().collect::<Vec<_>>(), HOLDERS_PER_READ)
    }

    fn of_holders(holders: &[&Server], needed: usize) -> Self {
        Self {
            disks: (holders.len() + 1).saturating_sub(needed),
            machines: fatal_failures(holders.iter().map(|server| server.machine()).collect(), needed),
            zones: fatal_failures(holders.iter().map(|server| server.zone.as_str()).collect(), needed),
        }
    }

    pub const fn is_readable(self) -> bool {
        self.disks > 0
    }

    /// Whether the failure of one more disk makes a readable extent unreadable.
    pub const fn is_last_copy(self) -> bool {
        self.disks == 1
    }

    /// Whether it is at least `other` for each kind of failure.
    pub fn covers(self, other: Self) -> bool {
        self.weakest(other) == other
    }

    /// Whether it is larger than `other` for some kind of failure, and smaller for none.
    pub fn exceeds(self, other: Self) -> bool {
        self != other && self.covers(other)
    }

    /// The smaller number for each kind of failure.
    #[must_use]
    pub fn weakest(self, other: Self) -> Self {
        Self {
            disks: self.disks.min(other.disks),
            machines: self.machines.min(other.machines),
            zones: self.zones.min(other.zones),
        }
    }
}

/// How many failure domains must fail, the fullest first, to leave fewer than `needed` holders. `domains` has one entry
/// per holder.
fn fatal_failures(mut domains: Vec<&str>, needed: usize) -> usize {
    domains.sort_unstable();
    let mut sizes: Vec<usize> = domains.chunk_by(|one, other| one == other).map(<[&str]>::len).collect();
    sizes.sort_unstable();
    let (mut holders, mut failures) = (domains.len(), 0);
    while holders >= needed
        && let Some(size) = sizes.pop()
    {
        holders -= size;
        failures += 1;
    }
    failures
}

/// The file servers and the policy at one moment, against which extents are judged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedundancyModel {
    servers: BTreeMap<ServerId, Server>,
    target: Margin,
    attainable: Margin,
    /// The part of the target that the servers which accept files can provide.
    writable: Margin,
    min_machines: usize,
}

impl RedundancyModel {
    /// # Errors
    /// When the storage fails.
    pub fn read(store: &dyn ReadStore) -> Result<Self, Fault> {
        let policy = tables::policy(store)?;
        let copies = usize::try_from(policy.copies).unwrap_or(usize::from(MAX_COPIES));
        Ok(Self::new(tables::servers(store)?, copies, required_machines(store, &policy)?))
    }

    /// `min_machines` is the effective `min_copies`.
    pub fn new(servers: Vec<Server>, copies: usize, min_machines: usize) -> Self {
        let ideal = Margin { disks: copies, machines: copies, zones: copies };
        // A server that is down still belongs to the cluster's shape, because it may return with its copies.
        let shape = Margin::of_copies(servers.iter().filter(|server| !server.leaving)).weakest(ideal);
        let target = Margin { disks: copies, machines: shape.machines.max(min_machines.min(copies)), ..shape };
        let up = servers.iter().filter(|server| server.state == ServerState::Up);
        let attainable = Margin::of_copies(up).weakest(ideal);
        let writable = Margin::of_copies(servers.iter().filter(|server| server.is_eligible())).weakest(ideal);
        let servers = servers.into_iter().map(|server| (server.server_id, server)).collect();
        Self { servers, target, attainable, writable, min_machines }
    }

    /// The margin that the policy asks for: `copies` disks, on as many machines and zones as the cluster has, and on at
    /// least `min_copies` machines. Servers that are down count towards this, and servers that are leaving do not.
    pub const fn target(&self) -> Margin {
        self.target
    }

    /// The part of the target that the servers which are up can provide.
    pub const fn attainable(&self) -> Margin {
        self.attainable
    }

    /// The servers whose recorded copy counts: the server is serving, and the copy is neither stale nor damaged.
    pub fn holders<'a>(&'a self, replicas: &'a [Replica]) -> impl Iterator<Item = &'a Server> {
        replicas.iter().filter_map(|replica| self.servers.get(&replica.server_id).filter(|at| at.counts(replica)))
    }

    /// The margin of the copies that count now.
    pub fn margin(&self, extent: &Extent) -> Margin {
        Margin::of_copies(self.holders(&extent.replicas))
    }

    /// The margin that the extent would have without the `excluded` servers.
    pub fn margin_without(&self, extent: &Extent, excluded: &BTreeSet<ServerId>) -> Margin {
        Margin::of_copies(self.holders(&extent.replicas).filter(|server| !excluded.contains(&server.server_id)))
    }

    /// The margin that good copies on these servers would give.
    pub fn margin_on(&self, servers: &[ServerId]) -> Margin {
        Margin::of_copies(servers.iter().filter_map(|id| self.servers.get(id)))
    }

    /// How many copies must be made, at least, to raise `margin` to the target.
    pub fn missing(&self, margin: Margin) -> usize {
        let Margin { disks, machines, zones } = self.target;
        let domains = machines.saturating_sub(margin.machines).max(zones.saturating_sub(margin.zones));
        disks.saturating_sub(margin.disks).max(domains)
    }

    /// Whether the copies that count reach the target.
    pub fn is_sufficient(&self, extent: &Extent) -> bool {
        self.margin(extent).covers(self.target)
    }

    /// Whether a background job may change a margin from `before` to `after`. For each kind of failure, the margin must
    /// not fall, unless it still reaches the target.
    pub fn allows(&self, before: Margin, after: Margin) -> bool {
        after.covers(before.weakest(self.target))
    }

    /// Whether a job may replace the recorded copies `old` by good copies on the servers `new`.
    ///
    /// An operator has asked for a drain explicitly, so a drain may leave the extent on fewer machines or zones if the
    /// servers that accept files cannot provide as many. It never goes below `copies` disks or `min_copies` machines.
    pub fn may_replace(&self, old: &[Replica], new: &[ServerId]) -> bool {
        let (before, after) = (Margin::of_copies(self.holders(old)), self.margin_on(new));
        let mut dropped = self.holders(old).filter(|server| !new.contains(&server.server_id));
        if !dropped.any(|server| server.leaving) {
            return self.allows(before, after);
        }
        let required = if RedundancyBug::DrainIgnoresMachines.is_injected() { 0 } else { self.min_machines };
        let machines = self.writable.machines.max(required);
        after.covers(before.weakest(Margin { disks: self.target.disks, machines, zones: self.writable.zones }))
    }

    /// Whether a copy on `server` that the record does not name may be erased, because the recorded copies are
    /// sufficient without it. Copies on the `suspect` servers are not relied on.
    pub fn may_erase(&self, extent: &Extent, server: ServerId, suspect: &BTreeSet<ServerId>) -> bool {
        let mut holders = self.holder_ids(&extent.replicas);
        // A server stores one copy of a blob, so a recorded copy there has already replaced the copy that is to be
        // erased.
        if holders.contains(&server) || RedundancyBug::ErasesNeededCopy.is_injected() {
            return true;
        }
        holders.retain(|id| !suspect.contains(id));
        let without = self.margin_on(&holders);
        holders.push(server);
        self.allows(self.margin_on(&holders), without)
    }

    pub(crate) fn servers(&self) -> impl Iterator<Item = &Server> {
        self.servers.values()
    }

    /// The ids of [`Self::holders`].
    pub fn holder_ids(&self, replicas: &[Replica]) -> Vec<ServerId> {
        self.holders(replicas).map(|server| server.server_id).collect()
    }

    /// Whether a blob that is written now can reach the target.
    pub fn can_write_at_target(&self) -> bool {
        self.writable.covers(self.target)
    }

    /// Whether the servers that accept files are on enough machines for `min_copies`.
    pub const fn can_write_at_minimum(&self) -> bool {
        self.writable.machines >= self.min_machines
    }

    /// Whether the copies that count are on enough machines for `min_copies`.
    pub fn meets_minimum(&self, extent: &Extent) -> bool {
        self.margin(extent).machines >= self.min_machines
    }

    /// The best margin that an extent can have with the draining servers, and the best that a drain can give it.
    pub fn margins_around_drain(&self) -> (Margin, Margin) {
        let copies = self.target.disks;
        let usable = self.servers.values().filter(|at| at.is_eligible() || at.state == ServerState::Draining);
        (Margin::of_copies(usable).weakest(Margin { disks: copies, machines: copies, zones: copies }), self.writable)
    }

    /// Whether moving a recorded copy to a server that accepts files would put the extent on more machines or zones.
    pub fn could_spread(&self, extent: &Extent) -> bool {
        let recorded: Vec<ServerId> = extent.replicas.iter().map(|replica| replica.server_id).collect();
        let mut accepting = self.servers.values().filter(|server| server.is_eligible());
        !self.is_spread(&recorded) && accepting.any(|server| self.spread_to(&recorded, server.server_id).is_some())
    }

    /// Whether copies on these servers are on as many machines and zones as their number and the target allow.
    pub(crate) fn is_spread(&self, holders: &[ServerId]) -> bool {
        let count = holders.len();
        self.margin_on(holders).covers(self.target.weakest(Margin { disks: count, machines: count, zones: count }))
    }

    /// At most `copies` of `holders`, chosen for the largest margin. Earlier holders stay if possible.
    pub(crate) fn best_of(&self, holders: &[ServerId]) -> Vec<ServerId> {
        let (first, spare) = holders.split_at(holders.len().min(self.target.disks));
        spare.iter().fold(first.to_vec(), |best, id| self.spread_to(&best, *id).unwrap_or(best))
    }

    /// `holders` with one of them replaced by `candidate`, if that raises the margin. Earlier holders stay if possible.
    pub(crate) fn spread_to(&self, holders: &[ServerId], candidate: ServerId) -> Option<Vec<ServerId>> {
        if holders.contains(&candidate) {
            return None;
        }
        let present = self.margin_on(holders);
        let without = |gone: &ServerId| holders.iter().copied().filter(|id| id != gone).chain([candidate]).collect();
        holders.iter().rev().map(without).find(|moved: &Vec<ServerId>| self.margin_on(moved).exceeds(present))
    }
}
