//! Changes the replicas of extents, for repairs, drains, rebalancing and policy changes.

use std::collections::BTreeSet;

use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::injected_bug::{InjectedBug, is_injected};
use crate::record::declare::record;
use crate::redundancy::RedundancyModel;
use crate::rows::{Extent, Placement, ServerState};
use crate::rule_error::{RuleError, require, split_rejection};
use crate::simulation::DomainRarePath;
use crate::tables::{self, MAX_COPIES};
use crate::terms::{MAX_REHOMES, ReplicaSetChange, ReplicaSlot};
use crate::{ExtentAt, Fault, Outcome, RejectionKind, Replica};

record! {
    /// Replaces the replica lists of extents. The changes are independent: a stale change is refused, and the others
    /// take effect.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Rehome as "rehoming" {
        /// 1 to `MAX_REHOMES`.
        pub changes: Vec<ReplicaSetChange> = 1,
    }
}

impl CommandHandler for Rehome {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    // Redundancy takes priority over the space of a few rows.
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let bounded = (1..=MAX_REHOMES).contains(&self.changes.len());
        require(bounded, RejectionKind::InvalidRequest, "one command must change the copies of 1 to 40 records")?;
        let (model, mut refused) = (change.redundancy()?, Vec::new());
        for (position, new) in self.changes.iter().enumerate() {
            if !rehome(change, model.as_ref(), new)? {
                DomainRarePath::MoveRefused.reached();
                refused.push(u32::try_from(position).unwrap_or(u32::MAX));
            }
        }
        Ok(Outcome::Rehomed { refused })
    }
}

fn rehome(
    change: &mut StateChange<'_>,
    model: Option<&RedundancyModel>,
    new: &ReplicaSetChange,
) -> Result<bool, Fault> {
    let Some(mut extent) = tables::live_extent(change.store, new.at)? else { return Ok(false) };
    if is_injected(InjectedBug::EarlyDequeue)
        && let Some(copies) = extent.owed.take()
    {
        tables::delete_repair(change.store, copies, new.at)?;
        tables::put_extent(change.store, new.at, &extent)?;
    }
    let same_rev = extent.placement_rev == new.placement_rev || is_injected(InjectedBug::NoPlacementRevCheck);
    if extent.blob_id != new.blob_id || !same_rev {
        return Ok(false);
    }
    let Some(replicas) = resolve_slots(change, &extent, &new.slots)? else { return Ok(false) };
    for replica in replicas.iter().filter(|replica| !extent.replicas.contains(replica)) {
        // A server has one placement per blob id. Two extents could share an id, although no node creates such extents.
        let placement = tables::placement(change.store, replica.server_id, extent.blob_id)?;
        if placement.is_some_and(|placement| placement.at != new.at) {
            return Ok(false);
        }
    }
    if replicas == extent.replicas || !is_safe(change, &extent.replicas, &replicas)? {
        return Ok(false);
    }
    if model.is_some_and(|model| !model.may_replace(&extent.replicas, &model.holder_ids(&replicas))) {
        return Ok(false);
    }
    let old = std::mem::replace(&mut extent.replicas, replicas);
    extent.placement_rev = extent.placement_rev.saturating_add(1);
    update_placements(change, new.at, &extent, &old)?;
    change.settle_repair(new.at, extent)?;
    Ok(true)
}

/// Converts slots to replicas. Returns `None` if any slot is invalid.
fn resolve_slots(
    change: &StateChange<'_>,
    extent: &Extent,
    slots: &[ReplicaSlot],
) -> Result<Option<Vec<Replica>>, Fault> {
    let mut replicas: Vec<Replica> = Vec::with_capacity(slots.len());
    for slot in slots {
        let existing = |server| extent.replicas.iter().find(|replica| replica.server_id == server).copied();
        let replica = match slot {
            ReplicaSlot::Kept(server) => existing(*server),
            ReplicaSlot::Made(receipt) => split_rejection(change.validate_receipt(extent.blob_id, receipt))?.ok(),
        };
        let Some(replica) = replica else { return Ok(None) };
        replicas.push(replica);
    }
    let servers: BTreeSet<_> = replicas.iter().map(|replica| replica.server_id).collect();
    let is_valid = (1..=usize::from(MAX_COPIES)).contains(&replicas.len()) && servers.len() == replicas.len();
    Ok(is_valid.then_some(replicas))
}

/// Whether the change is acceptable now, which may be long after it was planned:
///
/// - It leaves at least as many healthy copies as there were, or as the policy asks for.
/// - If no copy is healthy, it drops none, because any of them may be the last.
/// - It leaves no more copies on servers that are up and not draining than the policy asks for. `copies` may have been
///   lowered meanwhile, and the background scan that removes surplus copies may already have passed this extent.
/// - From schema 2, it puts a copy on a draining server only if that raises the number of valid copies and no copy is
///   dropped. That server may have been reported as empty and switched off.
fn is_safe(change: &StateChange<'_>, old: &[Replica], new: &[Replica]) -> Result<bool, Fault> {
    let before = change.valid_copies(old)?;
    let drops = old.iter().any(|old| new.iter().all(|new| !same_copy(old, new)));
    let (mut after, mut staying) = (0, 0);
    let mut refills = false;
    for replica in new {
        let server = tables::server(change.store, replica.server_id)?.filter(|server| server.counts(replica));
        after += usize::from(server.is_some());
        let state = server.map(|server| server.state);
        staying += usize::from(state == Some(ServerState::Up));
        refills |= state == Some(ServerState::Draining) && old.iter().all(|old| old.server_id != replica.server_id);
    }
    if refills && (after <= before || drops) && tables::schema(change.store)? >= Some(Schema::SECOND) {
        return Ok(false);
    }
    let wanted = change.wanted_copies();
    Ok(after >= before.min(wanted) && staying <= wanted && (after > 0 || !drops))
}

fn update_placements(
    change: &mut StateChange<'_>,
    at: ExtentAt,
    extent: &Extent,
    old: &[Replica],
) -> Result<(), Fault> {
    let blob = extent.blob_id;
    let changes = |(position, _): &(usize, &Replica)| old.get(*position) != extent.replicas.get(*position);
    for (position, replica) in old.iter().enumerate().filter(changes) {
        change.count_copy(blob, replica, position, extent.size, false)?;
        let at_server = extent.replicas.iter().find(|new| new.server_id == replica.server_id);
        if at_server.is_none() {
            tables::delete_placement(change.store, replica.server_id, blob)?;
        }
        if at_server.is_none_or(|new| new.copy_id != replica.copy_id) {
            change.add_garbage(replica.server_id, blob, replica.copy_id)?;
        }
    }
    for (position, replica) in extent.replicas.iter().enumerate().filter(changes) {
        if !old.contains(replica) {
            tables::put_placement(change.store, replica.server_id, blob, &Placement { at, copy_id: replica.copy_id })?;
        }
        change.count_copy(blob, replica, position, extent.size, true)?;
    }
    Ok(())
}

fn same_copy(one: &Replica, other: &Replica) -> bool {
    (one.server_id, one.copy_id) == (other.server_id, other.copy_id)
}
