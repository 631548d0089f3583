//! Checks that every acknowledged byte is on a disk: a copy is durable from its receipt until it is erased or a fault
//! destroys it, and records name only such copies.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use super::committed::StateTransition;
use super::disks;
use super::ledger::{CopyCondition, HostedCopy};
use super::truth::{GroundTruth, VanishedCopy};
use crate::machine::{SimMachine, SimProcess, chassis_address};
use crate::world::{self, CounterGroup};
use ringmaster_domain::BlobId;
use ringmaster_fileserver::simulation::{
    BlobStoreContents, CopyConfirmedEvent, CopyOnDisk, CopyStoredEvent, FileReliedOn, InventoryRound, LossReported,
    SegmentUnlinked,
};

/// One in this many receipts is compared with the disk.
const CHECKED_RECEIPTS: u32 = 3;

fn intact(contents: &BlobStoreContents, blob: BlobId) -> Option<&CopyOnDisk> {
    contents.copies.iter().find(|copy| copy.blob_id == blob && copy.is_intact)
}

fn has_intact_copy(contents: &BlobStoreContents, wanted: HostedCopy) -> bool {
    contents
        .copies
        .iter()
        .any(|copy| (copy.blob_id, copy.copy_id, copy.is_intact) == (wanted.blob, Some(wanted.copy), true))
}

fn locate(server: &SimMachine, copy: &CopyOnDisk) -> Option<HostedCopy> {
    Some(HostedCopy { blob: copy.blob_id, host: server.address, copy: copy.copy_id? })
}

pub(super) fn stored(truth: &mut GroundTruth, server: &SimMachine, stored: &CopyStoredEvent) {
    let copy = HostedCopy { blob: stored.blob_id, host: server.address, copy: stored.copy_id };
    detail!(server.name, "has stored {copy}");
    // A fault may hit a file between its write and its receipt.
    let is_changed = truth.changed_disks.contains(&copy.host);
    if is_changed || truth.random.u32(..CHECKED_RECEIPTS) == 0 {
        world::count(CounterGroup::Check, "receipt is durable");
        if !has_intact_copy(&disks::durable(server, Some(copy.blob)), copy) {
            if is_changed && !has_intact_copy(&disks::current(server, Some(copy.blob)), copy) {
                return truth.ledger.set(copy, CopyCondition::Corrupt);
            }
            world::fail("receipt is not durable", format_args!("{} acknowledges {copy}", server.name));
        }
    }
    truth.ledger.set(copy, CopyCondition::Intact);
}

/// Checks a receipt for a copy that was there before. A process that was killed may have stored it without a sync.
pub(super) fn confirmed(truth: &GroundTruth, server: &SimMachine, confirmed: &CopyConfirmedEvent) {
    let copy = HostedCopy { blob: confirmed.blob_id, host: server.address, copy: confirmed.copy_id };
    if truth.cluster.waivers.has_disk_faults() || truth.ledger.condition(copy) == Some(CopyCondition::Intact) {
        return;
    }
    world::count(CounterGroup::Check, "receipt is durable");
    if has_intact_copy(&disks::current(server, Some(copy.blob)), copy)
        && !has_intact_copy(&disks::durable(server, Some(copy.blob)), copy)
    {
        world::fail("receipt is not durable", format_args!("{} confirms {copy}", server.name));
    }
}

pub(super) fn file_relied_on(server: &SimMachine, FileReliedOn(path): &FileReliedOn) {
    world::count(CounterGroup::Check, "file is synced before use");
    if !server.disk.is_synced(&server.unmounted(path)) {
        world::fail("unsynced file relied on", format_args!("{} relies on {}", server.name, path.display()));
    }
}

/// Checks that a restarted server has synced the packed copies that it inherited, because its index takes them for
/// durable.
pub(super) fn inventory(truth: &mut GroundTruth, server: &SimMachine, round: InventoryRound) {
    let Some(process) = server.process().filter(|_| matches!(round, InventoryRound::Finished)) else { return };
    let process = Arc::downgrade(&process);
    let previous = truth.inventoried.insert(server.address, Weak::clone(&process));
    if previous.is_none_or(|previous| previous.ptr_eq(&process)) || truth.cluster.waivers.has_disk_faults() {
        return;
    }
    world::count(CounterGroup::Check, "inherited copies are durable");
    let (current, durable) = (disks::current(server, None), disks::durable(server, None));
    let packed = current.copies.iter().filter(|copy| copy.is_packed && copy.is_intact);
    let is_unsynced = |copy: &HostedCopy| {
        truth.ledger.condition(*copy) != Some(CopyCondition::Erased) && !has_intact_copy(&durable, *copy)
    };
    if let Some(copy) = packed.filter_map(|copy| locate(server, copy)).find(is_unsynced) {
        world::fail("reported copy is not durable", format_args!("{} reports {copy}", server.name));
    }
}

