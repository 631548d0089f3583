//! File servers and the ring.

use super::StateChange;
use crate::rows::Server;
use crate::rule_error::{RuleError, reject};
use crate::{Epoch, Fault, RejectionKind, ServerId, tables};

impl StateChange<'_> {
    /// Writes a server whose eligibility for new files may have changed. The number of eligible servers is stored, so
    /// that a commit need not read all servers.
    pub(crate) fn put_server(&mut self, was_eligible: bool, server: &Server) -> Result<(), Fault> {
        if server.is_eligible() != was_eligible {
            let eligible = tables::eligible(self.store)?;
            let step = if was_eligible { eligible.saturating_sub(1) } else { eligible.saturating_add(1) };
            tables::put_eligible(self.store, step)?;
        }
        if !self.knows_machines()? {
            return tables::put_server(self.store, server);
        }
        let before = tables::servers(self.store)?;
        tables::put_server(self.store, server)?;
        self.review_machines(&before, server)
    }

    /// Inserts a server into the ring, which is ordered by id. A new server comes last. A returning server regains its
    /// position, so that existing files again have their copies on the primary's successors.
    pub(crate) fn enter_ring(&mut self, id: ServerId) -> Result<(), Fault> {
        let mut ring = tables::ring(self.store)?;
        if let Err(position) = ring.binary_search(&id) {
            ring.insert(position, id);
            tables::put_ring(self.store, ring)?;
            self.wake_sweeps()?;
        }
        Ok(())
    }

    pub(crate) fn leave_ring(&mut self, id: ServerId) -> Result<(), Fault> {
        let mut ring = tables::ring(self.store)?;
        if ring.contains(&id) {
            ring.retain(|other| *other != id);
            tables::put_ring(self.store, ring)?;
        }
        Ok(())
    }

    /// Loads a server, provided that it still serves the epoch that the leader observed.
    pub(crate) fn serving(&self, id: ServerId, epoch: Epoch) -> Result<Server, RuleError> {
        tables::server(self.store, id)?.filter(|server| server.serves(epoch)).ok_or_else(|| {
            reject(RejectionKind::StaleState, format!("file server {id} is down or its epoch has changed"))
        })
    }

    pub(crate) fn known_server(&self, id: ServerId) -> Result<Server, RuleError> {
        tables::server(self.store, id)?.ok_or_else(|| {
            reject(RejectionKind::NotFound, format!("there is no file server {id}: see `ringmaster ring status`"))
        })
    }
}
