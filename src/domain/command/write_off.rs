use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::redundancy::RedundancyModel;
use crate::rows::{Extent, ServerState};
use crate::rule_error::{RuleError, require};
use crate::{ExtentAt, Fault, Outcome, RejectionKind, rules, tables};

/// Maximum extents per command. Each changes up to 13 rows.
const MAX_EXTENTS: usize = 64;

record! {
    /// Marks unreadable extents as lost, so that they neither wait for a repair nor keep a dead server in the cluster.
    /// Nothing is erased. An extent that is readable or deleted by now is skipped. Responds with the number that it
    /// changed.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct WriteOff as "write-off" {
        /// 1 to 64.
        pub extents: Vec<ExtentAt> = 1,
        /// How long a server that went down unannounced is assumed to be restarting.
        pub grace_ms: u64 = 2,
    }
}

impl CommandHandler for WriteOff {
    const SINCE: Schema = Schema::THIRD;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let bounded = (1..=MAX_EXTENTS).contains(&self.extents.len());
        require(bounded, RejectionKind::InvalidRequest, "one request must write off 1 to 64 extents")?;
        let model = RedundancyModel::read(change.store)?;
        let mut rows = 0;
        for &at in &self.extents {
            let Some(extent) = tables::live_extent(change.store, at)? else { continue };
            if !model.margin(&extent).is_readable() {
                rules::check_write_off(change.store, &extent, change.now, self.grace_ms)?;
                rows += u32::from(write_off(change, at, extent)?);
            }
        }
        Ok(Outcome::Progress { rows, more: false })
    }
}

/// Marks one extent as lost, and returns whether it changed. Copies on servers that are down or draining are removed
/// from its replica list but not scheduled for deletion, so an inventory finds and adopts them if their disk returns.
/// Damaged copies on other servers stay, because their intact ranges can still be read.
fn write_off(change: &mut StateChange<'_>, at: ExtentAt, extent: Extent) -> Result<bool, Fault> {
    let mut replicas = Vec::new();
    for replica in &extent.replicas {
        if tables::server(change.store, replica.server_id)?.is_some_and(|server| server.state == ServerState::Up) {
            replicas.push(*replica);
        } else {
            tables::delete_placement(change.store, replica.server_id, extent.blob_id)?;
        }
    }
    if extent.lost && replicas == extent.replicas {
        return Ok(false);
    }
    for (list, add) in [(&extent.replicas, false), (&replicas, true)] {
        for (position, replica) in list.iter().enumerate() {
            change.count_copy(extent.blob_id, replica, position, extent.size, add)?;
        }
    }
    tables::put_lost_blob(change.store, extent.blob_id, at)?;
    let placement_rev = extent.placement_rev.saturating_add(1);
    change.settle_repair(at, Extent { replicas, placement_rev, lost: true, ..extent })?;
    Ok(true)
}
