use super::Change;
use crate::machine::command::MAX_COPIES_LISTED;
use crate::machine::rows::EntryKind;
use crate::machine::stop::{LegacyRuleError, require};
use crate::machine::tables::{self, LegacyExpiry};
use crate::machine::{CopyAt, Fault, Outcome, RejectionKind};

impl Change<'_> {
    pub(super) fn condemn(&mut self, copies: &[CopyAt]) -> Result<Outcome, LegacyRuleError> {
        check_count(copies)?;
        let mut rows = 0;
        for copy in copies {
            let known = tables::server(self.store, copy.server_id)?.is_some();
            let listed = tables::garbage(self.store, copy.server_id, copy.blob_id, copy.copy_id)?.is_some();
            let named = tables::placement(self.store, copy.server_id, copy.blob_id)?.is_some();
            if known && !listed && !named {
                self.list_garbage(copy.server_id, copy.blob_id, copy.copy_id)?;
                rows += 1;
            }
        }
        Ok(Outcome::Progress { rows, more: false })
    }

    pub(super) fn deleted(&mut self, copies: &[CopyAt]) -> Result<Outcome, LegacyRuleError> {
        check_count(copies)?;
        let mut rows = 0;
        for copy in copies {
            let (server, blob, id) = (copy.server_id, copy.blob_id, copy.copy_id);
            let Some(mut row) = tables::garbage(self.store, server, blob, id)? else { continue };
            if row.deleted_at.is_none() {
                row.deleted_at = Some(self.now);
                tables::put_garbage(self.store, server, blob, id, &row)?;
                let policy = &self.policy;
                let until = self.now.plus_ms(policy.garbage_linger_ms.max(policy.receipt_ttl_ms + 1));
                tables::put_expiry(self.store, until, &LegacyExpiry::Garbage(server, blob, id))?;
                rows += 1;
            }
        }
        Ok(Outcome::Progress { rows, more: false })
    }

    pub(super) fn report(&mut self, copies: &[CopyAt]) -> Result<Outcome, LegacyRuleError> {
        check_count(copies)?;
        let mut rows = 0;
        for copy in copies {
            rows += u32::from(self.mark_damaged(copy)?);
        }
        Ok(Outcome::Progress { rows, more: false })
    }

    fn mark_damaged(&mut self, copy: &CopyAt) -> Result<bool, Fault> {
        let Some(placement) = tables::placement(self.store, copy.server_id, copy.blob_id)? else { return Ok(false) };
        let mut entry = tables::known_entry(self.store, placement.file_id)?;
        let EntryKind::File(content) = &mut entry.kind else { return Ok(false) };
        let named = content
            .replicas
            .iter_mut()
            .find(|replica| (replica.server_id, replica.copy_id) == (copy.server_id, copy.copy_id) && !replica.damaged);
        let Some(replica) = named else { return Ok(false) };
        replica.damaged = true;
        content.placement_rev += 1;
        let content = content.clone();
        tables::put_entry(self.store, &entry)?;
        self.settle_repair(&entry, &content)?;
        Ok(true)
    }
}

fn check_count(copies: &[CopyAt]) -> Result<(), LegacyRuleError> {
    let bounded = (1..=MAX_COPIES_LISTED).contains(&copies.len());
    require(bounded, RejectionKind::InvalidRequest, "one command names 1 to 250 copies")
}
