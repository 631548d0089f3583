//! Where files should be, so that the servers' counts of primaries level out, beside the weights of the servers, and each
//! file's backups are its primary's successors.

use std::collections::BTreeMap;

use super::cluster_view::ClusterView;
use crate::ServerId;
use crate::placement::load;
use crate::rows::{Extent, Server, ServerState};

/// Fewer files than this are not worth moving.
const LEAST_GAP: u64 = 8;
/// File servers that a reason names.
const MAX_NAMED: usize = 10;

/// The members of the ring that can take files.
fn members(scene: &ClusterView) -> impl Iterator<Item = &Server> {
    scene.ring.iter().filter_map(|id| scene.servers.get(id)).filter(|server| server.is_eligible())
}

/// Why copies cannot be moved or made as they should be, in words with what to do; nothing where enough file servers take
/// files.
pub(super) fn hindrance(scene: &ClusterView, refusals: &BTreeMap<ServerId, String>) -> Option<String> {
    let wanted = scene.copies.max(2);
    let able = members(scene).count();
    if able >= wanted {
        return None;
    }
    let mut why = unable(scene.servers.values(), refusals);
    if why.is_empty() {
        why.push("there are no more".to_owned());
    }
    Some(format!(
        "{able} file servers take files and {wanted} are needed ({}): make room, bring them back, or add a file server",
        why.join(", ")
    ))
}

/// Which servers take no new files, and why, in words; the first ten. `refusals` are those whose disks take no writes.
pub fn unable<'a>(servers: impl Iterator<Item = &'a Server>, refusals: &BTreeMap<ServerId, String>) -> Vec<String> {
    let told = |server: &Server| {
        let id = server.server_id;
        let refusal = refusals.get(&id).map(|why| format!("file server {id} cannot write ({why})"));
        match server.state {
            ServerState::Down => Some(format!("file server {id} is down")),
            ServerState::Draining => Some(format!("file server {id} is being emptied")),
            ServerState::Up if refusal.is_some() => refusal,
            ServerState::Up => server.full.then(|| format!("file server {id} is full")),
        }
    };
    servers.filter_map(told).take(MAX_NAMED).collect()
}

/// Whether what the fullest server has too much and what the emptiest lacks are more than `percent` of the mean together.
pub(super) fn is_uneven(scene: &ClusterView, percent: u32) -> bool {
    scene.copies > 1 && Loads::new(scene).are_uneven(percent)
}

/// How many primaries each member has, as far as this window has planned it.
pub(super) struct Loads {
    members: BTreeMap<ServerId, Load>,
    /// The ring has several machines, and one of them has several servers.
    has_shared_machines: bool,
}

struct Load {
    primaries: u64,
    weight: u64,
    /// What its part of all is, rounded up.
    share: u64,
}

impl Load {
    /// Beside those of others, with so many more.
    fn with(&self, more: u64) -> u128 {
        load(self.primaries + more, self.weight)
    }
}

impl Loads {
    pub(super) fn new(scene: &ClusterView) -> Self {
        let weigh = |server: &Server| (server.server_id, server.primaries, scene.level_by.weight(server));
        let weighed: Vec<_> = members(scene).map(weigh).collect();
        let sum =
            |part: fn(&(ServerId, u64, u64)) -> u64| weighed.iter().map(|one| u128::from(part(one))).sum::<u128>();
        let (all, weights) = (sum(|one| one.1), sum(|one| one.2).max(1));
        let share = |weight: u64| u64::try_from((all * u128::from(weight)).div_ceil(weights)).unwrap_or(u64::MAX);
        let load = |(id, primaries, weight)| (id, Load { primaries, weight, share: share(weight) });
        let has_shared_machines = (2..scene.ring.len()).contains(&scene.machines(&scene.ring));
        Self { members: weighed.into_iter().map(load).collect(), has_shared_machines }
    }

    pub(super) fn are_uneven(&self, percent: u32) -> bool {
        let most = |of: fn(&Load) -> u64| self.members.values().map(of).max().unwrap_or(0);
        let too_much = most(|load| load.primaries.saturating_sub(load.share));
        let too_little = most(|load| load.share.saturating_sub(load.primaries));
        let all = self.members.values().fold(0_u64, |sum, load| sum.saturating_add(load.primaries));
        let mean = all / self.members.len().max(1) as u64;
        let allowed = mean.saturating_mul(u64::from(percent)) / 100;
        percent > 0 && too_much.saturating_add(too_little) > allowed.max(LEAST_GAP)
    }

    /// Where a file is to go; nothing where it is there already, or where it cannot go.
    pub(super) fn goal(&mut self, scene: &ClusterView, extent: &Extent) -> Option<Vec<ServerId>> {
        let current: Vec<ServerId> = extent.replicas.iter().map(|replica| replica.server_id).collect();
        // Spreading sole copies would make the loss of any one server lose files.
        let primary = *current.first().filter(|_| scene.copies > 1)?;
        let own = self.members.get(&primary)?;
        let lightest = self.members.iter().min_by_key(|(id, load)| (load.with(0), **id));
        let target = match lightest {
            // Otherwise the two would only change places.
            Some((id, load)) if own.primaries > own.share && load.with(1) < own.with(0) => *id,
            _ => primary,
        };
        let fits = |id: &ServerId| current.contains(id) || scene.takes(*id, extent.size);
        let backups = scene.after(target).filter(|id| *id != target).filter(fits);
        let mut goal = scene.apart(&std::iter::once(target).chain(backups).collect::<Vec<_>>(), &[]);
        goal.truncate(scene.copies);
        if goal == current || goal.len() < scene.copies {
            return None;
        }
        // With several zones, or several servers per machine, the order changes with each server that joins. A backup then moves
        // only to be in another zone or on another machine.
        let (zones, machines) = (scene.zones(&goal), scene.machines(&goal));
        let is_interleaved = zones > 1 || self.has_shared_machines;
        let is_as_spread = scene.zones(&current) >= zones && scene.machines(&current) >= machines;
        if target == primary && is_interleaved && current.len() == goal.len() && is_as_spread {
            return None;
        }
        if target != primary {
            self.members.entry(primary).and_modify(|load| load.primaries -= 1);
            self.members.entry(target).and_modify(|load| load.primaries += 1);
        }
        Some(goal)
    }
}
