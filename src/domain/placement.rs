//! Chooses the file servers for new data.
//!
//! These functions are pure. The node that handles a write runs them on its view of the state and its own writes in
//! flight. The choice only affects balance; `apply` checks the requirements at commit.
//!
//! A file must survive the loss of a zone (a rack, a room, a power line) or of a machine. Its copies are therefore
//! spread by zone, then by machine, then by disk: see [`spread`].

use std::collections::{BTreeMap, BTreeSet};

use super::rows::{ReplicaTally, Server, ServerState};
use super::terms::Policy;
use super::{Fault, ReadStore, ServerId, tables};

/// The longest name of a machine in bytes: that of a DNS name.
const MAX_MACHINE_BYTES: usize = 253;
/// What [`is_machine_name`] accepts, for error messages.
pub const MACHINE_NAME_RULE: &str =
    "a machine name consists of up to 253 letters, digits, dashes, underscores, dots and colons";

/// Whether `name` is a valid `server.machine`. The empty name stands for the host of the server's URL.
pub fn is_machine_name(name: &str) -> bool {
    name.len() <= MAX_MACHINE_BYTES && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte))
}

/// The distinct machines of some file servers.
pub fn machines<'a>(servers: impl IntoIterator<Item = &'a Server>) -> BTreeSet<&'a str> {
    servers.into_iter().map(Server::machine).collect()
}

/// The number of machines that must hold a new extent. A restore needs only one: the backup keeps the data, and the
/// policy that it brings may be that of a larger cluster and cannot be changed until the restore ends.
pub(crate) fn required_machines(store: &dyn ReadStore, policy: &Policy) -> Result<usize, Fault> {
    let required = usize::try_from(policy.required_machines()).unwrap_or(usize::MAX);
    let is_waived = required > 1 && tables::restore(store)?.is_some_and(|restore| !restore.done);
    Ok(if is_waived { 1 } else { required })
}

/// The failure domains of a file server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServerLocation<'a> {
    pub zone: &'a str,
    pub machine: &'a str,
}

impl<'a> ServerLocation<'a> {
    pub fn of(server: &'a Server) -> Self {
        Self { zone: &server.zone, machine: server.machine() }
    }
}

/// The measure by which file servers are balanced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BalanceMetric {
    /// Every server is the primary of the same number of files.
    #[default]
    Files,
    /// Every server gets files in proportion to its usable space, so that all are full at the same time.
    Room,
}

impl BalanceMetric {
    /// The relative size of a server's share. `usable` has the bytes that servers store plus their free space, which is
    /// less than the capacity on a disk with other data. The capacity stands in for a missing entry.
    pub fn weight(self, server: &Server, usable: &BTreeMap<ServerId, u64>) -> u64 {
        match self {
            Self::Files => 1,
            Self::Room => (usable.get(&server.server_id).copied().unwrap_or(server.capacity) >> 20).max(1),
        }
    }
}

/// `count` divided by `weight`, in fixed point. Balanced servers have equal loads.
pub(crate) fn load(count: u64, weight: u64) -> u128 {
    (u128::from(count) << u64::BITS) / u128::from(weight.max(1))
}

/// Keeps backups (the copies other than the primary) off a small server once it holds its share of all copies. By ring
/// order alone it would get as many as its predecessor has primaries, whatever its size.
pub(crate) struct CopyShareLimit {
    largest_weight: u64,
    /// The [`load`] from which a small server is passed over: a tenth above the mean, so that the ring order usually
    /// holds.
    limit: u128,
}

impl CopyShareLimit {
    /// Takes the number of copies and the weight of each eligible server.
    pub(crate) fn of(servers: impl IntoIterator<Item = (u64, u64)>) -> Self {
        let (mut copies, mut weights, mut largest_weight) = (0_u64, 0_u64, 0);
        for (count, weight) in servers {
            // Add one per server, because a candidate's load includes the new copy.
            copies = copies.saturating_add(count).saturating_add(1);
            weights = weights.saturating_add(weight);
            largest_weight = largest_weight.max(weight);
        }
        let mean = load(copies, weights);
        Self { largest_weight, limit: mean.saturating_add(mean / 10) }
    }

