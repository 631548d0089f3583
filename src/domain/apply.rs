//! Applies log entries, which is the only way to change the state.
//!
//! `apply` is total and deterministic: every replica runs it over the same log and must store the same bytes, also on
//! replay after a crash. Only `consensus` sees its errors. A `Rejection` is an ordinary replicated result and is
//! returned to the user. A `Fault` stops the process, because a replica that skipped a change would diverge.
//!
//! Faults are reserved for unreadable storage; an inconsistency that all replicas share must not stop them. A dangling
//! reference causes a rejection, and a wrong counter is recounted.
//!
//! Each command runs on its own overlay, which is discarded on rejection. A rule may therefore run after rows have been
//! changed, and a rejection still changes only the clock and the idempotency record.

use super::change::Change;
use super::injected_bug::{InjectedBug, is_injected};
use super::overlay::Overlay;
use super::proposal::{Proposal, Stamped};
use super::row_cache::Seen;
use super::rows::Done;
use super::simulation::RarePath;
use super::stop::{Stop, reject, require, settle};
use super::tables::{self, Ending};
use super::terms::Operation;
use super::{
    ClientRequest, ClusterTime, Command, CommandResult, Fault, Outcome, ReadStore, Rejection, RejectionKind, Schema,
    Scope, Scoped, Store, audit, feed, idempotency, restored, rules,
};

/// Maximum lifetime of a node-generated idempotency key: 60 days, a rough estimate. A node's clock advances while the
/// log is idle, but a new leader resumes from the time of the last entry, so a retry's expiry may be far in that
/// leader's future.
const FURTHEST_MS: u64 = 60 * 24 * 60 * 60 * 1000;

/// Applies one proposal. Later proposals see its changes, even within the same log entry, so a retry there gets the
/// original result.
///
/// `index` is the entry's log index, used only in messages. Cluster time advances to the entry's timestamp but never
/// goes back: a new leader's clock may be slightly behind the previous leader's last entry.
///
/// # Errors
/// A fault stops the process.
pub fn apply(store: &mut dyn Store, index: u64, stamped: &Stamped) -> Result<CommandResult, Fault> {
    apply_entry(store, stamped).map_err(|fault| Fault(format!("log entry {index}: {}", fault.0)))
}

fn apply_entry(store: &mut dyn Store, stamped: &Stamped) -> Result<CommandResult, Fault> {
    let before = tables::cluster_time(store)?;
    let now = before.max(stamped.at);
    if now != before {
        tables::put_cluster_time(store, now)?;
    }
    let Proposal { operation, key, session, permit, client, command } = &stamped.proposal;
    let scope = match key {
        None => permit.is_some().then_some(Scope::ANONYMOUS),
        Some(key) => match settle(rules::standing_key(store, *key, now))? {
            Ok((row, _)) => Some(rules::scope_of(*key, &row)),
            // An invalid access key leaves no idempotency record.
            Err(refused) => return Ok(Err(refused)),
        },
    };
    let key = scope.map(|scope| scope.key);
    let operation = operation.as_ref().map(|operation| (operation, idempotency::name(key, &operation.id)));
    if let Some((operation, name)) = &operation
        && let Some(answer) = known_answer(store, (operation, name), command, now)?
    {
        return Ok(answer);
    }
    if let Some(session) = session
        && let Err(refused) = settle(rules::standing_session(store, session, now))?
    {
        RarePath::SessionEndedBeforeCommit.reached();
        // An ended session leaves no idempotency record either.
        return Ok(Err(refused));
    }

    let policy = tables::known_policy(store)?;
    // The policy row is created with the cluster row and is read anyway, so this usually saves a read.
    let set_up = policy.is_some() || tables::cluster(store)?.is_some();
    let policy = policy.unwrap_or_default();
    let operation_ttl_ms = policy.operation_ttl_ms;
    let base: &dyn ReadStore = store;
    let permitted = match (scope, permit) {
        (Some(own), Some(permit)) => settle(rules::permitted_scope(base, own, permit, stamped.wall))?.map(Some),
        _ => Ok(scope),
    };
    let scope = permitted.as_ref().map_or(scope, |permitted| *permitted);
    let client = client.as_deref().map(|client| ClientRequest::new(client, stamped.wall));
    let scoped = Scoped::for_request(base, scope, client.as_ref());
    let seen = Seen::new(&scoped);
    let mut overlay = Overlay::new(&seen);
    let shown = operation.as_ref().map(|(operation, _)| operation.shown.clone()).unwrap_or_default();
    let keeps_parents = operation.as_ref().is_some_and(|(operation, _)| operation.keeps_parents);
    let change = Change {
        store: &mut overlay,
        now,
        wall: stamped.wall,
        policy,
        shown,
        keeps_parents,
        replaced: false,
        unused: Vec::new(),
    };
    let answer = match permitted {
        Ok(_) => settle(run(change, set_up, command, operation.as_ref().map(|(operation, _)| *operation)))?,
        Err(refused) => Err(refused),
    };
    let answer = client.as_ref().and_then(ClientRequest::missing_header).map_or(answer, Err);
    if answer.is_ok() {
        feed::record(&seen, &mut overlay, stamped)?;
        for (table, key, value) in overlay.into_changes() {
            match value {
                Some(value) => store.put(table, &key, &value)?,
                None => store.delete(table, &key)?,
            }
        }
    }
    if let Some((operation, name)) = operation {
        let expires_at = operation.until.unwrap_or_else(|| now.plus_ms(operation_ttl_ms));
        remember(store, (operation, name), command, &answer, expires_at)?;
    }
    Ok(answer)
}

