//! The servers, as one call of the planner sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::placement::{LevelBy, Location, alternating, required_machines, spread};
use crate::redundancy::RedundancyModel;
use crate::rows::{Extent, Server, ServerState};
use crate::tables::{self, MAX_COPIES};
use crate::{ClusterTime, Fault, ReadStore, Replica, ServerId};

/// For how long the copies on a server that is down are waited for before others are made. An announced restart has a time
/// of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GracePeriods {
    /// Where one other copy counts.
    pub lone_ms: u64,
    /// Where more do.
    pub out_ms: u64,
}

/// What is made of the copies on a server that is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Absence {
    /// All are waited for.
    Short,
    /// Those are waited for beside which two others count.
    Long,
    /// None is: they are made elsewhere.
    Out,
}

impl GracePeriods {
    /// For a server that is down.
    pub fn absence(&self, server: &Server, now: ClusterTime) -> Absence {
        let is_long = self.out_ms > 0 && server.awaited_until.is_none() && !server.leaving;
        if now < self.short_until(server) {
            Absence::Short
        } else if is_long && now < server.changed_at.plus_ms(self.out_ms) {
            Absence::Long
        } else {
            Absence::Out
        }
    }

    /// Whether one that is up has still time to vouch for what it held when its machine went down. After that its copies are
    /// verified one by one.
    pub fn lets_vouch(&self, server: &Server, now: ClusterTime) -> bool {
        server.state == ServerState::Up && server.doubt.is_some_and(|doubt| now < doubt.since.plus_ms(self.out_ms))
    }

    /// Until when all copies on a server that is down are waited for.
    pub fn short_until(&self, server: &Server) -> ClusterTime {
        let patience_ms = self.lone_ms.min(self.out_ms);
        match server.awaited_until {
            Some(until) => until,
            // It was to go anyway, or nobody waits; and a clock may be a little behind the log.
            None if server.leaving || patience_ms == 0 => ClusterTime(0),
            None => server.changed_at.plus_ms(patience_ms),
        }
    }
}

/// The servers, the ring, and what the policy asks for.
#[derive(Clone, Debug)]
pub struct ClusterView {
    pub servers: BTreeMap<ServerId, Server>,
    /// As copies go round it.
    pub ring: Vec<ServerId>,
    /// How many copies a file should have.
    pub copies: usize,
    /// The number of machines that must hold a new extent: the effective `min_copies`.
    pub required_machines: usize,
    /// Servers that do not answer.
    pub suspect: BTreeSet<ServerId>,
    /// What they are to have equal parts of.
    level_by: LevelBy,
    /// See [`LevelBy::weight`].
    usable: BTreeMap<ServerId, u64>,
    /// Servers of which something is waited for.
    awaited: BTreeMap<ServerId, Absence>,
    pub(super) model: Arc<RedundancyModel>,
}

/// What a replica is worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicaState {
    /// It counts, on a server that stays.
    Fit,
    /// It counts, on a server that is being emptied.
    Leaving,
    /// Its server is there, but the replica is of an older epoch, or was reported: it may be good.
    Doubtful,
    /// Its server is down, and expected back with it, or is about to vouch for it: no other one is made.
    Awaited,
    /// Its server is down.
    Gone,
}