    /// The key for a stable sort of the candidates for a backup: 0 if `copies` is within the server's share, and
    /// otherwise its load. A server with at least four fifths of the largest weight always gets 0, so servers of
    /// similar size stay in ring order.
    pub(crate) fn excess(&self, copies: u64, weight: u64) -> u128 {
        if weight >= self.largest_weight - self.largest_weight / 5 {
            return 0;
        }
        Some(load(copies, weight)).filter(|load| *load > self.limit).unwrap_or(0)
    }
}

/// Consecutive small files go to the same primary even if it has slightly more primaries than other servers. This lead
/// may be 1/64 of its primaries, but at most this many files.
const MAX_LEAD: u64 = 16;

/// A file server as placement sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementCandidate {
    pub server_id: ServerId,
    /// Up; not down and not draining.
    pub up: bool,
    pub full: bool,
    pub primaries: u64,
    pub backups: u64,
    pub bytes: u64,
    /// The capacity in bytes that the server reports; 0 if unknown.
    pub capacity: u64,
    /// The server's relative share of the files; at least 1.
    pub weight: u64,
    pub zone: String,
    pub machine: String,
}

impl PlacementCandidate {
    pub fn of(server: &Server, by: BalanceMetric) -> Self {
        let ReplicaTally { primaries, backups, bytes, .. } = server.expected_tally();
        Self {
            weight: by.weight(server, &BTreeMap::new()),
            server_id: server.server_id,
            up: server.state == ServerState::Up,
            full: server.full,
            primaries,
            backups,
            bytes,
            capacity: server.capacity,
            zone: server.zone.clone(),
            machine: server.machine().to_owned(),
        }
    }
}

/// Copies that were placed on a server and are not committed yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InFlightPlacements {
    pub primaries: u64,
    /// Primaries and backups.
    pub copies: u64,
    pub bytes: u64,
}

/// Chooses the servers for a new file, primary first; `None` if no server is eligible. It may return fewer than
/// `copies`. Such a commit is accepted only if no more servers than these are up and not full; otherwise more copies
/// must be made.
///
/// `members` are the servers of the ring, in its order.
///
/// A server is eligible if it is up, not draining, not full, not in `excluded`, and has space for `size_hint` bytes or
/// an unknown capacity. The primary is the eligible server with the fewest primaries for its weight, counting writes in
/// flight (ties: fewest copies, fewest bytes, lowest id). The backups are its next eligible successors in the ring,
/// preferring other zones and machines. A small server that already holds its share of the copies comes last.
///
/// `previous_primary` is the primary of the preceding small file. It is chosen again while its lead is small, so that
/// small files are batched into one call and one sync.
pub fn choose(
    members: &[PlacementCandidate],
    copies: u32,
    in_flight: &BTreeMap<ServerId, InFlightPlacements>,
    excluded: &BTreeSet<ServerId>,
    size_hint: u64,
    previous_primary: Option<ServerId>,
) -> Option<Vec<ServerId>> {
    let pending = |server: &PlacementCandidate| in_flight.get(&server.server_id).copied().unwrap_or_default();
    let is_eligible = |server: &&PlacementCandidate| {
        server.up
            && !server.full
            && !excluded.contains(&server.server_id)
            && (server.capacity == 0
                || server.bytes.saturating_add(pending(server).bytes).saturating_add(size_hint) <= server.capacity)
    };
    let (start, _) =
        members.iter().enumerate().filter(|(_, server)| is_eligible(server)).min_by_key(|(_, server)| {
            let pending = pending(server);
            let load = |count: u64| load(count, server.weight);
            let primaries = server.primaries.saturating_add(pending.primaries);
            let lead = if previous_primary == Some(server.server_id) { (primaries / 64).min(MAX_LEAD) } else { 0 };
            (
                load(primaries - lead),
                load(server.primaries.saturating_add(server.backups).saturating_add(pending.copies)),
                load(server.bytes.saturating_add(pending.bytes)),
                server.server_id,
            )
        })?;
    let wanted = usize::try_from(copies.max(1)).unwrap_or(usize::MAX);
    let mut ring: Vec<&PlacementCandidate> =
        members[start..].iter().chain(&members[..start]).filter(is_eligible).collect();
    let held = |server: &PlacementCandidate| {
        server.primaries.saturating_add(server.backups).saturating_add(pending(server).copies)
    };
    if ring.iter().any(|server| server.weight != members[start].weight) {
        let shares = CopyShareLimit::of(ring.iter().map(|server| (held(server), server.weight)));
        ring[1..].sort_by_cached_key(|server| shares.excess(held(server).saturating_add(1), server.weight));
    }
    let located = ring
        .into_iter()
        .map(|server| (server.server_id, ServerLocation { zone: &server.zone, machine: &server.machine }));
    Some(spread(located, [], wanted))
}

