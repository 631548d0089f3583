//! Decides which copies a fault may destroy without going beyond the guarantees.
//!
//! A change of a record that is under way may drop any copy and name any other, but it leaves `copies` of them. So a
//! blob is safe while fewer than `copies` of the copies that a record names, or may yet name, are destroyed.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::disks;
use super::ledger::{CopyCondition, HostedCopy};
use super::truth::GroundTruth;
use crate::machine::SimMachine;
use ringmaster_domain::rows::Extent;
use ringmaster_domain::{BlobId, Table};

pub(super) fn may_destroy(truth: &GroundTruth, server: &SimMachine, blobs: Option<&[BlobId]>) -> bool {
    let excuses = &truth.cluster.waivers;
    if !excuses.rewinds().is_empty() {
        // The index no longer says which copies are needed.
        return false;
    }
    let live = truth.committed.live_extents();
    let garbage: BTreeSet<HostedCopy> = truth.committed.garbage().into_iter().map(|copy| truth.locate(copy)).collect();
    let intact = disks::current(server, None).copies.into_iter().filter(|copy| copy.is_intact);
    let hit = intact.filter(|copy| blobs.is_none_or(|blobs| blobs.contains(&copy.blob_id)));
    let hit: Vec<_> = hit.collect();
    if blobs.is_some() && hit.iter().any(|copy| copy.has_older_record) {
        // Until compaction has unlinked the old segment, the ledger could not tell that the copy in use is destroyed.
        return false;
    }
    hit.iter()
        .filter_map(|copy| Some(HostedCopy { blob: copy.blob_id, host: server.address, copy: copy.copy_id? }))
        .all(|copy| match live.get(&copy.blob) {
            _ if truth.ledger.condition(copy) == Some(CopyCondition::Erased) => true,
            Some(extent) => is_redundant(truth, extent, copy, &garbage),
            None => is_unneeded(truth, copy, &garbage),
        })
}

pub(super) fn blobs_only_on(truth: &GroundTruth, disks: &[IpAddr]) -> Vec<BlobId> {
    let survives = |blob: BlobId| {
        let mut elsewhere = truth.ledger.of_blob(blob).filter(|(copy, _)| !disks.contains(&copy.host));
        elsewhere.any(|(copy, status)| status.was_named && truth.is_good(copy) && !truth.erasable.contains(&copy))
    };
    let hit = disks.iter().flat_map(|disk| truth.ledger.promised_on(*disk));
    hit.map(|copy| copy.blob).filter(|blob| !survives(*blob)).collect()
}

/// Whether a copy of a live blob may be destroyed.
fn is_redundant(truth: &GroundTruth, extent: &Extent, copy: HostedCopy, garbage: &BTreeSet<HostedCopy>) -> bool {
    let recorded: Vec<HostedCopy> = truth.recorded(extent).collect();
    let pending = truth.ledger.of_blob(copy.blob).filter(|(other, status)| {
        !status.was_named && status.condition != CopyCondition::Erased && !garbage.contains(other)
    });
    let candidates = recorded.iter().copied().chain(pending.map(|(other, _)| other));
    let destroyed = candidates.filter(|other| other.host != copy.host && !truth.is_good(*other)).count();
    let survives = recorded.iter().any(|other| other.host != copy.host && truth.is_good(*other));
    survives && (garbage.contains(&copy) || destroyed + 1 < truth.committed.copies())
}

/// Whether a copy of a deleted or uncommitted blob may be destroyed.
fn is_unneeded(truth: &GroundTruth, copy: HostedCopy, garbage: &BTreeSet<HostedCopy>) -> bool {
    let copies = || truth.ledger.of_blob(copy.blob);
    if copies().all(|(_, status)| !status.was_named) {
        // A write may be about to commit with this copy alone.
        return garbage.contains(&copy);
    }
    // Downloads and backups still read a deleted blob until its erasure begins.
    let is_expired = !truth.committed.has_rows(Table::Holds)
        && truth.committed.record(copy.blob).is_none()
        && copies().any(|(_, status)| status.was_named && status.condition == CopyCondition::Erased);
    is_expired || copies().any(|(other, status)| other.host != copy.host && status.was_named && truth.is_good(other))
}