/// Returns the result of an operation that must not run, because it has run before, may have run, or is invalid.
fn known_answer(
    store: &dyn ReadStore,
    (operation, name): (&Operation, &str),
    command: &Command,
    now: ClusterTime,
) -> Result<Option<CommandResult>, Fault> {
    if operation.id.is_empty() || operation.id.len() > 255 {
        let detail = "the Idempotency-Key is empty or too long: use 1 to 255 bytes";
        return Ok(Some(Err(Rejection { kind: RejectionKind::InvalidRequest, detail: detail.to_owned() })));
    }
    if let Err(rejection) = settle(rules::check_shown(&operation.shown))? {
        return Ok(Some(Err(rejection)));
    }
    let done = match operation.until {
        None => tables::operation(store, operation.user, name)?,
        // The cleanup of expired records never revisits earlier times, so no record may be added there.
        Some(until) if until <= now || until > now.plus_ms(FURTHEST_MS) => {
            return Ok(Some(Err(idempotency::forgotten())));
        }
        Some(until) => tables::retry(store, until, operation.user, name.to_owned())?,
    };
    Ok(match done {
        None => None,
        Some(done) if done.fingerprint == operation.fingerprint => {
            RarePath::RetryAnswered.reached();
            Some(idempotency::answer(store, operation.user, &done, command)?)
        }
        Some(_) => Some(Err(idempotency::reused())),
    })
}

/// Stores a success or a final rejection, so that the operation never takes effect twice.
///
/// A rejection's message is stored verbatim. Replicas of different releases may therefore store different text for a
/// day; no decision depends on it.
fn remember(
    store: &mut dyn Store,
    (operation, name): (&Operation, String),
    command: &Command,
    answer: &CommandResult,
    expires_at: ClusterTime,
) -> Result<(), Fault> {
    let passes = answer.as_ref().is_err_and(|rejection| !rejection.kind.is_final());
    if passes || is_injected(InjectedBug::LostOperationRecord) {
        return Ok(());
    }
    let kept = idempotency::keep(answer, operation.user, command);
    let done = Done { fingerprint: operation.fingerprint, expires_at, kept };
    if operation.until.is_some() {
        return tables::put_retry(store, operation.user, name, &done);
    }
    tables::put_operation(store, operation.user, &name, &done)?;
    tables::put_expiry(store, expires_at, &Ending::Operation(operation.user, name))
}

fn run(
    mut change: Change<'_>,
    set_up: bool,
    command: &Command,
    operation: Option<&Operation>,
) -> Result<Outcome, Stop> {
    let first = matches!(command, Command::Bootstrap(_));
    if !first && !set_up {
        return Err(reject(RejectionKind::StaleState, "the cluster is not initialized yet: try again in a moment"));
    }
    let restoring = || Ok::<_, Fault>(tables::restore(change.store)?.is_some_and(|restore| !restore.done));
    if !command.is_taken_while_restoring() && restoring()? {
        return Err(reject(RejectionKind::Restoring, restored::RESTORING));
    }
    if let Some(scope) = change.store.scope() {
        // The entry that the key is bound to may not have been restored yet.
        require(!restoring()?, RejectionKind::Restoring, restored::RESTORING)?;
        rules::check_by_key(command, scope)?;
    }
    if let Some(operation) = operation
        && command.needs_admin_operation()
        && tables::schema(change.store)? >= Some(Schema::SECOND)
    {
        rules::admin(change.store, operation.user)?;
    }
    tables::follow_clock(change.store, change.now, change.wall)?;
    let outcome = command.act(&mut change)?;
    audit::note(&mut change, operation, command, &outcome)?;
    Ok(outcome)
}