/// Checks a copy that the committed state has begun to name.
pub(super) fn named(truth: &mut GroundTruth, copy: HostedCopy) {
    let condition = truth.ledger.condition(copy);
    if !condition.is_some_and(CopyCondition::is_promised) {
        // The server crashed before its receipt, or a fault has brought the copy back, and the directory has verified
        // it.
        world::count(CounterGroup::Check, "copy without a receipt named");
        let machine = truth.machine(copy.host);
        let restarted = machine.as_ref().map(|machine| disks::after_power_cut(machine, [copy.blob]));
        let found = restarted.and_then(|found| found.ok()?.get(&copy.blob).copied());
        // A fault can bring an erased copy back, and a repair can replace it between its verification and this commit.
        let is_replaced = found.is_some() && truth.changed_disks.contains(&copy.host);
        if found == Some(copy.copy) {
            truth.ledger.set(copy, CopyCondition::Intact);
        } else if condition == Some(CopyCondition::Erased) && !is_replaced && !truth.was_released_before_rewind(copy) {
            world::fail("erased copy recorded", format_args!("entry {:?} names {copy}", truth.committed.index()));
        } else if condition.is_none() && machine.is_some() && !truth.changed_disks.contains(&copy.host) {
            world::fail(
                "recorded copy is not durable",
                format_args!("entry {:?} names {copy}", truth.committed.index()),
            );
        } else if condition != Some(CopyCondition::Corrupt) {
            truth.ledger.set(copy, CopyCondition::Missing);
        }
    }
    truth.ledger.set_named(copy);
}

/// Checks the extents that an entry has created.
pub(super) fn check_min_copies(truth: &GroundTruth, transition: &StateTransition) {
    let blobs: BTreeSet<BlobId> = transition.named.iter().map(|copy| copy.blob_id).collect();
    let records = blobs.into_iter().filter_map(|blob| truth.committed.record(blob));
    for extent in records.filter(|extent| extent.placement_rev == 1) {
        world::count(CounterGroup::Check, "min_copies");
        let required = truth.committed.min_copies().min(transition.previous_min_copies.unwrap_or(usize::MAX));
        let machines = truth.recorded(&extent).map(|copy| chassis_address(copy.host)).collect::<BTreeSet<_>>().len();
        if machines < required {
            let message = format!("blob {} is committed on {machines} machines instead of {required}", extent.blob_id);
            world::fail("write below min_copies", message);
        }
    }
}

/// Checks that a segment's copies have been erased, or are durable elsewhere.
pub(super) fn segment_unlinked(truth: &mut GroundTruth, server: &SimMachine, unlinked: &SegmentUnlinked) {
    world::count(CounterGroup::Check, "segment unlinked");
    truth
        .unlinkers
        .extend(server.process().map(|process| ((server.address, unlinked.segment), Arc::downgrade(&process))));
    let durable = disks::durable(server, None);
    let path = durable.segments.iter().find(|segment| segment.number == unlinked.segment).map(|segment| &segment.path);
    let mut sole = unlinked.copies.iter().map(|&(blob, copy)| HostedCopy { blob, host: server.address, copy });
    for copy in sole.clone() {
        // A copy that was stored while this segment was unreadable replaces the segment's copy without an event. If the
        // server crashed before the receipt, the ledger lacks the new copy.
        let successor = intact(&durable, copy.blob).filter(|new| new.is_packed && Some(&new.path) != path);
        let is_unknown = |new: HostedCopy| truth.ledger.condition(new).is_none();
        if truth.ledger.condition(copy) == Some(CopyCondition::Intact)
            && successor.and_then(|new| locate(server, new)).is_some_and(is_unknown)
        {
            truth.ledger.set(copy, CopyCondition::BeingReplaced);
        }
    }
    let is_intact = |copy: &HostedCopy| truth.ledger.condition(*copy) == Some(CopyCondition::Intact);
    // The index does not know of a copy's newer record while that segment is unreadable.
    let is_in_unread_segment = |copy: &HostedCopy| {
        let found = intact(&durable, copy.blob).filter(|found| found.is_packed && Some(&found.path) != path);
        truth.cluster.waivers.has_disk_faults() && found.is_some_and(|found| found.copy_id == Some(copy.copy))
    };
    let lost = sole.find(|copy| is_intact(copy) && !is_in_unread_segment(copy)).or_else(|| {
        let inside = durable.copies.iter().filter(|copy| Some(&copy.path) == path);
        inside.filter_map(|copy| locate(server, copy)).find(is_intact)
    });
    if let Some(copy) = lost {
        let message = format!("{} unlinks segment {}, which holds {copy}", server.name, unlinked.segment);
        world::fail("segment with a live copy unlinked", message);
    }
}

