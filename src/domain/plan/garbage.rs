//! Plans the erasure of garbage per server, so that a slow server does not block the others.
//!
//! Garbage rows are keyed by blob for lookups, not by due time. A pass over a server's rows therefore records the next
//! due time, and no new pass starts before it. Passes also keep a minimum interval, so that each row is read a few
//! times and not in every round.

use std::collections::{BTreeMap, BTreeSet};

use super::{MaintenancePlanner, MaintenanceTask, ScanPosition, page_rows};
use crate::query::ErasureChecker;
use crate::rows::Server;
use crate::tables::{self, keys};
use crate::{ClusterTime, Command, Fault, ReadStore, ServerId, backup_retention, command, safe_mode};

/// Rows read per call, across all servers.
const MAX_ROWS: usize = 4_000;
const MIN_ROWS_PER_SERVER: usize = 16;
/// Maximum servers per round, including removed servers that still have garbage rows.
const MAX_SERVERS: usize = 2_000;

/// The minimum interval between passes is the linger period (the time for which garbage is kept) divided by this
/// number. An erasure can be late by that interval.
const RESCAN_DIVISOR: u64 = 4;

/// The progress of the garbage scan on each server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GarbagePosition {
    /// Whether this round has already looked up which servers have garbage.
    servers_listed: bool,
    servers: BTreeMap<ServerId, GarbagePass>,
    /// The earliest useful time for each server's next pass.
    next_pass_at: BTreeMap<ServerId, ClusterTime>,
}

/// One scan of a server's garbage rows.
#[derive(Clone, Debug, PartialEq, Eq)]
struct GarbagePass {
    at: ScanPosition<Vec<u8>>,
    /// Garbage that is added after this time is not due before the rows that the pass has seen.
    started_at: ClusterTime,
    /// The earliest due time among the rows seen so far.
    next_due: Option<ClusterTime>,
}

impl GarbagePass {
    const fn begin(now: ClusterTime) -> Self {
        Self { at: ScanPosition::Start, started_at: now, next_due: None }
    }

    /// The earliest useful time for the next pass.
    fn next_start(&self, linger_ms: u64) -> ClusterTime {
        let next = self.next_due.unwrap_or_else(|| self.started_at.plus_ms(linger_ms));
        next.max(self.started_at.plus_ms(linger_ms / RESCAN_DIVISOR))
    }
}

impl GarbagePosition {
    pub(super) fn next(mut self) -> Self {
        self.servers.retain(|_, pass| pass.at != ScanPosition::End);
        Self { servers_listed: false, ..self }
    }

    /// Whether rows remain to be scanned on a server that has no erasure in flight.
    pub(super) fn is_open(&self, erasing: &BTreeSet<ServerId>) -> bool {
        !self.servers_listed
            || self.servers.iter().any(|(id, pass)| pass.at != ScanPosition::End && !erasing.contains(id))
    }
}

