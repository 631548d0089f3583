//! Maintains the list of pending repairs that the servers' counters do not reveal.

use super::StateChange;
use crate::rows::{Extent, QueuedRepair, RepairReason};
use crate::{ExtentAt, Fault, tables};

impl StateChange<'_> {
    /// Lists an extent for repair, or unlists it. It is listed while it references too few or too many copies, a copy
    /// is damaged, or two share a machine needlessly. Also writes the extent's row, which records its position in the
    /// list.
    pub(crate) fn settle_repair(&mut self, at: ExtentAt, mut extent: Extent) -> Result<(), Fault> {
        let mut since = self.now;
        if let Some(copies) = extent.owed {
            since = tables::repair(self.store, copies, at)?.map_or(since, |repair| repair.since);
            tables::delete_repair(self.store, copies, at)?;
        }
        let damaged = extent.replicas.iter().any(|replica| replica.damaged);
        extent.owed = None;
        if extent.lost {
            // An extent that an admin has written off as lost is not queued for repair. The write-off ends as soon as
            // the extent has a valid copy again.
            if self.valid_copies(&extent.replicas)? == 0 {
                return tables::put_extent(self.store, at, &extent);
            }
            extent.lost = false;
            tables::delete_lost_blob(self.store, extent.blob_id)?;
        }
        let miscounted = extent.replicas.len() != self.wanted_copies();
        if damaged || miscounted || self.could_spread(&extent)? {
            let reason = if damaged { RepairReason::BadCopy } else { RepairReason::ShortWrite };
            let copies = u32::try_from(self.valid_copies(&extent.replicas)?).unwrap_or(u32::MAX);
            tables::put_repair(self.store, copies, at, &QueuedRepair { reason, since })?;
            extent.owed = Some(copies);
        }
        tables::put_extent(self.store, at, &extent)
    }
}
