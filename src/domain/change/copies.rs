//! Keeps the tables `Placements`, `Garbage` and `Repairs`, and the servers' counters, consistent with the copies that
//! extents reference. A *receipt* is a file server's confirmation that it has stored a copy.

use super::StateChange;
use crate::placement::required_machines;
use crate::redundancy::Margin;
use crate::rows::{Extent, GarbageRow, Placement, QueuedRepair, RecountProgress, RepairReason, ReplicaTally, Server};
use crate::rule_error::{RuleError, reject};
use crate::tables::{self, MAX_COPIES};
use crate::terms::{NewContent, Receipt};
use crate::{
    BlobId, ClusterTime, CopyId, ExtentAt, Fault, RejectionKind, Replica, Schema, ServerId, Sha256, backup_retention,
};

impl StateChange<'_> {
    /// Builds an extent from the receipts of a commit.
    pub(crate) fn admit(&mut self, new: &NewContent) -> Result<Extent, RuleError> {
        self.admit_copies(new.blob_id, new.size, new.sha256, &new.receipts)
    }

    /// Validates a commit's receipts and builds an extent from them. The node recovers from these rejections by itself,
    /// so call this after all checks whose errors the user must see. Copies beyond the current policy become garbage at
    /// once, because no job would find them later.
    pub(crate) fn admit_copies(
        &mut self,
        blob_id: BlobId,
        size: u64,
        sha256: Sha256,
        receipts: &[Receipt],
    ) -> Result<Extent, RuleError> {
        let stale = RejectionKind::StaleReceipt;
        let mut replicas = Vec::with_capacity(receipts.len());
        let mut holders = Vec::with_capacity(receipts.len());
        for receipt in receipts {
            let (replica, holder) = self.validate_receipt_with_server(blob_id, receipt)?;
            let id = receipt.server_id;
            // The write was placed before the drain, and the operator may already have been told to stop the server.
            if holder.is_drained() && tables::schema(self.store)? >= Some(Schema::SECOND) {
                return Err(reject(stale, format!("file server {id} is drained: copy the blob to another one")));
            }
            replicas.push(replica);
            holders.push(holder);
            if tables::placement(self.store, id, blob_id)?.is_some() {
                return Err(reject(
                    stale,
                    format!("the blob on file server {id} is already referenced: use a new blob id"),
                ));
            }
        }
        let copies = replicas.len();
        if copies < self.wanted_copies() && (copies as u64) < tables::eligible(self.store)? {
            return Err(reject(
                stale,
                "the blob has fewer copies than the policy requires: copy it to another file server",
            ));
        }
        for surplus in replicas.split_off(replicas.len().min(self.wanted_copies())) {
            self.add_garbage(surplus.server_id, blob_id, surplus.copy_id)?;
        }
        holders.truncate(replicas.len());
        let required = required_machines(self.store, &self.policy)?;
        let margin = Margin::of_copies(&holders);
        if required > 1 && margin.machines < required {
            return Err(reject(
                stale,
                format!("min_copies needs copies on {required} machines: copy the blob to another one"),
            ));
        }
        let mut extent = Extent { blob_id, size, sha256, owed: None, replicas, placement_rev: 1, lost: false };
        // Read the other servers only if copies share a machine or a named zone, which most writes do not. If only the
        // other servers have zone names, a later background check finds the extent.
        let shares_zone = margin.zones < margin.disks && holders.iter().any(|holder| !holder.zone.is_empty());
        let is_crowded = margin.machines < margin.disks || shares_zone;
        if margin.disks < self.wanted_copies() || (is_crowded && self.could_spread(&extent)?) {
            extent.owed = Some(u32::try_from(margin.disks).unwrap_or(u32::MAX));
        }
        Ok(extent)
    }

    /// Returns the replica that a receipt describes, if the receipt is still valid.
    pub(crate) fn validate_receipt(&self, blob: BlobId, receipt: &Receipt) -> Result<Replica, RuleError> {
        Ok(self.validate_receipt_with_server(blob, receipt)?.0)
    }

    /// Like `validate_receipt`, but also returns the replica's file server.
    fn validate_receipt_with_server(&self, blob: BlobId, receipt: &Receipt) -> Result<(Replica, Server), RuleError> {
        let stale = RejectionKind::StaleReceipt;
        let id = receipt.server_id;
        let Some(server) = tables::server(self.store, id)?.filter(|server| server.serves(receipt.epoch)) else {
            return Err(reject(
                stale,
                format!("file server {id} is down or its epoch has changed: copy the blob again"),
            ));
        };
        // A receipt's timestamp may be slightly ahead of the log if its leader failed before that time was applied.
        let age_ms = self.now.0.saturating_sub(receipt.received_at.0);
        if age_ms > self.policy.receipt_ttl_ms {
            return Err(reject(stale, format!("the receipt from file server {id} has expired: renew it")));
        }
        if tables::garbage(self.store, id, blob, receipt.copy_id)?.is_some() {
            return Err(reject(
                stale,
                format!("the copy on file server {id} is marked for deletion: copy the blob again"),
            ));
        }
        Ok((Replica { server_id: id, epoch: receipt.epoch, copy_id: receipt.copy_id, damaged: false }, server))
    }

    pub(crate) fn wanted_copies(&self) -> usize {
        usize::try_from(self.policy.copies).unwrap_or(usize::from(MAX_COPIES))
    }

    /// Adds an extent's copies to the per-server index and counters, and queues its repair if one is pending.
    pub(crate) fn index_extent(&mut self, at: ExtentAt, extent: &Extent) -> Result<(), Fault> {
        for (position, replica) in extent.replicas.iter().enumerate() {
            let placement = Placement { at, copy_id: replica.copy_id };
            tables::put_placement(self.store, replica.server_id, extent.blob_id, &placement)?;
            self.count_copy(extent.blob_id, replica, position, extent.size, true)?;
        }
        if let Some(copies) = extent.owed {
            let repair = QueuedRepair { reason: RepairReason::ShortWrite, since: self.now };
            tables::put_repair(self.store, copies, at, &repair)?;
        }
        Ok(())
    }

    /// Reverses `index_extent`. All copies become garbage, including those of older epochs, whose bytes may still be on
    /// disk.
    pub(crate) fn release(&mut self, at: ExtentAt, extent: &Extent) -> Result<(), Fault> {
        self.release_since(at, extent, self.now)
    }

    /// Like `release`, for an extent that lost its last reference at `since`.
    pub(crate) fn release_since(&mut self, at: ExtentAt, extent: &Extent, since: ClusterTime) -> Result<(), Fault> {
        let replaced = backup_retention::mark_of(self.store, at.content_id)?;
        for (position, replica) in extent.replicas.iter().enumerate() {
            let (server, blob, copy) = (replica.server_id, extent.blob_id, replica.copy_id);
            tables::delete_placement(self.store, server, blob)?;
            tables::put_garbage(
                self.store,
                server,
                blob,
                copy,
                &GarbageRow { since, deleted_at: None, orphan_bytes: None, replaced, needs_confirmation: false },
            )?;
            self.count_copy(extent.blob_id, replica, position, extent.size, false)?;
        }
        if extent.lost {
            tables::delete_lost_blob(self.store, extent.blob_id)?;
        }
        match extent.owed {
            Some(copies) => tables::delete_repair(self.store, copies, at),
            None => Ok(()),
        }
    }

    pub(crate) fn add_garbage(&mut self, server: ServerId, blob: BlobId, copy: CopyId) -> Result<(), Fault> {
        let row = GarbageRow {
            since: self.now,
            deleted_at: None,
            orphan_bytes: None,
            replaced: None,
            needs_confirmation: false,
        };
        tables::put_garbage(self.store, server, blob, copy, &row)
    }

    /// Adds a copy to its server's counters, or subtracts it. See `rows::Server` for their meaning.
    ///
    /// Counters are derived from other rows, so an inconsistent counter triggers a `Recount` instead of a
    /// fault.
    pub(crate) fn count_copy(
        &mut self,
        blob: BlobId,
        replica: &Replica,
        position: usize,
        size: u64,
        add: bool,
    ) -> Result<(), Fault> {
        let Some(mut server) = tables::server(self.store, replica.server_id)? else { return Ok(()) };
        let stale = server.is_stale(replica.epoch);
        let mut tally = server.tally();
        let exact = tally.step(stale, position, size, add);
        server.set_tally(tally);
        match &mut server.recount {
            Some(recount) if recount.through.is_some_and(|through| blob <= through) => {
                if !recount.tally.step(stale, position, size, add) {
                    *recount = RecountProgress::default();
                }
            }
            Some(_) => {}
            None if exact => {}
            None => server.recount = Some(RecountProgress::default()),
        }
        if let Some(doubt) = &mut server.doubt {
            let step = |confirmed: &mut ReplicaTally| confirmed.step(replica.epoch < doubt.from, position, size, add);
            let exact = doubt.tally.as_mut().is_some_and(step);
            doubt.tally = doubt.tally.filter(|_| exact && server.recount.is_none());
        }
        tables::put_server(self.store, &server)
    }

    /// The number of replicas that count towards redundancy.
    pub(crate) fn valid_copies(&self, replicas: &[Replica]) -> Result<usize, Fault> {
        let mut valid_copies = 0;
        for replica in replicas {
            let counts = tables::server(self.store, replica.server_id)?.is_some_and(|server| server.counts(replica));
            valid_copies += usize::from(counts);
        }
        Ok(valid_copies)
    }
}