/// The first `limit` of `servers` in the order in which they should get copies, given existing copies at `taken`.
/// Servers keep their own order within each of these groups:
///
/// 1. in a new zone and on a new machine;
/// 2. on a new machine;
/// 3. in a new zone (only if one machine was configured with several zones);
/// 4. the rest.
///
/// So the result starts with exactly one server of each machine that is not taken.
pub fn spread<'a>(
    servers: impl IntoIterator<Item = (ServerId, ServerLocation<'a>)>,
    taken: impl IntoIterator<Item = ServerLocation<'a>>,
    limit: usize,
) -> Vec<ServerId> {
    let (mut zones, mut machines): (BTreeSet<&str>, BTreeSet<&str>) =
        taken.into_iter().map(|at| (at.zone, at.machine)).unzip();
    let mut left: Vec<_> = servers.into_iter().collect();
    let mut order = Vec::new();
    for (new_zone, new_machine) in [(true, true), (false, true), (true, false), (false, false)] {
        left.retain(|(id, at)| {
            let waits = order.len() >= limit
                || (new_zone && zones.contains(at.zone))
                || (new_machine && machines.contains(at.machine));
            if !waits {
                zones.insert(at.zone);
                machines.insert(at.machine);
                order.push(*id);
            }
            waits
        });
    }
    order
}

/// [`spread`] by zone alone.
pub fn spread_by_zone<'a>(
    servers: impl IntoIterator<Item = (ServerId, &'a str)>,
    taken: impl IntoIterator<Item = &'a str>,
) -> Vec<ServerId> {
    let located = |zone| ServerLocation { zone, machine: "" };
    spread(servers.into_iter().map(|(id, zone)| (id, located(zone))), taken.into_iter().map(located), usize::MAX)
}

/// The ring in the order in which copies follow it: the servers of each zone, and of each machine, lie as evenly as
/// possible between the others, so that every server backs up as few others as possible. With one zone and one server
/// per machine, or only one machine, the order is unchanged.
pub(crate) fn interleaved_ring(ring: Vec<ServerId>, servers: &[Server]) -> Vec<ServerId> {
    let locations: BTreeMap<ServerId, ServerLocation<'_>> =
        servers.iter().map(|server| (server.server_id, ServerLocation::of(server))).collect();
    let location = |id: ServerId| locations.get(&id).copied().unwrap_or_default();
    // Machines are ranked by their first server, so that their names do not affect the order.
    let mut first: BTreeMap<&str, ServerId> = BTreeMap::new();
    for id in &ring {
        first.entry(location(*id).machine).or_insert(*id);
    }
    let ring = interleave(ring, |id| first.get(location(id).machine).copied());
    interleave(ring, |id| location(id).zone)
}

/// Spaces the members of each group evenly around the ring, and keeps their order within the group.
fn interleave<G: Copy + Ord>(ring: Vec<ServerId>, group: impl Fn(ServerId) -> G) -> Vec<ServerId> {
    let mut sizes: BTreeMap<G, u64> = BTreeMap::new();
    for id in &ring {
        *sizes.entry(group(*id)).or_default() += 1;
    }
    if sizes.len() <= 1 {
        return ring;
    }
    let mut seen: BTreeMap<G, u64> = BTreeMap::new();
    let mut placed: Vec<(u64, G, ServerId)> = Vec::new();
    for id in ring {
        let group = group(id);
        let (number, size) = (seen.entry(group).or_default(), sizes.get(&group).copied().unwrap_or(1));
        // The middle of its share of the ring, in units of 2^-32.
        placed.push((((2 * *number + 1) << 32) / (2 * size), group, id));
        *number += 1;
    }
    // Groups of equal size get the same positions, and then follow each other in a fixed order.
    placed.sort_unstable();
    placed.into_iter().map(|(_, _, id)| id).collect()
}
