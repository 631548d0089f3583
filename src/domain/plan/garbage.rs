//! Plans the erasure of garbage per server, so that a slow server does not block the others.
//!
//! Garbage rows are keyed by blob for lookups, not by due time. A pass over a server's rows therefore records the next
//! due time, and no new pass starts before it. Passes also keep a minimum interval, so that each row is read a few
//! times and not in every round.

use std::collections::{BTreeMap, BTreeSet};

use super::{Planner, ScanPosition, Task, page_rows};
use crate::query::ErasureJudge;
use crate::rows::Server;
use crate::tables::{self, keys};
use crate::{ClusterTime, Command, Fault, ReadStore, ServerId, backup_retention, command, safe_mode};

/// Rows read per call, across all servers.
const ROWS: usize = 4_000;
const LEAST: usize = 16;
/// Maximum servers per round, including removed servers that still have garbage rows.
const MAX_SERVERS: usize = 2_000;

/// Passes are at least the linger period divided by this number apart, so an erasure can be that much late.
const PATIENCE: u64 = 4;

/// The progress of the garbage scan on each server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GarbagePosition {
    /// Whether this round has already looked up which servers have garbage.
    listed: bool,
    servers: BTreeMap<ServerId, Pass>,
    /// The earliest useful time for each server's next pass.
    resting: BTreeMap<ServerId, ClusterTime>,
}

/// One scan of a server's garbage rows.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Pass {
    at: ScanPosition<Vec<u8>>,
    /// Garbage that is added after this time is not due before the rows that the pass has seen.
    begun: ClusterTime,
    /// The earliest due time among the rows seen so far.
    next_due: Option<ClusterTime>,
}

impl Pass {
    const fn begin(now: ClusterTime) -> Self {
        Self { at: ScanPosition::Start, begun: now, next_due: None }
    }

    /// The earliest useful time for the next pass.
    fn again(&self, linger_ms: u64) -> ClusterTime {
        let next = self.next_due.unwrap_or_else(|| self.begun.plus_ms(linger_ms));
        next.max(self.begun.plus_ms(linger_ms / PATIENCE))
    }
}

impl GarbagePosition {
    pub(super) fn next(mut self) -> Self {
        self.servers.retain(|_, pass| pass.at != ScanPosition::End);
        Self { listed: false, ..self }
    }

    /// Whether rows remain to be scanned on a server that has no erasure in flight.
    pub(super) fn is_open(&self, erasing: &BTreeSet<ServerId>) -> bool {
        !self.listed || self.servers.iter().any(|(id, pass)| pass.at != ScanPosition::End && !erasing.contains(id))
    }
}

impl Planner<'_> {
    /// Plans the erasure of copies that have been listed for long enough, unless safe mode or a backup's hold forbids it.
    /// An erasure planned before a hold covers only earlier garbage, which the backup's index cannot name.
    pub(super) fn garbage(&mut self) -> Result<(), Fault> {
        let mut position = std::mem::take(&mut self.plan.round.garbage);
        if tables::holds(self.store, 1)? > 0 || safe_mode::is_on(self.store)? {
            self.plan.round.garbage = GarbagePosition { listed: true, ..GarbagePosition::default() };
            return Ok(());
        }
        let (now, pressed) = (self.observed.now, &self.observed.pressed);
        let policy = tables::policy(self.store)?;
        let linger_ms = policy.garbage_linger_ms;
        let evidence = safe_mode::evidence(self.store)?;
        if !std::mem::replace(&mut position.listed, true) {
            // The linger period may have been shortened since.
            position
                .resting
                .retain(|id, until| *until > now && *until <= now.plus_ms(linger_ms) && !pressed.contains(id));
            for id in with_garbage(self.store)? {
                if !position.resting.contains_key(&id) {
                    position.servers.entry(id).or_insert_with(|| Pass::begin(now));
                }
            }
        }
        let erasing = &self.observed.erasing;
        let open =
            position.servers.iter_mut().filter(|(id, pass)| pass.at != ScanPosition::End && !erasing.contains(*id));
        let open: Vec<_> = open.collect();
        let limit = (ROWS / open.len().max(1)).max(LEAST).min(page_rows());
        let judge = ErasureJudge::new(self.scene.model.clone(), self.scene.suspect.clone());
        let mut needed = BTreeSet::new();
        for (id, pass) in open {
            let from = pass.at.after().flatten().map(|key| keys::after(key)).unwrap_or_default();
            let rows = tables::garbage_at(self.store, *id, &from, limit)?;
            let is_full = self.scene.servers.get(id).is_some_and(|server| server.full);
            let is_reachable = self.scene.servers.get(id).is_some_and(Server::is_serving) && self.scene.answers(*id);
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
                // One refused upload marks every server as low on space, which is not reason enough to end a
                // quarantine.
                let needs_space = pressed.contains(id) && (is_full || !is_orphan);
                if due_at <= now || (row.since < self.observed.unread_before && needs_space) {
                    // The erasure may fail, so the row must be checked again.
                    pass.next_due = Some(now);
                    if is_reachable && let Some((at, _)) = judge.needed_by(self.store, *copy)? {
                        needed.insert(at);
                        continue;
                    }
                    if tables::is_garbage_obsolete(self.store, *copy)? { &mut obsolete } else { &mut due }.push(*copy);
                } else {
                    // Garbage that is listed later may be due long before an orphan.
                    let due_at = due_at.min(now.plus_ms(linger_ms));
                    pass.next_due = Some(pass.next_due.map_or(due_at, |next| next.min(due_at)));
                }
            }
            pass.at = ScanPosition::passed(rows.len(), limit, rows.into_iter().next_back().map(|(key, ..)| key));
            if pass.at == ScanPosition::End {
                position.resting.insert(*id, pass.again(linger_ms));
            }
            if !obsolete.is_empty() {
                self.plan.tasks.push(Task::Propose(Command::Deleted(command::Deleted { copies: obsolete })));
            }
            if due.is_empty() {
                continue;
            }
            match self.scene.servers.get(id) {
                Some(_) if is_reachable => {
                    self.plan.tasks.push(Task::Erase(due));
                }
                // The server is unreachable, so the erasure waits for its return.
                Some(_) => {
                    pass.at = ScanPosition::End;
                    position.resting.remove(id);
                }
                // The server was removed, so there is nothing to erase.
                None => self.plan.tasks.push(Task::Propose(Command::Deleted(command::Deleted { copies: due }))),
            }
        }
        self.plan.round.garbage = position;
        for at in needed {
            if self.room > 0 && !self.planned.contains(&at) {
                self.consider(at)?;
            }
        }
        Ok(())
    }
}

/// The servers that have garbage rows, including removed servers.
fn with_garbage(store: &dyn ReadStore) -> Result<Vec<ServerId>, Fault> {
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
