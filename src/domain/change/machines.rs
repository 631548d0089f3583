//! Keeps the repair list right for extents whose copies share a machine.
//!
//! Such an extent is pending repair exactly while a file server on another machine accepts files. A commit or a repair lists
//! the extent that it writes. When the machines that accept files change, a sweep corrects the list for all others.

use std::collections::BTreeSet;

use super::Change;
use crate::placement::machines;
use crate::rows::{Server, SweepKind};
use crate::{Fault, Replica, Schema, tables};

impl Change<'_> {
    pub(super) fn knows_machines(&self) -> Result<bool, Fault> {
        Ok(tables::schema(self.store)? >= Some(Schema::SECOND))
    }

    /// Whether two of `holders` share a machine although another machine could take a copy.
    pub(super) fn could_spread(&self, holders: &[Server]) -> Result<bool, Fault> {
        let used = machines(holders);
        if used.len() == holders.len() || !self.knows_machines()? {
            return Ok(false);
        }
        Ok(tables::servers(self.store)?.iter().any(|server| server.is_eligible() && !used.contains(server.machine())))
    }

    /// The file servers that hold these replicas.
    pub(super) fn holders(&self, replicas: &[Replica]) -> Result<Vec<Server>, Fault> {
        replicas.iter().filter_map(|replica| tables::server(self.store, replica.server_id).transpose()).collect()
    }

    /// Starts a sweep if the change of `server` can affect the repair list. `before` are all servers before that change.
    pub(super) fn review_machines(&mut self, before: &[Server], server: &Server) -> Result<(), Fault> {
        let after = tables::servers(self.store)?;
        let old = before.iter().find(|old| old.server_id == server.server_id);
        let moved = old.is_some_and(|old| old.machine() != server.machine() && old.named() > 0);
        if moved {
            // The extents of an upload may now be on fewer machines than when they were checked.
            tables::note_loss(self.store)?;
        }
        let (had, has) = (accepting(before), accepting(&after));
        // With at least `copies` machines before and after, every extent that shares one is listed and stays listed.
        let is_scarce = had.len().min(has.len()) < self.wanted_copies();
        let gained = !has.is_subset(&had);
        let lost = !had.is_subset(&has);
        let matters =
            moved || (is_scarce && (gained || (lost && !tables::repairs_from(self.store, &[], 1)?.is_empty())));
        if matters && (self.may_share(before) || self.may_share(&after)) {
            self.begin_sweep(SweepKind::Copies)?;
        }
        Ok(())
    }

    /// Starts a sweep for the extents that were placed at schema 1, which ignores machines.
    pub(crate) fn begin_tracking_machines(&mut self) -> Result<(), Fault> {
        if self.may_share(&tables::servers(self.store)?) {
            self.begin_sweep(SweepKind::Copies)?;
        }
        Ok(())
    }

    /// Whether some extent may have two copies on one machine, in a cluster of several machines.
    fn may_share(&self, servers: &[Server]) -> bool {
        let holders = || servers.iter().filter(|server| server.named() > 0);
        self.wanted_copies() > 1 && machines(servers).len() > 1 && machines(holders()).len() < holders().count()
    }
}

/// The machines on which a file server accepts new files.
fn accepting(servers: &[Server]) -> BTreeSet<&str> {
    machines(servers.iter().filter(|server| server.is_eligible()))
}