/// A power cut alone must not make a file server report that its files are missing or damaged.
pub(super) fn loss_reported(truth: &GroundTruth, server: &SimMachine, loss: &LossReported) {
    if !truth.cluster.waivers.has_disk_faults() {
        world::fail("loss reported without a fault", format_args!("{} reports the loss of a {loss:?}", server.name));
    }
}

/// Checks that all copies and erasures of a file server would survive a power cut now.
pub(super) fn verify_disk(truth: &GroundTruth, server: &SimMachine) {
    let promised = truth.ledger.promised_on(server.address);
    world::count(CounterGroup::Check, "disk keeps its copies");
    let durable = disks::durable(server, None);
    if let Some(copy) = promised.into_iter().find(|copy| intact(&durable, copy.blob).is_none()) {
        world::fail("copy lost without a fault", format_args!("{copy} is not durable on {}", server.name));
    }
    if !truth.cluster.waivers.has_disk_faults() {
        verify_removals(truth, server, &durable);
    }
}

/// Checks that a power cut would bring back nothing that was removed, and that the pack index would not miss it either.
fn verify_removals(truth: &GroundTruth, server: &SimMachine, durable: &BlobStoreContents) {
    let is_running = |process: &Weak<SimProcess>| process.upgrade().is_some_and(|process| !process.has_ended());
    let returns = |copy: &HostedCopy| {
        truth.erasers.get(copy).is_some_and(is_running)
            && !has_intact_copy(&disks::current(server, Some(copy.blob)), *copy)
    };
    if let Some(copy) = durable.copies.iter().filter_map(|copy| locate(server, copy)).find(returns) {
        world::fail("erasure is not durable", format_args!("{copy} would return after a power cut of {}", server.name));
    }
    let numbers: BTreeSet<u32> = durable.segments.iter().map(|segment| segment.number).collect();
    let is_unlinked = |number: &&u32| truth.unlinkers.get(&(server.address, **number)).is_some_and(is_running);
    if let Some(number) = numbers.iter().find(is_unlinked) {
        let message = format!("segment {number} would return after a power cut of {}", server.name);
        world::fail("erasure is not durable", message);
    }
    if let Some(number) = disks::indexed_segments(server).into_iter().find(|number| !numbers.contains(number)) {
        let message = format!("{} would miss segment {number} after a power cut", server.name);
        world::fail("loss reported without a fault", message);
    }
}

/// As [`verify_disk`], through the store's own recovery. That costs more, but includes the pack index.
pub(super) fn verify_recovery(truth: &GroundTruth, server: &SimMachine) {
    const CHECK: &str = "copy lost in a restart";
    let promised = truth.ledger.promised_on(server.address);
    world::count(CounterGroup::Check, "copies survive a restart");
    match disks::after_power_cut(server, promised.iter().map(|copy| copy.blob)) {
        Err(error) => world::fail(CHECK, format_args!("{} would not start: {error:#}", server.name)),
        Ok(found) => {
            if let Some(copy) = promised.iter().find(|copy| !found.contains_key(&copy.blob)) {
                world::fail(CHECK, format_args!("{} would not find {copy} after a power cut", server.name));
            }
        }
    }
}

/// Updates the ledger after a fault has changed a disk. `loss` is the condition of the copies that it has destroyed.
pub(super) fn record_fault(truth: &mut GroundTruth, server: &SimMachine, loss: CopyCondition) {
    let host = server.address;
    truth.changed_disks.insert(host);
    let current = disks::current(server, None);
    for copy in truth.ledger.promised_on(host) {
        let is_replaced = truth.ledger.condition(copy) == Some(CopyCondition::BeingReplaced);
        if !(has_intact_copy(&current, copy) || is_replaced && intact(&current, copy.blob).is_some()) {
            detail!(server.name, "has lost {copy}");
            truth.ledger.set(copy, loss);
            if loss == CopyCondition::Missing {
                truth.vanished.insert(copy, VanishedCopy { is_due: false });
            }
        }
    }
    // A copy that is put back need only be kept if a record still names it.
    for extent in truth.committed.live_extents().values() {
        let Some(copy) = truth.recorded(extent).find(|copy| copy.host == host) else { continue };
        if truth.ledger.promised(copy.blob, host).is_none() && has_intact_copy(&current, copy) {
            truth.ledger.set(copy, CopyCondition::Intact);
            truth.vanished.remove(&copy);
        }
    }
}
