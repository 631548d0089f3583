use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{CopyAt, Fault, Outcome, rules, tables};

record! {
    /// Marks copies as damaged or missing. They stop counting at once, and their extents are queued for repair. They
    /// stay referenced, since each may be the last copy.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Report as "report of damage" {
        /// 1 to `MAX_COPIES_LISTED`.
        pub copies: Vec<CopyAt> = 1,
    }
}

impl CommandHandler for Report {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_copies(&self.copies)?;
        let mut rows = 0;
        for copy in &self.copies {
            rows += u32::from(mark_damaged(change, copy)?);
        }
        if rows > 0 {
            tables::note_loss(change.store)?;
        }
        Ok(Outcome::Progress { rows, more: false })
    }
}

fn mark_damaged(change: &mut StateChange<'_>, copy: &CopyAt) -> Result<bool, Fault> {
    let Some(placement) = tables::placement(change.store, copy.server_id, copy.blob_id)? else { return Ok(false) };
    let Some(mut extent) = tables::extent(change.store, placement.at)? else { return Ok(false) };
    let referenced = extent
        .replicas
        .iter_mut()
        .find(|replica| (replica.server_id, replica.copy_id) == (copy.server_id, copy.copy_id) && !replica.damaged);
    let Some(replica) = referenced else { return Ok(false) };
    replica.damaged = true;
    extent.placement_rev = extent.placement_rev.saturating_add(1);
    change.settle_repair(placement.at, extent)?;
    Ok(true)
}
