//! Plans the repair of one extent: which copies to verify, which to create, and the resulting replica list.
//!
//! Repairs, drains, sweeps and rebalancing share this logic. They differ only in how they find the extent.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cluster_view::{ClusterView, ReplicaState};
use crate::redundancy::RedundancyModel;
use crate::rows::Extent;
use crate::tables::{self, MAX_COPIES};
use crate::terms::{Receipt, ReplicaSetChange, ReplicaSlot};
use crate::{BlobId, CopyId, ExtentAt, Fault, ReadStore, Replica, ServerId, Sha256};

/// Maximum garbage rows read per blob and server. At most one of those copies is on the disk.
const MAX_GARBAGE_COPIES: usize = 16;
/// Extra targets, in case some servers refuse the copy.
const SPARE_TARGETS: usize = 2;

/// The repair plan for one extent, based on its record at planning time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtentRepair {
    pub at: ExtentAt,
    pub blob_id: BlobId,
    pub placement_rev: u64,
    pub size: u64,
    pub sha256: Sha256,
    /// The current number of valid copies.
    pub counted: usize,
    /// Copies that do not count but may be intact. They are verified in place.
    pub verify: Vec<(ServerId, CopyId)>,
    /// Servers that may have the data, most reliable first.
    pub sources: Vec<ServerId>,
    /// Servers that can take a copy, best first.
    pub targets: Vec<ServerId>,
    /// The number of copies to create if all copies in `verify` are intact.
    pub missing: usize,
    /// Garbage copies on the servers in `targets` and `verify`. They are never adopted, but replaced by a copy with a
    /// new id, which a delayed erasure cannot hit.
    garbage: BTreeMap<ServerId, Vec<CopyId>>,
    /// Servers with a released copy that the extent needs. A released copy has been dropped from the replica list and
    /// scheduled for deletion, but is not erased yet.
    released: Vec<ServerId>,
    model: Arc<RedundancyModel>,
    /// Servers in the replica list that are not up, such as draining ones.
    leaving: Vec<ServerId>,
    copies: usize,
    replicas: Vec<(Replica, ReplicaState)>,
    goal: Option<Vec<ServerId>>,
}

/// Plans the repair of an extent; `None` if it needs no repair or none is possible now.
///
/// # Errors
/// When the storage fails.
pub fn repair_plan(
    store: &dyn ReadStore,
    view: &ClusterView,
    at: ExtentAt,
    extent: &Extent,
    goal: Option<&[ServerId]>,
) -> Result<Option<ExtentRepair>, Fault> {
    let Some(mut repair_plan) = assess_extent(store, view, at, extent, goal)? else { return Ok(None) };
    repair_plan.load_garbage(store)?;
    Ok(Some(repair_plan))
}

/// Like [`repair_plan`], but without the scans for [`ExtentRepair::listed_at`]. This is enough to select extents.
pub(super) fn assess_extent(
    store: &dyn ReadStore,
    view: &ClusterView,
    at: ExtentAt,
    extent: &Extent,
    goal: Option<&[ServerId]>,
) -> Result<Option<ExtentRepair>, Fault> {
    let plain = plan_extent(view, at, extent, goal, Vec::new());
    // Looking for released copies takes a scan per server, which an ordinary repair from a good copy does not need.
    let is_ordinary = plain.as_ref().is_some_and(|repair| repair.counted > 0 && !repair.is_move());
    if is_ordinary || goal.is_some() || view.model.is_sufficient(extent) {
        return Ok(plain);
    }
    let released = released_copies(store, view, extent)?;
    Ok(if released.is_empty() { plain } else { plan_extent(view, at, extent, None, released) })
}

/// The responding servers that have a released copy which the extent needs.
fn released_copies(store: &dyn ReadStore, view: &ClusterView, extent: &Extent) -> Result<Vec<ServerId>, Fault> {
    let mut found = Vec::new();
    for (&id, _) in view.servers.iter().filter(|(id, server)| server.is_serving() && view.is_responsive(**id)) {
        if !view.model.may_erase(extent, id, &view.suspect) && tables::has_unerased_garbage(store, id, extent.blob_id)?
        {
            found.push(id);
        }
    }
    Ok(found)
}

