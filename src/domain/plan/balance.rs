//! Plans rebalancing: each server's number of primaries should match its weight, and each extent's backups should be on
//! its primary's successors.

use std::collections::BTreeMap;

use super::cluster_view::ClusterView;
use crate::ServerId;
use crate::placement::{Shares, load};
use crate::rows::{Extent, Server, ServerState};
use ringmaster_types::simulation::tuned;

/// Fewer files than this are not worth moving.
const LEAST_GAP: u64 = 8;
/// Maximum file servers listed in a message.
const MAX_NAMED: usize = 10;

/// The members of the ring that can take files.
fn members(scene: &ClusterView) -> impl Iterator<Item = &Server> {
    scene.ring.iter().filter_map(|id| scene.servers.get(id)).filter(|server| server.is_eligible())
}

/// A message that explains why copies cannot be moved or created, and what to do; `None` if enough file servers accept
/// files.
pub(super) fn hindrance(scene: &ClusterView, refusals: &BTreeMap<ServerId, String>) -> Option<String> {
    let wanted = scene.copies.max(2);
    let able = members(scene).count();
    if able >= wanted {
        return None;
    }
    let mut why = unable(scene.servers.values(), refusals);
    if why.is_empty() {
        why.push("the cluster has no others".to_owned());
    }
    Some(format!(
        "{able} file servers accept files, but {wanted} are needed ({}): free some space, restart them, or add a file \
         server",
        why.join(", ")
    ))
}

/// Describes why servers accept no new files, for at most ten of them. `refusals` lists the servers whose disks reject
/// writes.
pub fn unable<'a>(servers: impl Iterator<Item = &'a Server>, refusals: &BTreeMap<ServerId, String>) -> Vec<String> {
    let told = |server: &Server| {
        let id = server.server_id;
        let refusal = refusals.get(&id).map(|why| format!("file server {id} cannot write ({why})"));
        match server.state {
            ServerState::Down => Some(format!("file server {id} is down")),
            ServerState::Draining => Some(format!("file server {id} is being drained")),
            ServerState::Up if refusal.is_some() => refusal,
            ServerState::Up => server.full.then(|| format!("file server {id} is full")),
        }
    };
    servers.filter_map(told).take(MAX_NAMED).collect()
}

/// Whether the largest surplus and the largest deficit of primaries together exceed `percent` of the mean.
///
/// Sole copies move only when an operator asks for it, because afterwards the loss of any one server loses files.
pub(super) fn is_uneven(scene: &ClusterView, percent: u32) -> bool {
    scene.copies > 1 && Loads::of(scene, members(scene)).are_uneven(percent)
}

/// The load of each ring member, including the moves planned in this window.
pub(super) struct Loads {
    members: BTreeMap<ServerId, Load>,
    shares: Shares,
    /// The ring has several machines, and one of them has several servers.
    has_shared_machines: bool,
}

struct Load {
    primaries: u64,
    /// Primaries and backups.
    copies: u64,
    weight: u64,
    /// The server's fair share of all primaries, rounded up.
    share: u64,
    /// A full server can only be the source of a move.
    is_full: bool,
}

impl Load {
    /// The weighted load with `more` additional primaries.
    fn with(&self, more: u64) -> u128 {
        load(self.primaries + more, self.weight)
    }
}

impl Loads {
    /// The loads for a sweep: the eligible servers, and full servers whose load exceeds the mean of the eligible ones.
    pub(super) fn new(scene: &ClusterView) -> Self {
        let weight = |server: &Server| scene.weight(server);
        let primaries = members(scene).map(|server| server.primaries).fold(0, u64::saturating_add);
        let mean = load(primaries, members(scene).map(weight).fold(0, u64::saturating_add));
        let is_overloaded = |server: &&Server| {
            server.state == ServerState::Up && server.full && load(server.primaries, weight(server)) > mean
        };
        Self::of(scene, members(scene).chain(scene.servers.values().filter(is_overloaded)))
    }

