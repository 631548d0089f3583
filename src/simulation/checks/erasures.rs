//! Checks that no erasure hits a needed copy, and that nothing is erased while `docs/develop/deletion.md` forbids it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::disks;
use super::ledger::{CopyCondition, HostedCopy};
use super::truth::GroundTruth;
use crate::machine::SimMachine;
use crate::world::{self, CounterGroup};
use ringmaster_domain::{CopyAt, CopyId};
use ringmaster_fileserver::simulation::{CopyErasedEvent, InventoryRound};

pub(super) fn erased(truth: &mut GroundTruth, server: &SimMachine, erased: &CopyErasedEvent) {
    let (blob, host) = (erased.blob_id, server.address);
    let promised = truth.ledger.promised(blob, host);
    if let Some(new) = erased.replaced_by {
        detail!(server.name, "replaces its copy of blob {blob} by {new}");
        return promised.into_iter().for_each(|copy| truth.ledger.set(copy, CopyCondition::BeingReplaced));
    }
    // A copy whose record is unreadable is either damaged, or the intact one behind a temporary read error.
    let copy = erased.copy_id.or(promised.map(|copy| copy.copy)).unwrap_or(CopyId(0));
    let copy = HostedCopy { blob, host, copy };
    detail!(server.name, "erases {copy}");
    let beside = promised.filter(|other| is_beside(server, *other, copy));
    let beside = beside.and_then(|other| Some((other, truth.ledger.condition(other)?)));
    let has_caught_up = truth.abandoned.as_ref().is_some_and(|timeline| timeline.caught_up.contains(&host));
    if has_caught_up || !truth.was_released_before_rewind(copy) {
        let was_named = truth.ledger.get(copy).is_some_and(|fate| fate.was_named);
        world::count(
            CounterGroup::Check,
            if was_named { "erasure of a released copy" } else { "erasure of an unrecorded copy" },
        );
        if let Some(check) = violation(truth, server, copy, was_named) {
            world::fail(check, format_args!("{} erases {copy} at entry {:?}", server.name, truth.committed.index()));
        }
    }
    truth.ledger.set(copy, CopyCondition::Erased);
    // The erasure must not affect the server's other copy of the blob.
    beside.into_iter().for_each(|(other, condition)| truth.ledger.set(other, condition));
    truth.erasers.extend(server.process().map(|process| (copy, Arc::downgrade(&process))));
}

/// Ends the time in which a server's erasures may come from the abandoned timeline.
pub(super) fn inventory(truth: &mut GroundTruth, server: &SimMachine, round: InventoryRound) {
    if let (Some(timeline), InventoryRound::Finished) = (&mut truth.abandoned, round)
        && truth.cluster.waivers.rewind_accepted()
    {
        timeline.caught_up.insert(server.address);
    }
}

/// The name of the first check that an erasure violates.
fn violation(truth: &GroundTruth, server: &SimMachine, copy: HostedCopy, was_named: bool) -> Option<&'static str> {
    let committed = &truth.committed;
    // A node may withdraw its own unrecorded write at any time, and an erasure that is under way is not recalled.
    let is_forbidden = |earlier: &Option<BTreeSet<CopyAt>>| {
        let was_listed = |earlier: &BTreeSet<CopyAt>| truth.references(copy).any(|copy| earlier.contains(&copy));
        was_named && earlier.as_ref().is_some_and(|earlier| !was_listed(earlier))
    };
    if truth.is_recorded(copy) {
        Some("erasure of a recorded copy")
    } else if is_last_good_copy(truth, server, copy) {
        Some("erasure of the last good copy")
    } else if was_named && is_needed(truth, server, copy) {
        Some("erasure of a needed copy")
    } else if is_forbidden(&committed.garbage_before_safe_mode) {
        Some("erasure in safe mode")
    } else if is_forbidden(&committed.garbage_before_hold) {
        Some("erasure during a backup")
    } else if is_kept_for_the_operator(truth, copy) {
        Some("erasure after an unconfirmed rewind")
    } else {
        None
    }
}

/// Whether the server holds `other` intact next to `erased`, one of them in a pack and one in a file.
fn is_beside(server: &SimMachine, other: HostedCopy, erased: HostedCopy) -> bool {
    let found = disks::current(server, Some(other.blob)).copies;
    let has_erased_file = found.iter().any(|found| !found.is_packed && found.copy_id == Some(erased.copy));
    let mut others = found.iter().filter(|found| found.is_intact && found.copy_id == Some(other.copy));
    other != erased && others.any(|found| !found.is_packed || has_erased_file)
}

/// Whether a released copy is intact, and has not been erasable since its release, while its blob is live. No disaster
/// excuses its erasure.
fn is_needed(truth: &GroundTruth, server: &SimMachine, copy: HostedCopy) -> bool {
    if truth.erasable.contains(&copy) || !truth.committed.live_extents().contains_key(&copy.blob) {
        return false;
    }
    let found = disks::current(server, Some(copy.blob)).copies;
    found.iter().any(|found| found.is_intact && found.copy_id == Some(copy.copy))
}

fn is_last_good_copy(truth: &GroundTruth, server: &SimMachine, copy: HostedCopy) -> bool {
    let is_apart = |other: HostedCopy| other.host != copy.host || is_beside(server, other, copy);
    let is_good_elsewhere = |other: HostedCopy| truth.is_good(other) && is_apart(other);
    if truth.ledger.of_blob(copy.blob).any(|(other, _)| is_good_elsewhere(other))
        || truth.committed.record(copy.blob).is_none()
        || truth.may_be_lost(copy.blob)
        || !truth.committed.live_extents().contains_key(&copy.blob)
    {
        return false;
    }
    // The ledger lacks copies whose server crashed before it sent a receipt.
    let has_it =
        |machine: &SimMachine| disks::current(machine, Some(copy.blob)).copies.iter().any(|copy| copy.is_intact);
    let others = truth.cluster.servers();
    has_it(server) && !others.iter().any(|other| other.machine.address != copy.host && has_it(&other.machine))
}

/// Whether a copy holds a write that was acknowledged before a rewind which the operator has not confirmed.
fn is_kept_for_the_operator(truth: &GroundTruth, copy: HostedCopy) -> bool {
    let is_needed = truth.abandoned.as_ref().is_some_and(|timeline| timeline.needed.contains(&copy));
    is_needed && !truth.cluster.waivers.rewind_accepted()
}
