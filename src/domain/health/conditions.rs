//! The conditions under which a measurement of the data's redundancy stays valid.

use crate::redundancy::{Margin, RedundancyModel};
use crate::rows::{ReplicaTally, Server, Sweep, SweepKind};
use crate::{Fault, ReadStore, query, tables};

/// All state whose change can leave an existing extent with less redundancy than the policy's target. While it is
/// unchanged, only background jobs change the copies of an extent, and they do not lower its redundancy below the
/// target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MeasurementConditions {
    /// The servers without their counters, which every write changes.
    servers: Vec<Server>,
    target: Margin,
    /// Rises when a copy is reported as damaged or missing, among other events.
    losses: u64,
    /// The background scan that follows a change of `copies`, without its progress. It reveals a policy change even if
    /// that was reverted and `target` is the same again.
    sweep: Option<Sweep>,
    is_restoring: bool,
}

impl MeasurementConditions {
    pub(super) fn read(store: &dyn ReadStore, model: &RedundancyModel) -> Result<Self, Fault> {
        let mut servers = tables::servers(store)?;
        for server in &mut servers {
            server.set_tally(ReplicaTally::default());
            (server.recount, server.doubt, server.awaited_until) = (None, None, None);
        }
        Ok(Self {
            servers,
            target: model.target(),
            losses: tables::losses(store)?,
            sweep: tables::sweep(store, SweepKind::Copies)?.map(|sweep| Sweep { through: None, short: false, ..sweep }),
            is_restoring: query::is_restoring(store)?,
        })
    }

    /// The servers that accept new copies.
    pub(super) fn accepting(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(|server| server.is_eligible())
    }

    /// The part of the target that the serving servers can provide. It is the margin of a cluster without data.
    pub(super) fn best_margin(&self) -> Margin {
        Margin::of_copies(self.servers.iter().filter(|server| server.is_serving())).weakest(self.target)
    }
}
