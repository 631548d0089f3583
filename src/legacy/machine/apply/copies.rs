use super::Change;
use crate::machine::command::{NewContent, Receipt};
use crate::machine::rows::{BlobOwner, Content, Garbage, Repair, RepairReason};
use crate::machine::stop::{LegacyRuleError, reject};
use crate::machine::tables::{self, MAX_COPIES};
use crate::machine::{BlobId, CopyId, Fault, FileId, RejectionKind, Replica, ServerId};

impl Change<'_> {
    pub(super) fn admit(&mut self, new: &NewContent) -> Result<Vec<Replica>, LegacyRuleError> {
        let stale = RejectionKind::StaleReceipt;
        let mut replicas = Vec::with_capacity(new.receipts.len());
        for receipt in &new.receipts {
            replicas.push(self.judge(new.blob_id, receipt)?);
            let id = receipt.server_id;
            if tables::placement(self.store, id, new.blob_id)?.is_some() {
                return Err(reject(stale, format!("a record names the blob on file server {id}: use a fresh blob id")));
            }
        }
        let eligible = tables::servers(self.store)?.iter().filter(|server| server.is_eligible()).count();
        if replicas.len() < eligible.min(self.wanted_copies()) {
            return Err(reject(stale, "more copies can be made than were: copy the blob to another file server"));
        }
        for surplus in replicas.split_off(replicas.len().min(self.wanted_copies())) {
            self.list_garbage(surplus.server_id, new.blob_id, surplus.copy_id)?;
        }
        Ok(replicas)
    }

    pub(super) fn judge(&self, blob: BlobId, receipt: &Receipt) -> Result<Replica, LegacyRuleError> {
        let stale = RejectionKind::StaleReceipt;
        let id = receipt.server_id;
        let serves = tables::server(self.store, id)?.is_some_and(|server| server.serves(receipt.epoch));
        if !serves {
            return Err(reject(stale, format!("file server {id} is down or has another epoch: copy the blob anew")));
        }
        let age_ms = self.now.0.saturating_sub(receipt.received_at.0);
        if age_ms > self.policy.receipt_ttl_ms {
            return Err(reject(stale, format!("the receipt of file server {id} is too old: renew it by HEAD")));
        }
        if tables::garbage(self.store, id, blob, receipt.copy_id)?.is_some() {
            return Err(reject(stale, format!("the copy on file server {id} is condemned: copy the blob anew")));
        }
        Ok(Replica { server_id: id, epoch: receipt.epoch, copy_id: receipt.copy_id, damaged: false })
    }

    pub(super) fn wanted_copies(&self) -> usize {
        usize::try_from(self.policy.copies).unwrap_or(usize::from(MAX_COPIES))
    }

    pub(super) fn enlist(&mut self, file_id: FileId, content: &Content) -> Result<(), Fault> {
        let placement = BlobOwner { file_id, version: content.version };
        for (position, replica) in content.replicas.iter().enumerate() {
            tables::put_placement(self.store, replica.server_id, content.blob_id, &placement)?;
            self.count(replica, position, content.size, true)?;
        }
        if content.replicas.len() < self.wanted_copies() {
            let copies = u8::try_from(content.replicas.len()).unwrap_or(MAX_COPIES);
            let repair = Repair { reason: RepairReason::ShortWrite, since: self.now };
            tables::put_repair(self.store, copies, file_id, &repair)?;
        }
        Ok(())
    }

    pub(super) fn release(&mut self, file_id: FileId, content: &Content) -> Result<(), Fault> {
        for (position, replica) in content.replicas.iter().enumerate() {
            tables::delete_placement(self.store, replica.server_id, content.blob_id)?;
            self.list_garbage(replica.server_id, content.blob_id, replica.copy_id)?;
            self.count(replica, position, content.size, false)?;
        }
        tables::delete_repairs(self.store, file_id)
    }

    pub(super) fn list_garbage(&mut self, server: ServerId, blob: BlobId, copy: CopyId) -> Result<(), Fault> {
        let row = Garbage { since: self.now, deleted_at: None };
        tables::put_garbage(self.store, server, blob, copy, &row)
    }

    pub(super) fn count(&mut self, replica: &Replica, position: usize, size: u64, add: bool) -> Result<(), Fault> {
        let id = replica.server_id;
        let Some(mut server) = tables::server(self.store, id)? else { return Ok(()) };
        let step = |value: u64, by: u64| {
            let stepped = if add { value.checked_add(by) } else { value.checked_sub(by) };
            stepped.ok_or_else(|| Fault(format!("a counter of file server {id} is inconsistent")))
        };
        if server.epoch != replica.epoch {
            server.stale = step(server.stale, 1)?;
            return tables::put_server(self.store, &server);
        }
        if position == 0 {
            server.primaries = step(server.primaries, 1)?;
        } else {
            server.backups = step(server.backups, 1)?;
        }
        server.bytes = step(server.bytes, size)?;
        tables::put_server(self.store, &server)
    }

    pub(super) fn counted(&self, replicas: &[Replica]) -> Result<usize, Fault> {
        let mut counted = 0;
        for replica in replicas {
            let counts = tables::server(self.store, replica.server_id)?.is_some_and(|server| server.counts(replica));
            counted += usize::from(counts);
        }
        Ok(counted)
    }
}
