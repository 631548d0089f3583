use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::simulation::tuned_count;
use crate::{Outcome, ServerId, tables};

/// Placements read per command, each with its extent.
const BATCH: usize = 250;

record! {
    /// Continues recounting the referenced copies of a server whose counters were inconsistent. The last batch replaces
    /// the counters. Does nothing if no recount is pending.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Recount as "recount command" {
        pub server_id: ServerId = 1,
    }
}

impl CommandHandler for Recount {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let id = self.server_id;
        let idle = Outcome::Progress { rows: 0, more: false };
        let Some(mut server) = tables::server(change.store, id)? else { return Ok(idle) };
        let Some(mut recount) = server.recount else { return Ok(idle) };
        let batch = tuned_count("recount batch", BATCH, 1..=16);
        let rows = tables::placements_after(change.store, id, recount.through, batch)?;
        for (blob, placement) in &rows {
            let extent = tables::extent(change.store, placement.at)?.filter(|extent| extent.blob_id == *blob);
            let Some(extent) = extent else { continue };
            let mut replicas = extent.replicas.iter().enumerate();
            if let Some((position, replica)) = replicas.find(|(_, replica)| replica.server_id == id) {
                recount.tally.step(server.is_stale(replica.epoch), position, extent.size, true);
            }
        }
        let more = rows.len() == batch;
        if more {
            recount.through = rows.last().map(|(blob, _)| *blob);
            server.recount = Some(recount);
        } else {
            server.set_tally(recount.tally);
            server.recount = None;
        }
        tables::put_server(change.store, &server)?;
        Ok(Outcome::Progress { rows: u32::try_from(rows.len()).unwrap_or(u32::MAX), more })
    }
}