fn plan_extent(
    view: &ClusterView,
    at: ExtentAt,
    extent: &Extent,
    goal: Option<&[ServerId]>,
    released: Vec<ServerId>,
) -> Option<ExtentRepair> {
    let counted = view.valid_copies(extent);
    let replicas: Vec<_> = extent.replicas.iter().map(|replica| (*replica, view.state_of(replica, counted))).collect();
    let in_state = |wanted: ReplicaState| replicas.iter().filter(move |(_, state)| *state == wanted);
    let mut repair = ExtentRepair {
        at,
        blob_id: extent.blob_id,
        placement_rev: extent.placement_rev,
        size: extent.size,
        sha256: extent.sha256,
        counted,
        verify: Vec::new(),
        sources: [sources(view, &replicas), released.clone()].concat(),
        released,
        model: Arc::clone(&view.model),
        targets: Vec::new(),
        missing: 0,
        garbage: BTreeMap::new(),
        leaving: extent.replicas.iter().map(|replica| replica.server_id).filter(|id| !view.is_up(*id)).collect(),
        copies: view.copies,
        replicas: replicas.clone(),
        goal: goal.map(<[ServerId]>::to_vec),
    };
    let healthy_ids: Vec<ServerId> = in_state(ReplicaState::Healthy).map(|(replica, _)| replica.server_id).collect();
    let healthy = healthy_ids.len();
    let anchor =
        in_state(ReplicaState::Healthy).chain(&replicas).next().map_or(ServerId(0), |(replica, _)| replica.server_id);
    if goal.is_none() {
        repair.goal = view.spread_goal(&healthy_ids, || repair.eligible_targets(view, view.successors(anchor)));
    }
    let goal = repair.goal.clone();
    // No copy is dropped in favour of a copy on an unresponsive server, which may soon be declared down.
    let has_suspect_holder = in_state(ReplicaState::Healthy).any(|(replica, _)| !view.is_responsive(replica.server_id));
    if has_suspect_holder
        && (goal.is_some() || healthy >= view.copies || in_state(ReplicaState::Leaving).next().is_some())
    {
        return None;
    }
    if let Some(goal) = goal {
        // An under-replicated extent is not moved.
        if healthy < view.copies || !repair.may_keep_only(&goal) {
            return None;
        }
        repair.targets = repair.eligible_targets(view, goal.iter().copied());
        repair.missing = goal.iter().filter(|id| !repair.has(**id, ReplicaState::Healthy)).count();
        let possible = repair.targets.len() == repair.missing && (repair.missing == 0 || !repair.sources.is_empty());
        return Some(repair).filter(|repair| possible && (repair.missing > 0 || repair.settle(&[]).is_some()));
    }
    if healthy < view.copies {
        let is_available = |replica: &Replica| view.is_up(replica.server_id) && view.is_responsive(replica.server_id);
        // A copy on a draining server is verified only if no valid copy is left.
        let is_last_resort = counted == 0;
        repair.verify = in_state(ReplicaState::Unverified)
            .map(|(replica, _)| replica)
            .filter(|replica| is_available(replica) || (is_last_resort && view.is_responsive(replica.server_id)))
            .map(|replica| (replica.server_id, replica.copy_id))
            .collect();
        let staying = repair.verify.iter().filter(|(id, _)| view.is_up(*id)).count();
        repair.missing = repair.missing_given(staying);
        let staying = in_state(ReplicaState::Healthy)
            .chain(in_state(ReplicaState::Awaited))
            .map(|(replica, _)| replica.server_id);
        let holders: Vec<ServerId> = staying.chain(repair.verify.iter().map(|(id, _)| *id)).collect();
        repair.targets = view.spread_order(&repair.eligible_targets(view, view.successors(anchor)), &holders);
        repair.targets.truncate(repair.missing + repair.verify.len() + SPARE_TARGETS);
        let best: Vec<ServerId> = holders.iter().chain(repair.targets.iter().take(repair.missing)).copied().collect();
        if counted >= view.copies && best.len() >= view.copies && !repair.may_keep_only(&best) {
            // Even with new copies on the best targets, the copy on the draining server could not be dropped without
            // losing redundancy. So the drain waits and copies nothing.
            repair.targets.clear();
        }
    }
    let copying = repair.missing > 0 && !repair.targets.is_empty() && !repair.sources.is_empty();
    Some(repair).filter(|repair| copying || !repair.verify.is_empty() || repair.settle(&[]).is_some())
}

