//! Keeps the repair list right for extents whose copies share a machine or, from schema 3, a zone.
//!
//! Such an extent is on the repair list if and only if a file server on another machine or in another zone accepts
//! files. A commit or a repair updates the list for the extent that it writes. When the set of machines or zones that
//! accept files changes, a background scan (a *sweep*) updates it for all other extents.

use std::collections::BTreeSet;

use super::StateChange;
use crate::placement::machines;
use crate::redundancy::RedundancyModel;
use crate::rows::{Extent, Server, SweepKind};
use crate::{Fault, Schema, tables};

/// Gives the name of a server's machine or zone.
type FailureDomain = fn(&Server) -> &str;

impl StateChange<'_> {
    pub(super) fn knows_machines(&self) -> Result<bool, Fault> {
        Ok(tables::schema(self.store)? >= Some(Schema::SECOND))
    }

    fn knows_zones(&self) -> Result<bool, Fault> {
        Ok(tables::schema(self.store)? >= Some(Schema::THIRD))
    }

    /// The redundancy model that commands use from schema 3 on.
    pub(crate) fn redundancy(&self) -> Result<Option<RedundancyModel>, Fault> {
        self.knows_zones()?.then(|| RedundancyModel::read(self.store)).transpose()
    }

    /// Whether copies of the extent share a machine or zone although another one could take a copy.
    pub(super) fn could_spread(&self, extent: &Extent) -> Result<bool, Fault> {
        if let Some(model) = self.redundancy()? {
            return Ok(model.could_spread(extent));
        }
        let holders = extent.replicas.iter().map(|replica| tables::server(self.store, replica.server_id));
        let holders: Vec<Server> = holders.filter_map(Result::transpose).collect::<Result<_, _>>()?;
        let used = machines(&holders);
        if used.len() == holders.len() || !self.knows_machines()? {
            return Ok(false);
        }
        Ok(tables::servers(self.store)?.iter().any(|server| server.is_eligible() && !used.contains(server.machine())))
    }

    /// Starts a sweep if the change of `server` can affect the repair list. `before` are all servers before that
    /// change.
    pub(super) fn review_machines(&mut self, before: &[Server], server: &Server) -> Result<(), Fault> {
        let after = tables::servers(self.store)?;
        if has_moved(before, server, Server::machine) {
            // The extents of an upload may now be on fewer machines than when they were checked.
            tables::note_loss(self.store)?;
        }
        let needs_sweep = |domain: FailureDomain| -> Result<bool, Fault> {
            let (had, has) = (accepting(before, domain), accepting(&after, domain));
            // If at least `copies` machines or zones accept files both before and after the change, every extent with
            // two copies in one of them is already on the repair list and stays there.
            let is_scarce = had.len().min(has.len()) < self.wanted_copies();
            let (gained, lost) = (!has.is_subset(&had), !had.is_subset(&has));
            let matters = has_moved(before, server, domain)
                || (is_scarce && (gained || (lost && !tables::repairs_from(self.store, &[], 1)?.is_empty())));
            Ok(matters && (self.may_share(before, domain) || self.may_share(&after, domain)))
        };
        if needs_sweep(Server::machine)? || (self.knows_zones()? && needs_sweep(zone)?) {
            self.begin_sweep(SweepKind::Copies)?;
        }
        Ok(())
    }

    /// Starts a sweep for the extents that were placed before `schema`. Schema 2 adds machines, and schema 3 zones.
    pub(crate) fn track_failure_domains(&mut self, schema: Schema) -> Result<(), Fault> {
        let domain: FailureDomain = match schema {
            Schema::SECOND => Server::machine,
            Schema::THIRD => zone,
            _ => return Ok(()),
        };
        if self.may_share(&tables::servers(self.store)?, domain) {
            self.begin_sweep(SweepKind::Copies)?;
        }
        Ok(())
    }

    /// Whether the cluster has several machines or zones, and some extent may have two copies in the same one.
    fn may_share(&self, servers: &[Server], domain: FailureDomain) -> bool {
        let holders = || servers.iter().filter(|server| server.named() > 0);
        let (all, used): (BTreeSet<_>, BTreeSet<_>) =
            (servers.iter().map(domain).collect(), holders().map(domain).collect());
        self.wanted_copies() > 1 && all.len() > 1 && used.len() < holders().count()
    }
}

fn zone(server: &Server) -> &str {
    &server.zone
}

/// Whether `server` has taken copies with it into another domain.
fn has_moved(before: &[Server], server: &Server, domain: FailureDomain) -> bool {
    before.iter().any(|old| old.server_id == server.server_id && domain(old) != domain(server) && old.named() > 0)
}

/// The domains in which a file server accepts new files.
fn accepting(servers: &[Server], domain: FailureDomain) -> BTreeSet<&str> {
    servers.iter().filter(|server| server.is_eligible()).map(domain).collect()
}
