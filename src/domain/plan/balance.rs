//! Plans rebalancing: each server's number of primaries should match its weight, and each extent's backups should be on
//! its primary's successors.

use std::collections::BTreeMap;

use super::cluster_view::ClusterView;
use crate::ServerId;
use crate::placement::{CopyShareLimit, load};
use crate::rows::{Extent, Server, ServerState};
use ringmaster_types::simulation::tuned;

/// Fewer files than this are not worth moving.
const MIN_IMBALANCE: u64 = 8;
/// Maximum file servers listed in a message.
const MAX_LISTED_SERVERS: usize = 10;

/// The members of the ring that can take files.
fn members(view: &ClusterView) -> impl Iterator<Item = &Server> {
    view.ring.iter().filter_map(|id| view.servers.get(id)).filter(|server| server.is_eligible())
}

/// A message that explains why copies cannot be moved or created, and what to do; `None` if enough file servers accept
/// files.
pub(super) fn blocked_reason(view: &ClusterView, refusals: &BTreeMap<ServerId, String>) -> Option<String> {
    let wanted = view.copies.max(2);
    let eligible = members(view).count();
    if eligible >= wanted {
        return None;
    }
    let mut why = ineligibility_reasons(view.servers.values(), refusals);
    if why.is_empty() {
        why.push("the cluster has no others".to_owned());
    }
    Some(format!(
        "{eligible} file servers accept files, but {wanted} are needed ({}): free some space, restart them, or add a file \
         server",
        why.join(", ")
    ))
}

/// Describes why servers accept no new files, for at most ten of them. `refusals` lists the servers whose disks reject
/// writes.
pub fn ineligibility_reasons<'a>(
    servers: impl Iterator<Item = &'a Server>,
    refusals: &BTreeMap<ServerId, String>,
) -> Vec<String> {
    let describe = |server: &Server| {
        let id = server.server_id;
        let refusal = refusals.get(&id).map(|why| format!("file server {id} cannot write ({why})"));
        match server.state {
            ServerState::Down => Some(format!("file server {id} is down")),
            ServerState::Draining => Some(format!("file server {id} is being drained")),
            ServerState::Up if refusal.is_some() => refusal,
            ServerState::Up => server.full.then(|| format!("file server {id} is full")),
        }
    };
    servers.filter_map(describe).take(MAX_LISTED_SERVERS).collect()
}

/// Whether the largest surplus and the largest deficit of primaries together exceed `percent` of the mean.
///
/// Always false if files have only one copy. They are then rebalanced only at an operator's request, because once they
/// are spread over all servers, the loss of any server loses files.
pub(super) fn is_uneven(view: &ClusterView, percent: u32) -> bool {
    view.copies > 1 && ServerLoads::of(view, members(view)).are_uneven(percent)
}

/// The load of each ring member, including the moves planned in this window.
pub(super) struct ServerLoads {
    members: BTreeMap<ServerId, ServerLoad>,
    shares: CopyShareLimit,
    /// The ring has several machines, and one of them has several servers.
    has_shared_machines: bool,
}

struct ServerLoad {
    primaries: u64,
    /// Primaries and backups.
    copies: u64,
    weight: u64,
    /// The server's fair share of all primaries, rounded up.
    share: u64,
    /// A full server can only be the source of a move.
    is_full: bool,
}

impl ServerLoad {
    /// The weighted load with `more` additional primaries.
    fn with_added(&self, more: u64) -> u128 {
        load(self.primaries + more, self.weight)
    }
}

impl ServerLoads {
    /// The loads for a sweep: the eligible servers, and full servers whose load exceeds the mean of the eligible ones.
    pub(super) fn new(view: &ClusterView) -> Self {
        let weight = |server: &Server| view.weight(server);
        let primaries = members(view).map(|server| server.primaries).fold(0, u64::saturating_add);
        let mean = load(primaries, members(view).map(weight).fold(0, u64::saturating_add));
        let is_overloaded = |server: &&Server| {
            server.state == ServerState::Up && server.full && load(server.primaries, weight(server)) > mean
        };
        Self::of(view, members(view).chain(view.servers.values().filter(is_overloaded)))
    }