impl ClusterView {
    /// As it is where nobody waits for a server that is down. `suspect` is asked which of them do not answer.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn read(store: &dyn ReadStore, suspect: impl FnOnce(&[Server]) -> BTreeSet<ServerId>) -> Result<Self, Fault> {
        let servers = tables::servers(store)?;
        let suspect = suspect(&servers);
        let ring = alternating(tables::ring(store)?, &servers);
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
            level_by: LevelBy::default(),
            usable: BTreeMap::new(),
            awaited: BTreeMap::new(),
        })
    }

    /// The same where servers are waited for that are down, or that do not vouch yet for what they hold.
    #[must_use]
    pub fn waiting(mut self, patience: GracePeriods, now: ClusterTime) -> Self {
        let down = self.servers.values().filter(|server| server.state == ServerState::Down);
        let absences = down.map(|server| (server.server_id, patience.absence(server, now)));
        self.awaited = absences.filter(|(_, absence)| *absence != Absence::Out).collect();
        let doubting = self.servers.values().filter(|server| patience.lets_vouch(server, now));
        self.awaited.extend(doubting.map(|server| (server.server_id, Absence::Short)));
        self
    }

    /// The same where servers are to have equal parts of something else.
    #[must_use]
    pub(super) fn levelled(self, level_by: LevelBy, usable: BTreeMap<ServerId, u64>) -> Self {
        Self { level_by, usable, ..self }
    }

    /// The relative size of a server's share of the files.
    pub(super) fn weight(&self, server: &Server) -> u64 {
        self.level_by.weight(server, &self.usable)
    }

    /// Whether all copies on a server are waited for, so that none of them needs a look.
    pub(super) fn waits_for(&self, id: ServerId) -> bool {
        self.awaited.get(&id) == Some(&Absence::Short)
    }

    /// How many of an extent's copies count.
    pub(super) fn counted(&self, extent: &Extent) -> usize {
        self.model.holders(&extent.replicas).count()
    }

    #[doc(hidden)]
    pub fn redundancy(&self) -> &RedundancyModel {
        &self.model
    }

    /// `counted` copies of the extent count.
    pub(super) fn state_of(&self, replica: &Replica, counted: usize) -> ReplicaState {
        match self.servers.get(&replica.server_id) {
            None => ReplicaState::Gone,
            Some(server) => match (server.state, server.counts(replica)) {
                (ServerState::Down, _) => {
                    let wanted = !replica.damaged && (!server.is_stale(replica.epoch) || server.is_in_doubt(replica));
                    match self.awaited.get(&replica.server_id) {
                        Some(Absence::Short) if wanted => ReplicaState::Awaited,
                        Some(Absence::Long) if wanted && counted >= 2 => ReplicaState::Awaited,
                        _ => ReplicaState::Gone,
                    }
                }
                (ServerState::Up, true) => ReplicaState::Fit,
                (ServerState::Draining, true) => ReplicaState::Leaving,
                (ServerState::Up, false) if self.waits_for(server.server_id) && server.is_in_doubt(replica) => {
                    ReplicaState::Awaited
                }
                _ => ReplicaState::Doubtful,
            },
        }
    }

    pub(super) fn fit(&self, extent: &Extent) -> usize {
        let counted = self.counted(extent);
        extent.replicas.iter().filter(|replica| self.state_of(replica, counted) == ReplicaState::Fit).count()
    }

    pub(super) fn is_up(&self, id: ServerId) -> bool {
        self.servers.get(&id).is_some_and(|server| server.state == ServerState::Up)
    }

    /// Whether an extent has fewer copies than can be had, and none is waited for in their place.
    pub fn is_short(&self, extent: &Extent) -> bool {
        let counted = self.counted(extent);
        let is_awaited = |replica: &&Replica| self.state_of(replica, counted) == ReplicaState::Awaited;
        let able = self.servers.values().filter(|server| server.is_eligible()).count();
        counted + extent.replicas.iter().filter(is_awaited).count() < self.copies.min(able)
    }

    /// Whether a copy can be replaced there by a good one.
    pub fn can_replace(&self, id: ServerId) -> bool {
        self.is_up(id) && self.answers(id)
    }

    pub(super) fn answers(&self, id: ServerId) -> bool {
        !self.suspect.contains(&id)
    }

    /// Whether a copy of so many bytes can be made there.
    pub(super) fn takes(&self, id: ServerId, size: u64) -> bool {
        self.servers.get(&id).is_some_and(|server| {
            let room = server.capacity == 0 || server.bytes.saturating_add(size) <= server.capacity;
            server.is_eligible() && room
        })
    }

    /// Whether some member of the ring that holds no copy takes any. Whether it has room for this one may change by the hour.
    pub(super) fn has_place(&self, extent: &Extent) -> bool {
        let holds = |id: ServerId| extent.replicas.iter().any(|replica| replica.server_id == id);
        let takes = |id: &ServerId| self.servers.get(id).is_some_and(Server::is_eligible);
        self.ring.iter().any(|id| !holds(*id) && takes(id))
    }

    fn location(&self, id: ServerId) -> Location<'_> {
        self.servers.get(&id).map(Location::of).unwrap_or_default()
    }

    /// On how many machines some servers are.
    pub fn machines(&self, servers: &[ServerId]) -> usize {
        self.model.margin_on(servers).machines
    }

    /// Some servers, first those in zones and on machines that none of `holders` is in. See [`spread`].
    pub(super) fn apart(&self, servers: &[ServerId], holders: &[ServerId]) -> Vec<ServerId> {
        let located = servers.iter().map(|id| (*id, self.location(*id)));
        spread(located, holders.iter().map(|id| self.location(*id)), usize::MAX)
    }

    /// The servers for an extent that has enough copies but could have them on more machines or zones. `free` are the
    /// servers that can take a copy. As many copies as possible stay where they are.
    pub(super) fn spread_goal(&self, fit: &[ServerId], free: impl FnOnce() -> Vec<ServerId>) -> Option<Vec<ServerId>> {
        let kept = self.model.best_of(fit);
        if kept.len() < self.copies || self.model.is_spread(&kept) {
            return None;
        }
        let step = |goal: Vec<ServerId>, candidate| self.model.spread_to(&goal, candidate).unwrap_or(goal);
        Some(self.apart(&free(), &kept).into_iter().fold(kept.clone(), step)).filter(|goal| *goal != kept)
    }

    /// The ring's members that come after `id`, which need not be one itself, in the ring's order, itself last.
    pub(super) fn after(&self, id: ServerId) -> impl Iterator<Item = ServerId> + '_ {
        let at = |wanted: ServerId| self.ring.iter().position(|member| *member == wanted);
        let next = || self.ring.iter().filter(|member| **member > id).min().and_then(|next| at(*next));
        let start = at(id).map(|at| at + 1).or_else(next).unwrap_or(0);
        self.ring.iter().cycle().skip(start).take(self.ring.len()).copied()
    }
}
