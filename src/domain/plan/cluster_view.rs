//! The servers, as one call of the planner sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::placement::{BalanceMetric, ServerLocation, interleaved_ring, required_machines, spread};
use crate::redundancy::RedundancyModel;
use crate::rows::{Extent, Server, ServerState};
use crate::tables::{self, MAX_COPIES};
use crate::{ClusterTime, Fault, ReadStore, Replica, ServerId};

/// How long to wait for a server that is down before replacing its copies. An announced restart has its own deadline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GracePeriods {
    /// The grace period for extents with only one other valid copy.
    pub lone_ms: u64,
    /// The grace period for extents with at least two other valid copies.
    pub out_ms: u64,
}

/// How the copies on a server that is down are treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AbsencePhase {
    /// No copy is replaced yet.
    Short,
    /// Copies are replaced unless their extent has two other valid copies.
    Long,
    /// All copies are replaced.
    Out,
}

impl GracePeriods {
    /// The phase of a server that is down.
    pub fn absence(&self, server: &Server, now: ClusterTime) -> AbsencePhase {
        let is_long = self.out_ms > 0 && server.awaited_until.is_none() && !server.leaving;
        if now < self.short_until(server) {
            AbsencePhase::Short
        } else if is_long && now < server.changed_at.plus_ms(self.out_ms) {
            AbsencePhase::Long
        } else {
            AbsencePhase::Out
        }
    }

    /// Whether a server that is up again after an unclean shutdown still has time to confirm its copies. After that
    /// they are verified one by one.
    pub fn lets_vouch(&self, server: &Server, now: ClusterTime) -> bool {
        server.state == ServerState::Up && server.doubt.is_some_and(|doubt| now < doubt.since.plus_ms(self.out_ms))
    }

    /// The time until which no copy on a server that is down is replaced.
    pub fn short_until(&self, server: &Server) -> ClusterTime {
        let grace_ms = self.lone_ms.min(self.out_ms);
        match server.awaited_until {
            Some(until) => until,
            // The server was leaving, or there is no grace period, so repair must not wait. Return zero rather than
            // `changed_at`, which could still be in the future for a caller whose clock is slightly behind.
            None if server.leaving || grace_ms == 0 => ClusterTime(0),
            None => server.changed_at.plus_ms(grace_ms),
        }
    }
}

/// The servers, the ring, and what the policy asks for.
#[derive(Clone, Debug)]
pub struct ClusterView {
    pub servers: BTreeMap<ServerId, Server>,
    /// The ring in placement order.
    pub ring: Vec<ServerId>,
    /// How many copies a file should have.
    pub copies: usize,
    /// The number of machines that must hold a new extent: the effective `min_copies`.
    pub required_machines: usize,
    /// Servers that do not respond.
    pub suspect: BTreeSet<ServerId>,
    balance_by: BalanceMetric,
    /// See [`BalanceMetric::weight`].
    usable: BTreeMap<ServerId, u64>,
    /// Servers that are within a grace period.
    awaited: BTreeMap<ServerId, AbsencePhase>,
    pub(super) model: Arc<RedundancyModel>,
}

/// The state of a replica for repair planning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicaState {
    /// Valid, on a server that is up.
    Healthy,
    /// Valid, on a server that is draining.
    Leaving,
    /// On a running server, but from an older epoch or reported as damaged. It may still be intact.
    Unverified,
    /// On a server that is expected to return or to confirm it, so it is not replaced.
    Awaited,
    /// Its server is down.
    Gone,
}