/// The responsive servers to copy from, those with valid copies first. An unverified copy can be a source, because the
/// receiver checks the data against the recorded digest.
fn sources(view: &ClusterView, replicas: &[(Replica, ReplicaState)]) -> Vec<ServerId> {
    let mut ranked: Vec<(u8, ServerId)> = replicas
        .iter()
        .filter_map(|(replica, state)| {
            let rank = match state {
                ReplicaState::Healthy => 0,
                ReplicaState::Leaving => 1,
                ReplicaState::Unverified => 2,
                ReplicaState::Awaited if view.is_up(replica.server_id) => 2,
                ReplicaState::Awaited | ReplicaState::Gone => return None,
            };
            Some((rank, replica.server_id))
        })
        .filter(|(_, id)| view.is_responsive(*id))
        .collect();
    ranked.sort_by_key(|(rank, _)| *rank); // Stable: equal ranks keep the record's order.
    ranked.into_iter().map(|(_, id)| id).collect()
}

impl ExtentRepair {
    /// The candidates that can take a copy: they are up, respond, have free space and hold no replica.
    ///
    /// Servers with a released copy come first. They need no free space, because the new copy replaces that one.
    fn eligible_targets(&self, view: &ClusterView, candidates: impl Iterator<Item = ServerId>) -> Vec<ServerId> {
        let accepts = |id: ServerId| view.accepts(id, self.size) || (self.has_released_copy(id) && view.is_up(id));
        let mut eligible_targets: Vec<_> =
            candidates.filter(|id| !self.has_replica_on(*id) && view.is_responsive(*id) && accepts(*id)).collect();
        eligible_targets.sort_by_key(|id| !self.has_released_copy(*id));
        eligible_targets
    }

    /// Whether the server can make its copy from a released one on its own disk. The released copy is not recorded as
    /// it is, because an erasure of its id may already be in flight.
    #[doc(hidden)]
    pub fn has_released_copy(&self, id: ServerId) -> bool {
        self.released.contains(&id)
    }

    /// Whether the replica list may be replaced by valid copies on just these servers without an unacceptable loss of
    /// redundancy.
    fn may_keep_only(&self, servers: &[ServerId]) -> bool {
        let recorded: Vec<Replica> = self.replicas.iter().map(|(replica, _)| *replica).collect();
        self.model.may_replace(&recorded, servers)
    }

    /// The number of copies to create if `verified` unverified copies prove intact. An unreadable extent does not wait
    /// for an absent server if a released copy can serve it.
    fn missing_given(&self, verified: usize) -> usize {
        let expected = [ReplicaState::Healthy, ReplicaState::Awaited];
        let expected = self.replicas.iter().filter(|(_, state)| expected.contains(state)).count();
        let is_rescue = self.counted + verified == 0 && !self.released.is_empty();
        self.copies.saturating_sub(expected + verified).max(usize::from(is_rescue))
    }

    fn load_garbage(&mut self, store: &dyn ReadStore) -> Result<(), Fault> {
        let servers = self.targets.iter().copied().chain(self.verify.iter().map(|(id, _)| *id));
        for id in servers.collect::<Vec<_>>() {
            let garbage = tables::garbage_of(store, id, self.blob_id, MAX_GARBAGE_COPIES)?;
            if !garbage.is_empty() {
                self.garbage.insert(id, garbage);
            }
        }
        Ok(())
    }