    fn of<'a>(view: &ClusterView, servers: impl Iterator<Item = &'a Server>) -> Self {
        let weighed: Vec<(&Server, u64)> = servers.map(|server| (server, view.weight(server))).collect();
        let all: u128 = weighed.iter().map(|(server, _)| u128::from(server.primaries)).sum();
        let weights = weighed.iter().map(|(_, weight)| u128::from(*weight)).sum::<u128>().max(1);
        let load = |(server, weight): (&Server, u64)| {
            let share = u64::try_from((all * u128::from(weight)).div_ceil(weights)).unwrap_or(u64::MAX);
            let (primaries, copies) = (server.primaries, server.primaries.saturating_add(server.backups));
            (server.server_id, ServerLoad { primaries, copies, weight, share, is_full: server.full })
        };
        let members: BTreeMap<ServerId, ServerLoad> = weighed.into_iter().map(load).collect();
        let shares =
            CopyShareLimit::of(members.values().filter(|load| !load.is_full).map(|load| (load.copies, load.weight)));
        let has_shared_machines = (2..view.ring.len()).contains(&view.machines(&view.ring));
        Self { members, shares, has_shared_machines }
    }

    pub(super) fn are_uneven(&self, percent: u32) -> bool {
        let max_of = |of: fn(&ServerLoad) -> u64| self.members.values().map(of).max().unwrap_or(0);
        let surplus = max_of(|load| load.primaries.saturating_sub(load.share));
        let deficit = max_of(|load| load.share.saturating_sub(load.primaries));
        let all = self.members.values().fold(0_u64, |sum, load| sum.saturating_add(load.primaries));
        let mean = all / self.members.len().max(1) as u64;
        let allowed = mean.saturating_mul(u64::from(percent)) / 100;
        percent > 0 && surplus.saturating_add(deficit) > allowed.max(tuned("smallest imbalance", MIN_IMBALANCE, 2..=8))
    }

    /// The servers to which an extent should move; `None` if it is already there or cannot move.
    pub(super) fn goal(&mut self, view: &ClusterView, extent: &Extent) -> Option<Vec<ServerId>> {
        let current: Vec<ServerId> = extent.replicas.iter().map(|replica| replica.server_id).collect();
        let primary = *current.first()?;
        let own = self.members.get(&primary)?;
        let receivers = self.members.iter().filter(|(_, load)| !load.is_full);
        let lightest = receivers.min_by_key(|(id, load)| (load.with_added(0), **id));
        let target = match lightest {
            // The move must reduce the imbalance, not just swap the two servers' loads.
            Some((id, load)) if own.primaries > own.share && load.with_added(1) < own.with_added(0) => *id,
            _ if own.is_full => return None,
            _ => primary,
        };
        let fits = |id: &ServerId| current.contains(id) || view.accepts(*id, extent.size);
        let excess = |id: &ServerId| {
            let more = u64::from(!current.contains(id));
            self.members.get(id).map_or(0, |load| self.shares.excess(load.copies.saturating_add(more), load.weight))
        };
        let is_relieved = |id: ServerId| id == primary && own.is_full;
        let mut order: Vec<ServerId> =
            view.successors(target).filter(|id| *id != target && !is_relieved(*id)).filter(fits).collect();
        order.sort_by_key(excess);
        order.insert(0, target);
        let mut goal = view.spread_order(&order, &[]);
        goal.truncate(view.copies);
        if goal == current || goal.len() < view.copies {
            return None;
        }
        // With several zones, or several servers per machine, the order changes with each server that joins. A backup
        // then moves only to be in another zone or on another machine, or to leave a small server that has more than
        // its share.
        let (before, after) = (view.model.margin_on(&current), view.model.margin_on(&goal));
        let is_interleaved = after.zones > 1 || self.has_shared_machines;
        let is_as_spread = before.covers(after);
        // Skip a move that would reduce redundancy, such as one away from a full server that is the only one in its
        // zone or on its machine.
        if !view.model.allows(before, after) {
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
