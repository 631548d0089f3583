use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{CopyAt, Outcome, rules, safe_mode, tables};

record! {
    /// Marks unreferenced copies as garbage. If this races with a commit that references a copy, the log orders the two
    /// and the later one fails, so no clock is involved.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Condemn as "condemnation" {
        /// 1 to `MAX_COPIES_LISTED`.
        pub copies: Vec<CopyAt> = 1,
    }
}

impl CommandHandler for Condemn {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_copies(&self.copies)?;
        if safe_mode::is_on(change.store)? {
            // A later inventory finds these copies again.
            return Ok(Outcome::Progress { rows: 0, more: false });
        }
        let mut rows = 0;
        for copy in &self.copies {
            let known = tables::server(change.store, copy.server_id)?.is_some();
            let listed = tables::garbage(change.store, copy.server_id, copy.blob_id, copy.copy_id)?.is_some();
            // A server stores one copy per blob. If the index references a different copy id there, this copy comes
            // from a repair whose commit was lost, and may hold the only good bytes.
            let referenced = tables::placement(change.store, copy.server_id, copy.blob_id)?.is_some();
            if known && !listed && !referenced {
                change.add_garbage(copy.server_id, copy.blob_id, copy.copy_id)?;
                rows += 1;
            }
        }
        Ok(Outcome::Progress { rows, more: false })
    }
}
