use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::tables::{self, ExpiryTarget};
use crate::{CopyAt, Outcome, rules};

record! {
    /// Records that these garbage copies have been erased. Their rows stay until no delayed message can refer to them:
    /// neither a deletion request, nor a commit with a receipt (a file server's proof that it stored the copy) from
    /// before the erasure.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Deleted as "deletion of copies" {
        /// 1 to `MAX_COPIES_LISTED`.
        pub copies: Vec<CopyAt> = 1,
    }
}

impl CommandHandler for Deleted {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_copies(&self.copies)?;
        let mut rows = 0;
        for copy in &self.copies {
            let (server, blob, id) = (copy.server_id, copy.blob_id, copy.copy_id);
            let Some(mut row) = tables::garbage(change.store, server, blob, id)? else { continue };
            if row.deleted_at.is_none() {
                row.deleted_at = Some(change.now);
                tables::put_garbage(change.store, server, blob, id, &row)?;
                let policy = &change.policy;
                let until = policy.garbage_linger_ms.max(policy.receipt_ttl_ms.saturating_add(1));
                tables::put_expiry(change.store, change.now.plus_ms(until), &ExpiryTarget::Garbage(server, blob, id))?;
                rows += 1;
            }
        }
        Ok(Outcome::Progress { rows, more: false })
    }
}