    /// The garbage copies on a server, which a new copy may replace.
    pub fn listed_at(&self, id: ServerId) -> &[CopyId] {
        self.garbage.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Whether there are too few targets, even if every transfer succeeds.
    pub(super) fn lacks_targets(&self) -> bool {
        self.missing > self.targets.len()
    }

    /// The new replica list, given the receipts of verified or created copies; `None` if it is unchanged.
    ///
    /// While too few copies are healthy, all existing replicas stay in the list: a returning copy can then be verified
    /// instead of recreated, and may be the last one. Once there are enough, only the healthy ones stay.
    pub fn settle(&self, fresh: &[Receipt]) -> Option<ReplicaSetChange> {
        let receipt =
            |id: ServerId| fresh.iter().find(|receipt| receipt.server_id == id).map(|fresh| ReplicaSlot::Made(*fresh));
        let slots = match &self.goal {
            Some(goal) => {
                let kept = |id: ServerId| self.has(id, ReplicaState::Healthy).then_some(ReplicaSlot::Kept(id));
                goal.iter().map(|id| receipt(*id).or_else(|| kept(*id))).collect::<Option<Vec<_>>>()?
            }
            None => {
                let known = self.replicas.iter().filter_map(|(replica, state)| {
                    let id = replica.server_id;
                    receipt(id).or_else(|| (*state == ReplicaState::Healthy).then_some(ReplicaSlot::Kept(id)))
                });
                let new = fresh
                    .iter()
                    .filter(|fresh| !self.has_replica_on(fresh.server_id))
                    .map(|fresh| ReplicaSlot::Made(*fresh));
                let mut slots: Vec<ReplicaSlot> = known.chain(new).collect();
                // A verified copy on a draining server stays only while it is needed.
                slots.sort_by_key(|slot| self.is_leaving(server_of(slot)));
                let good: Vec<ServerId> = slots.iter().map(server_of).collect();
                let staying = good.iter().filter(|id| !self.is_leaving(**id)).count();
                let best = self.model.best_of(&good[..staying.max(self.copies).min(good.len())]);
                slots.retain(|slot| best.contains(&server_of(slot)));
                if slots.len() < self.copies || !self.may_keep_only(&best) {
                    use ReplicaState::{Awaited, Gone, Leaving, Unverified};
                    for wanted in [Leaving, Awaited, Unverified, Gone] {
                        let others = self.replicas.iter().filter(|(_, state)| *state == wanted);
                        let others = others.map(|(replica, _)| replica.server_id);
                        // With enough good copies, an unverified one is never checked again. Keeping it would bar its
                        // server from taking the copy that a drain waits for.
                        let is_surplus = wanted == Unverified && staying >= self.copies;
                        let others = others.filter(|id| !is_surplus || self.is_leaving(*id));
                        slots.extend(others.filter(|id| receipt(*id).is_none()).map(ReplicaSlot::Kept));
                    }
                    slots.truncate(usize::from(MAX_COPIES));
                }
                slots
            }
        };
        let changes =
            slots.iter().any(|slot| matches!(slot, ReplicaSlot::Made(_))) || slots.len() != self.replicas.len();
        let order = self.replicas.iter().map(|(replica, _)| ReplicaSlot::Kept(replica.server_id));
        let moved = self.goal.is_some() && !order.eq(slots.iter().copied());
        let (at, blob_id, placement_rev) = (self.at, self.blob_id, self.placement_rev);
        (changes || moved).then_some(ReplicaSetChange { at, blob_id, placement_rev, slots })
    }

    /// The copies that must be read and verified before `change` is proposed: those that it keeps unchecked while it
    /// drops another one.
    #[doc(hidden)]
    pub fn relied_on(&self, change: &ReplicaSetChange) -> Vec<(ServerId, CopyId)> {
        let stays = |id: ServerId| change.slots.iter().any(|slot| server_of(slot) == id);
        // Dropping a copy on a server that is down needs no verification of the others if a copy was just made or
        // verified.
        let has_fresh = change.slots.iter().any(|slot| matches!(slot, ReplicaSlot::Made(_)));
        let drops = |(replica, state): &(Replica, ReplicaState)| {
            !(stays(replica.server_id) || (has_fresh && *state == ReplicaState::Gone))
        };
        if !self.replicas.iter().any(drops) {
            return Vec::new();
        }
        let kept =
            self.replicas.iter().filter(|(replica, _)| change.slots.contains(&ReplicaSlot::Kept(replica.server_id)));
        kept.map(|(replica, _)| (replica.server_id, replica.copy_id)).collect()
    }

    /// Whether the plan only relocates an extent that has enough copies.
    pub const fn is_move(&self) -> bool {
        self.goal.is_some()
    }

    fn is_leaving(&self, id: ServerId) -> bool {
        self.leaving.contains(&id)
    }

    fn has(&self, id: ServerId, wanted: ReplicaState) -> bool {
        self.replicas.iter().any(|(replica, state)| replica.server_id == id && *state == wanted)
    }

    /// The number of copies still to create after verification.
    pub fn still_missing(&self, view: &ClusterView, verified: &[Receipt]) -> usize {
        if self.goal.is_some() {
            return self.missing;
        }
        self.missing_given(verified.iter().filter(|receipt| view.is_up(receipt.server_id)).count())
    }

    /// The id of the recorded replica on this server.
    pub fn copy_at(&self, id: ServerId) -> Option<CopyId> {
        self.replicas.iter().find(|(replica, _)| replica.server_id == id).map(|(replica, _)| replica.copy_id)
    }

    fn has_replica_on(&self, id: ServerId) -> bool {
        self.replicas.iter().any(|(replica, _)| replica.server_id == id)
    }
}

const fn server_of(slot: &ReplicaSlot) -> ServerId {
    match slot {
        ReplicaSlot::Kept(id) => *id,
        ReplicaSlot::Made(receipt) => receipt.server_id,
    }
}
