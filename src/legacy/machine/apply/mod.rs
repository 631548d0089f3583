//! Applies one log entry.

mod accounts;
mod cluster;
mod content;
mod copies;
mod delete;
mod entries;
mod expire;
mod garbage;
mod holds;
mod locks;
mod moves;
mod reap;
mod rehome;
mod remove;
mod servers;
mod share;
mod sweeps;

use super::command::{Operation, Policy, Stamped};
use super::overlay::StoreOverlay;
use super::rows::LegacyOperationRecord;
use super::stop::{LegacyRuleError, reject, settle};
use super::tables::{self, LegacyExpiry};
use super::{Answer, ClusterTime, Command, Fault, Outcome, ReadStore, Rejection, RejectionKind, Store, WallTime};

struct Change<'a> {
    store: &'a mut dyn Store,
    now: ClusterTime,
    wall: WallTime,
    policy: Policy,
}

pub(crate) fn apply(store: &mut dyn Store, index: u64, stamped: &Stamped) -> Result<Answer, Fault> {
    apply_entry(store, stamped).map_err(|fault| Fault(format!("log entry {index}: {}", fault.0)))
}

fn apply_entry(store: &mut dyn Store, stamped: &Stamped) -> Result<Answer, Fault> {
    let before = tables::cluster_time(store)?;
    let now = before.max(stamped.at);
    if now != before {
        tables::put_cluster_time(store, now)?;
    }
    let operation = stamped.proposal.operation.as_ref();
    if let Some(operation) = operation
        && let Some(answer) = known_answer(store, operation)?
    {
        return Ok(answer);
    }

    let policy = tables::policy(store)?;
    let operation_ttl_ms = policy.operation_ttl_ms;
    let base: &dyn ReadStore = store;
    let mut overlay = StoreOverlay::new(base);
    let change = Change { store: &mut overlay, now, wall: stamped.wall, policy };
    let answer = settle(run(change, &stamped.proposal.command))?;
    if answer.is_ok() {
        for (table, key, value) in overlay.into_changes() {
            match value {
                Some(value) => store.put(table, &key, &value)?,
                None => store.delete(table, &key)?,
            }
        }
    }
    if let Some(operation) = operation {
        remember(store, operation, &answer, now.plus_ms(operation_ttl_ms))?;
    }
    Ok(answer)
}

fn known_answer(store: &dyn ReadStore, operation: &Operation) -> Result<Option<Answer>, Fault> {
    let rejection = |kind, detail: &str| Some(Err(Rejection { kind, detail: detail.to_owned() }));
    if operation.id.is_empty() || operation.id.len() > 255 {
        let detail = "the Idempotency-Key is empty or too long: use 1 to 255 bytes";
        return Ok(rejection(RejectionKind::InvalidRequest, detail));
    }
    Ok(match tables::operation(store, operation.user, &operation.id)? {
        None => None,
        Some(done) if done.fingerprint == operation.fingerprint => Some(Ok(Outcome::Done)),
        Some(_) => rejection(
            RejectionKind::IdempotencyKeyReused,
            "this Idempotency-Key was used for another request: use a fresh one for each change",
        ),
    })
}

fn remember(
    store: &mut dyn Store,
    operation: &Operation,
    answer: &Answer,
    expires_at: ClusterTime,
) -> Result<(), Fault> {
    let passes = answer.as_ref().is_err_and(|rejection| !rejection.kind.is_final());
    if passes {
        return Ok(());
    }
    let done = LegacyOperationRecord { fingerprint: operation.fingerprint, expires_at };
    tables::put_operation(store, operation.user, &operation.id, &done)?;
    tables::put_expiry(store, expires_at, &LegacyExpiry::Operation(operation.user, operation.id.clone()))
}

fn run(mut change: Change<'_>, command: &Command) -> Result<Outcome, LegacyRuleError> {
    let change = &mut change;
    if let Command::Bootstrap { cluster_id, name, policy } = command {
        return change.bootstrap(*cluster_id, name, policy);
    }
    if tables::cluster(change.store)?.is_none() {
        return Err(reject(RejectionKind::StaleState, "the cluster is not set up yet: try again in a moment"));
    }

    match command {
        Command::Bootstrap { .. } => Ok(Outcome::Done),
        Command::SetPolicy { policy } => change.set_policy(policy),
        Command::Signup { username, password_hash } => change.signup(username, password_hash),
        Command::OpenSession { user, token_hash } => change.open_session(*user, token_hash),
        Command::CloseSession { token_hash } => change.close_session(token_hash),
        Command::Mkdir { user, at } => change.mkdir(*user, at),
        Command::Write { user, at, content } => change.write(*user, at, content),
        Command::Update { user, file, content, precondition, lock } => {
            change.update(*user, file, content, precondition.as_ref(), lock.as_ref())
        }
        Command::Move { user, from, to, lock } => change.relocate(*user, from, to, lock.as_ref()),
        Command::Delete { user, file, recursive, precondition, lock } => {
            change.delete(*user, file, *recursive, precondition.as_ref(), lock.as_ref())
        }
        Command::Share { user, file, with, permission } => change.share(*user, file, with, *permission),
        Command::Unshare { user, file, with } => change.unshare(*user, file, with),
        Command::Lock { user, file, ttl_ms, mac_hash } => change.lock(*user, file, *ttl_ms, mac_hash),
        Command::Renew { user, lock, ttl_ms } => change.renew(*user, lock, *ttl_ms),
        Command::Unlock { user, lock } => change.unlock(*user, lock),
        Command::Expire { limit } => change.expire(*limit),
        Command::Reap { limit } => change.reap(*limit),
        Command::RegisterServer { uuid, url, zone, capacity, last, next } => {
            let (uuid, capacity, last, next) = (*uuid, *capacity, *last, *next);
            change.register_server(&servers::RegisteringServer { uuid, url, zone, capacity, last, next })
        }
        Command::ServerDown { server_id, epoch } => change.server_down(*server_id, *epoch),
        Command::ServerFull { server_id, epoch, full } => change.server_full(*server_id, *epoch, *full),
        Command::Rehome { changes } => change.rehome(changes),
        Command::Condemn { copies } => change.condemn(copies),
        Command::Deleted { copies } => change.deleted(copies),
        Command::Report { copies } => change.report(copies),
        Command::Drain { server_id } => change.drain(*server_id),
        Command::Undrain { server_id } => change.undrain(*server_id),
        Command::RemoveServer { server_id } => change.remove_server(*server_id),
        Command::StartSweep { kind } => change.start_sweep(*kind),
        Command::StopSweep { kind } => change.stop_sweep(*kind),
        Command::AdvanceSweep { kind, since, through, done, short, owed } => {
            let (since, through, done, short) = (*since, *through, *done, *short);
            change.advance_sweep(*kind, &sweeps::Advance { since, through, done, short, owed })
        }
        Command::Hold { hold_id, ttl_ms, renew } => change.hold(*hold_id, *ttl_ms, *renew),
        Command::Release { hold_id } => change.release_hold(*hold_id),
    }
}