impl ClusterView {
    /// Reads the view without any grace periods. `suspect` selects the servers that do not respond.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn read(store: &dyn ReadStore, suspect: impl FnOnce(&[Server]) -> BTreeSet<ServerId>) -> Result<Self, Fault> {
        let servers = tables::servers(store)?;
        let suspect = suspect(&servers);
        let ring = interleaved_ring(tables::ring(store)?, &servers);
        let policy = tables::policy(store)?;
        let copies = usize::try_from(policy.copies).unwrap_or(usize::from(MAX_COPIES));
        let required_machines = required_machines(store, &policy)?;
        let model = Arc::new(RedundancyModel::new(servers.clone(), copies, required_machines));
        let servers = servers.into_iter().map(|server| (server.server_id, server)).collect();
        Ok(Self {
            model,
            servers,
            ring,
            copies,
            required_machines,
            suspect,
            balance_by: BalanceMetric::default(),
            usable: BTreeMap::new(),
            awaited: BTreeMap::new(),
        })
    }

    /// Applies grace periods to servers that are down or have not yet confirmed their copies.
    #[must_use]
    pub fn waiting(mut self, grace: GracePeriods, now: ClusterTime) -> Self {
        let down = self.servers.values().filter(|server| server.state == ServerState::Down);
        let absences = down.map(|server| (server.server_id, grace.absence(server, now)));
        self.awaited = absences.filter(|(_, absence)| *absence != AbsencePhase::Out).collect();
        let verifying = self.servers.values().filter(|server| grace.lets_vouch(server, now));
        self.awaited.extend(verifying.map(|server| (server.server_id, AbsencePhase::Short)));
        self
    }

    /// Sets the measure by which servers are balanced.
    #[must_use]
    pub(super) fn balanced_by(self, balance_by: BalanceMetric, usable: BTreeMap<ServerId, u64>) -> Self {
        Self { balance_by, usable, ..self }
    }

    /// The relative size of a server's share of the files.
    pub(super) fn weight(&self, server: &Server) -> u64 {
        self.balance_by.weight(server, &self.usable)
    }

    /// Whether a grace period covers all copies on a server, so that they need not be scanned.
    pub(super) fn waits_for(&self, id: ServerId) -> bool {
        self.awaited.get(&id) == Some(&AbsencePhase::Short)
    }

    /// The number of an extent's copies that count towards redundancy.
    pub(super) fn valid_copies(&self, extent: &Extent) -> usize {
        self.model.holders(&extent.replicas).count()
    }

    #[doc(hidden)]
    pub fn redundancy(&self) -> &RedundancyModel {
        &self.model
    }

    /// The state of one replica of an extent that has `valid_copies` valid copies.
    pub(super) fn state_of(&self, replica: &Replica, valid_copies: usize) -> ReplicaState {
        match self.servers.get(&replica.server_id) {
            None => ReplicaState::Gone,
            Some(server) => match (server.state, server.counts(replica)) {
                (ServerState::Down, _) => {
                    let wanted = !replica.damaged && (!server.is_stale(replica.epoch) || server.is_in_doubt(replica));
                    match self.awaited.get(&replica.server_id) {
                        Some(AbsencePhase::Short) if wanted => ReplicaState::Awaited,
                        Some(AbsencePhase::Long) if wanted && valid_copies >= 2 => ReplicaState::Awaited,
                        _ => ReplicaState::Gone,
                    }
                }
                (ServerState::Up, true) => ReplicaState::Healthy,
                (ServerState::Draining, true) => ReplicaState::Leaving,
                (ServerState::Up, false) if self.waits_for(server.server_id) && server.is_in_doubt(replica) => {
                    ReplicaState::Awaited
                }
                _ => ReplicaState::Unverified,
            },
        }
    }

    pub(super) fn healthy_copies(&self, extent: &Extent) -> usize {
        let valid_copies = self.valid_copies(extent);
        extent.replicas.iter().filter(|replica| self.state_of(replica, valid_copies) == ReplicaState::Healthy).count()
    }

    pub(super) fn is_up(&self, id: ServerId) -> bool {
        self.servers.get(&id).is_some_and(|server| server.state == ServerState::Up)
    }

    /// Whether an extent has fewer valid or awaited copies than the policy and the eligible servers allow.
    pub fn is_short(&self, extent: &Extent) -> bool {
        let valid_copies = self.valid_copies(extent);
        let is_awaited = |replica: &&Replica| self.state_of(replica, valid_copies) == ReplicaState::Awaited;
        let eligible = self.servers.values().filter(|server| server.is_eligible()).count();
        valid_copies + extent.replicas.iter().filter(is_awaited).count() < self.copies.min(eligible)
    }

    /// Whether a bad copy on this server can be replaced in place.
    pub fn can_replace(&self, id: ServerId) -> bool {
        self.is_up(id) && self.is_responsive(id)
    }

    pub(super) fn is_responsive(&self, id: ServerId) -> bool {
        !self.suspect.contains(&id)
    }

    /// Whether the server accepts a new copy of `size` bytes.
    pub(super) fn accepts(&self, id: ServerId, size: u64) -> bool {
        self.servers.get(&id).is_some_and(|server| {
            let has_space = server.capacity == 0 || server.bytes.saturating_add(size) <= server.capacity;
            server.is_eligible() && has_space
        })
    }

    /// Whether some eligible ring member holds no copy of the extent. Free space is ignored, because it can change at
    /// any time.
    pub(super) fn has_eligible_target(&self, extent: &Extent) -> bool {
        let holds = |id: ServerId| extent.replicas.iter().any(|replica| replica.server_id == id);
        let accepts = |id: &ServerId| self.servers.get(id).is_some_and(Server::is_eligible);
        self.ring.iter().any(|id| !holds(*id) && accepts(id))
    }

    fn location(&self, id: ServerId) -> ServerLocation<'_> {
        self.servers.get(&id).map(ServerLocation::of).unwrap_or_default()
    }

    /// The number of distinct machines of these servers.
    pub fn machines(&self, servers: &[ServerId]) -> usize {
        self.model.margin_on(servers).machines
    }

    /// Orders `servers` so that those in zones and on machines without a holder come first. See [`spread`].
    pub(super) fn spread_order(&self, servers: &[ServerId], holders: &[ServerId]) -> Vec<ServerId> {
        let located = servers.iter().map(|id| (*id, self.location(*id)));
        spread(located, holders.iter().map(|id| self.location(*id)), usize::MAX)
    }

    /// The servers for an extent that has enough copies but could have them on more machines or zones. `free` are the
    /// servers that can take a copy. As many copies as possible stay where they are.
    pub(super) fn spread_goal(
        &self,
        healthy: &[ServerId],
        free: impl FnOnce() -> Vec<ServerId>,
    ) -> Option<Vec<ServerId>> {
        let best = self.model.best_of(healthy);
        if best.len() < self.copies || self.model.is_spread(&best) {
            return None;
        }
        let step = |goal: Vec<ServerId>, candidate| self.model.spread_to(&goal, candidate).unwrap_or(goal);
        Some(self.spread_order(&free(), &best).into_iter().fold(best.clone(), step)).filter(|goal| *goal != best)
    }

    /// The ring's members in order, starting after `id`. If `id` is a member, it comes last.
    pub(super) fn successors(&self, id: ServerId) -> impl Iterator<Item = ServerId> + '_ {
        let at = |wanted: ServerId| self.ring.iter().position(|member| *member == wanted);
        let next = || self.ring.iter().filter(|member| **member > id).min().and_then(|next| at(*next));
        let start = at(id).map(|at| at + 1).or_else(next).unwrap_or(0);
        self.ring.iter().cycle().skip(start).take(self.ring.len()).copied()
    }
}