impl MaintenancePlanner<'_> {
    /// Plans the erasure of copies that have been garbage for long enough, unless safe mode is on or a running backup
    /// has suspended erasure with a hold. An erasure that was planned before the hold is harmless: its copies were
    /// garbage before the backup read the index, so the backup does not need them.
    pub(super) fn garbage(&mut self) -> Result<(), Fault> {
        let mut position = std::mem::take(&mut self.plan.round.garbage);
        if tables::count_holds(self.store, 1)? > 0 || safe_mode::is_on(self.store)? {
            self.plan.round.garbage = GarbagePosition { servers_listed: true, ..GarbagePosition::default() };
            return Ok(());
        }
        let (now, low_on_space) = (self.observed.now, &self.observed.pressed);
        let policy = tables::policy(self.store)?;
        let linger_ms = policy.garbage_linger_ms;
        let evidence = safe_mode::evidence(self.store)?;
        if !std::mem::replace(&mut position.servers_listed, true) {
            // The linger period may have been shortened since.
            position
                .next_pass_at
                .retain(|id, until| *until > now && *until <= now.plus_ms(linger_ms) && !low_on_space.contains(id));
            for id in servers_with_garbage(self.store)? {
                if !position.next_pass_at.contains_key(&id) {
                    position.servers.entry(id).or_insert_with(|| GarbagePass::begin(now));
                }
            }
        }
        let erasing = &self.observed.erasing;
        let open =
            position.servers.iter_mut().filter(|(id, pass)| pass.at != ScanPosition::End && !erasing.contains(*id));
        let open: Vec<_> = open.collect();
        let limit = (MAX_ROWS / open.len().max(1)).max(MIN_ROWS_PER_SERVER).min(page_rows());
        let judge = ErasureChecker::new(self.view.model.clone(), self.view.suspect.clone());
        let mut needed = BTreeSet::new();
        for (id, pass) in open {
            let from = pass.at.after().flatten().map(|key| keys::after(key)).unwrap_or_default();
            let rows = tables::garbage_at(self.store, *id, &from, limit)?;
            let is_full = self.view.servers.get(id).is_some_and(|server| server.full);
            let is_reachable =
                self.view.servers.get(id).is_some_and(Server::is_serving) && self.view.is_responsive(*id);
            let (mut due, mut obsolete) = (Vec::new(), Vec::new());
            for (_, copy, row) in
                rows.iter().filter(|(.., row)| row.deleted_at.is_none() && !evidence.awaits_confirmation(row))
            {
                let is_orphan = row.orphan_bytes.is_some();
                let due_at = if is_orphan {
                    row.since.max(evidence.accepted_at).plus_ms(linger_ms.max(policy.quarantine_ms()))
                } else {
                    row.since.plus_ms(linger_ms).max(backup_retention::retained_until(self.store, row)?)
                };
                // An orphan's quarantine is cut short only if its server is actually full. `low_on_space` is not
                // enough, because one refused upload puts every server into it.
                let needs_space = low_on_space.contains(id) && (is_full || !is_orphan);
                if due_at <= now || (row.since < self.observed.unread_before && needs_space) {
                    // The erasure may fail, so the row must be checked again.
                    pass.next_due = Some(now);
                    if is_reachable && let Some((at, _)) = judge.needed_by(self.store, *copy)? {
                        needed.insert(at);
                        continue;
                    }
                    if tables::is_garbage_obsolete(self.store, *copy)? { &mut obsolete } else { &mut due }.push(*copy);
                } else {
                    // Scan again within one linger period, because new garbage may become due long before a quarantined
                    // orphan does.
                    let due_at = due_at.min(now.plus_ms(linger_ms));
                    pass.next_due = Some(pass.next_due.map_or(due_at, |next| next.min(due_at)));
                }
            }
            pass.at = ScanPosition::after_page(rows.len(), limit, rows.into_iter().next_back().map(|(key, ..)| key));
            if pass.at == ScanPosition::End {
                position.next_pass_at.insert(*id, pass.next_start(linger_ms));
            }
            if !obsolete.is_empty() {
                self.plan.tasks.push(MaintenanceTask::Propose(Command::Deleted(command::Deleted { copies: obsolete })));
            }
            if due.is_empty() {
                continue;
            }
            match self.view.servers.get(id) {
                Some(_) if is_reachable => {
                    self.plan.tasks.push(MaintenanceTask::Erase(due));
                }
                // The server is unreachable, so the erasure waits for its return.
                Some(_) => {
                    pass.at = ScanPosition::End;
                    position.next_pass_at.remove(id);
                }
                // The server was removed, so there is nothing to erase.
                None => {
                    self.plan.tasks.push(MaintenanceTask::Propose(Command::Deleted(command::Deleted { copies: due })))
                }
            }
        }
        self.plan.round.garbage = position;
        for at in needed {
            if self.capacity > 0 && !self.planned.contains(&at) {
                self.consider(at)?;
            }
        }
        Ok(())
    }
}

/// The servers that have garbage rows, including removed servers.
fn servers_with_garbage(store: &dyn ReadStore) -> Result<Vec<ServerId>, Fault> {
    let mut found = Vec::new();
    let mut from = Vec::new();
    while found.len() < MAX_SERVERS
        && let Some((_, copy, _)) = tables::garbage_from(store, &from, 1)?.into_iter().next()
    {
        found.push(copy.server_id);
        let Some(next) = copy.server_id.0.checked_add(1) else { break };
        from = keys::server(ServerId(next)).to_vec();
    }
    Ok(found)
}