    fn of<'a>(scene: &ClusterView, servers: impl Iterator<Item = &'a Server>) -> Self {
        let weighed: Vec<(&Server, u64)> = servers.map(|server| (server, scene.weight(server))).collect();
        let all: u128 = weighed.iter().map(|(server, _)| u128::from(server.primaries)).sum();
        let weights = weighed.iter().map(|(_, weight)| u128::from(*weight)).sum::<u128>().max(1);
        let load = |(server, weight): (&Server, u64)| {
            let share = u64::try_from((all * u128::from(weight)).div_ceil(weights)).unwrap_or(u64::MAX);
            let (primaries, copies) = (server.primaries, server.primaries.saturating_add(server.backups));
            (server.server_id, Load { primaries, copies, weight, share, is_full: server.full })
        };
        let members: BTreeMap<ServerId, Load> = weighed.into_iter().map(load).collect();
        let shares = Shares::of(members.values().filter(|load| !load.is_full).map(|load| (load.copies, load.weight)));
        let has_shared_machines = (2..scene.ring.len()).contains(&scene.machines(&scene.ring));
        Self { members, shares, has_shared_machines }
    }

    pub(super) fn are_uneven(&self, percent: u32) -> bool {
        let most = |of: fn(&Load) -> u64| self.members.values().map(of).max().unwrap_or(0);
        let too_much = most(|load| load.primaries.saturating_sub(load.share));
        let too_little = most(|load| load.share.saturating_sub(load.primaries));
        let all = self.members.values().fold(0_u64, |sum, load| sum.saturating_add(load.primaries));
        let mean = all / self.members.len().max(1) as u64;
        let allowed = mean.saturating_mul(u64::from(percent)) / 100;
        percent > 0 && too_much.saturating_add(too_little) > allowed.max(tuned("smallest imbalance", LEAST_GAP, 2..=8))
    }

    /// The servers to which an extent should move; `None` if it is already there or cannot move.
    pub(super) fn goal(&mut self, scene: &ClusterView, extent: &Extent) -> Option<Vec<ServerId>> {
        let current: Vec<ServerId> = extent.replicas.iter().map(|replica| replica.server_id).collect();
        let primary = *current.first()?;
        let own = self.members.get(&primary)?;
        let receivers = self.members.iter().filter(|(_, load)| !load.is_full);
        let lightest = receivers.min_by_key(|(id, load)| (load.with(0), **id));
        let target = match lightest {
            // The move must reduce the imbalance, not just swap the two servers' loads.
            Some((id, load)) if own.primaries > own.share && load.with(1) < own.with(0) => *id,
            _ if own.is_full => return None,
            _ => primary,
        };
        let fits = |id: &ServerId| current.contains(id) || scene.takes(*id, extent.size);
        let excess = |id: &ServerId| {
            let more = u64::from(!current.contains(id));
            self.members.get(id).map_or(0, |load| self.shares.excess(load.copies.saturating_add(more), load.weight))
        };
        let is_relieved = |id: ServerId| id == primary && own.is_full;
        let mut order: Vec<ServerId> =
            scene.after(target).filter(|id| *id != target && !is_relieved(*id)).filter(fits).collect();
        order.sort_by_key(excess);
        order.insert(0, target);
        let mut goal = scene.apart(&order, &[]);
        goal.truncate(scene.copies);
        if goal == current || goal.len() < scene.copies {
            return None;
        }
        // With several zones, or several servers per machine, the order changes with each server that joins. A backup then moves
        // only to be in another zone or on another machine, or to leave a small server that has more than its share.
        let (before, after) = (scene.model.margin_on(&current), scene.model.margin_on(&goal));
        let is_interleaved = after.zones > 1 || self.has_shared_machines;
        let is_as_spread = before.covers(after);
        // A full server may be the only one of its zone or machine.
        if !scene.model.allows(before, after) {
            return None;
        }
        let relieves = current.iter().any(|id| !goal.contains(id) && excess(id) > 0);
        if target == primary && is_interleaved && current.len() == goal.len() && is_as_spread && !relieves {
            return None;
        }
        for id in &current {
            self.members.entry(*id).and_modify(|load| load.copies = load.copies.saturating_sub(1));
        }
        for id in &goal {
            self.members.entry(*id).and_modify(|load| load.copies = load.copies.saturating_add(1));
        }
        if target != primary {
            self.members.entry(primary).and_modify(|load| load.primaries -= 1);
            self.members.entry(target).and_modify(|load| load.primaries += 1);
        }
        Some(goal)
    }
}
