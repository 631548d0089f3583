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

use super::change::StateChange;
use super::injected_bug::{InjectedBug, is_injected};
use super::overlay::StoreOverlay;
use super::proposal::{Proposal, StampedProposal};
use super::row_cache::RowCache;
use super::rows::IdempotencyRecord;
use super::rule_error::{RuleError, reject, require, split_rejection};
use super::simulation::DomainRarePath;
use super::tables::{self, ExpiryTarget};
use super::terms::Operation;
use super::{
    AccessScope, ClientRequest, ClusterTime, Command, CommandResult, Fault, Outcome, ReadStore, Rejection,
    RejectionKind, Schema, ScopedStore, Store, audit, feed, idempotency, restored, rules,
};

/// Maximum lifetime of a node-generated idempotency key: 60 days, a rough estimate. A node's clock advances while the
/// log is idle, but a new leader resumes from the time of the last entry, so a retry's expiry may be far in that
/// leader's future.
const MAX_OPERATION_LIFETIME_MS: u64 = 60 * 24 * 60 * 60 * 1000;

/// Applies one proposal. Later proposals see its changes, even within the same log entry, so a retry there gets the
/// original result.
///
/// `index` is the entry's log index, used only in messages. Cluster time advances to the entry's timestamp but never
/// goes back: a new leader's clock may be slightly behind the previous leader's last entry.
///
/// # Errors
/// A fault stops the process.
pub fn apply(store: &mut dyn Store, index: u64, stamped: &StampedProposal) -> Result<CommandResult, Fault> {
    apply_entry(store, stamped).map_err(|fault| Fault(format!("log entry {index}: {}", fault.0)))
}

fn apply_entry(store: &mut dyn Store, stamped: &StampedProposal) -> Result<CommandResult, Fault> {
    let before = tables::cluster_time(store)?;
    let now = before.max(stamped.at);
    if now != before {
        tables::put_cluster_time(store, now)?;
    }
    let Proposal { operation, key, session, permit, client, command } = &stamped.proposal;
    let scope = match key {
        None => permit.is_some().then_some(AccessScope::ANONYMOUS),
        Some(key) => match split_rejection(rules::valid_key(store, *key, now))? {
            Ok((row, _)) => Some(rules::scope_of(*key, &row)),
            // An invalid access key leaves no idempotency record.
            Err(rejection) => return Ok(Err(rejection)),
        },
    };
    let key = scope.map(|scope| scope.key);
    let operation = operation.as_ref().map(|operation| (operation, idempotency::record_key(key, &operation.id)));
    if let Some((operation, name)) = &operation
        && let Some(result) = early_result(store, (operation, name), command, now)?
    {
        return Ok(result);
    }
    if let Some(session) = session
        && let Err(rejection) = split_rejection(rules::check_session(store, session, now))?
    {
        DomainRarePath::SessionEndedBeforeCommit.reached();
        // An ended session leaves no idempotency record either.
        return Ok(Err(rejection));
    }

    let policy = tables::stored_policy(store)?;
    // The policy row is created together with the cluster row, so its presence shows that the cluster is initialized.
    // That usually saves a read.
    let initialized = policy.is_some() || tables::cluster(store)?.is_some();
    let policy = policy.unwrap_or_default();
    let operation_ttl_ms = policy.operation_ttl_ms;
    let base: &dyn ReadStore = store;
    let permitted = match (scope, permit) {
        (Some(own), Some(permit)) => {
            split_rejection(rules::permitted_scope(base, own, permit, stamped.wall))?.map(Some)
        }
        _ => Ok(scope),
    };
    let scope = permitted.as_ref().map_or(scope, |permitted| *permitted);
    let client = client.as_deref().map(|client| ClientRequest::new(client, stamped.wall));
    let scoped = ScopedStore::for_request(base, scope, client.as_ref());
    let cache = RowCache::new(&scoped);
    let mut overlay = StoreOverlay::new(&cache);
    let lock_tokens = operation.as_ref().map(|(operation, _)| operation.shown.clone()).unwrap_or_default();
    let keeps_parents = operation.as_ref().is_some_and(|(operation, _)| operation.keeps_parents);
    let change = StateChange {
        store: &mut overlay,
        now,
        wall: stamped.wall,
        policy,
        lock_tokens,
        keeps_parents,
        replaced: false,
        removed_accounts: Vec::new(),
    };
    let result = match permitted {
        Ok(_) => {
            split_rejection(run(change, initialized, command, operation.as_ref().map(|(operation, _)| *operation)))?
        }
        Err(rejection) => Err(rejection),
    };
    let result = client.as_ref().and_then(ClientRequest::missing_header).map_or(result, Err);
    if result.is_ok() {
        feed::record(&cache, &mut overlay, stamped)?;
        for (table, key, value) in overlay.into_changes() {
            match value {
                Some(value) => store.put(table, &key, &value)?,
                None => store.delete(table, &key)?,
            }
        }
    }
    if let Some((operation, name)) = operation {
        let expires_at = operation.until.unwrap_or_else(|| now.plus_ms(operation_ttl_ms));
        record_result(store, (operation, name), command, &result, expires_at)?;
    }
    Ok(result)
}

/// Returns the result of an operation that must not run, because it has run before, may have run, or is invalid.
fn early_result(
    store: &dyn ReadStore,
    (operation, name): (&Operation, &str),
    command: &Command,
    now: ClusterTime,
) -> Result<Option<CommandResult>, Fault> {
    if operation.id.is_empty() || operation.id.len() > 255 {
        let detail = "the Idempotency-Key is empty or too long: use 1 to 255 bytes";
        return Ok(Some(Err(Rejection { kind: RejectionKind::InvalidRequest, detail: detail.to_owned() })));
    }
    if let Err(rejection) = split_rejection(rules::check_token_count(&operation.shown))? {
        return Ok(Some(Err(rejection)));
    }
    let record = match operation.until {
        None => tables::operation(store, operation.user, name)?,
        // Refuse an expiry time that is too far ahead or already past. The cleanup of expired records only moves
        // forward in time, so it would never remove a record with a past expiry.
        Some(until) if until <= now || until > now.plus_ms(MAX_OPERATION_LIFETIME_MS) => {
            return Ok(Some(Err(idempotency::record_expired())));
        }
        Some(until) => tables::retry(store, until, operation.user, name.to_owned())?,
    };
    Ok(match record {
        None => None,
        Some(record) if record.fingerprint == operation.fingerprint => {
            DomainRarePath::RetryAnswered.reached();
            Some(idempotency::original_result(store, operation.user, &record, command)?)
        }
        Some(_) => Some(Err(idempotency::key_reused())),
    })
}

/// Stores a success or a final rejection, so that the operation never takes effect twice.
///
/// A rejection's message is stored verbatim. Replicas of different releases may therefore store different text for a
/// day; no decision depends on it.
fn record_result(
    store: &mut dyn Store,
    (operation, name): (&Operation, String),
    command: &Command,
    result: &CommandResult,
    expires_at: ClusterTime,
) -> Result<(), Fault> {
    let is_transient = result.as_ref().is_err_and(|rejection| !rejection.kind.is_final());
    if is_transient || is_injected(InjectedBug::LostOperationRecord) {
        return Ok(());
    }
    let stored = idempotency::to_stored(result, operation.user, command);
    let record = IdempotencyRecord { fingerprint: operation.fingerprint, expires_at, kept: stored };
    if operation.until.is_some() {
        return tables::put_retry(store, operation.user, name, &record);
    }
    tables::put_operation(store, operation.user, &name, &record)?;
    tables::put_expiry(store, expires_at, &ExpiryTarget::Operation(operation.user, name))
}

fn run(
    mut change: StateChange<'_>,
    initialized: bool,
    command: &Command,
    operation: Option<&Operation>,
) -> Result<Outcome, RuleError> {
    let is_bootstrap = matches!(command, Command::Bootstrap(_));
    if !is_bootstrap && !initialized {
        return Err(reject(RejectionKind::StaleState, "the cluster is not initialized yet: try again in a moment"));
    }
    let restoring = || Ok::<_, Fault>(tables::restore(change.store)?.is_some_and(|restore| !restore.done));
    if !command.is_taken_while_restoring() && restoring()? {
        return Err(reject(RejectionKind::Restoring, restored::RESTORING));
    }
    if let Some(scope) = change.store.scope() {
        // The entry that the key is bound to may not have been restored yet.
        require(!restoring()?, RejectionKind::Restoring, restored::RESTORING)?;
        rules::check_key_allows(command, scope)?;
    }
    if let Some(operation) = operation
        && command.needs_admin_operation()
        && tables::schema(change.store)? >= Some(Schema::SECOND)
    {
        rules::admin(change.store, operation.user)?;
    }
    tables::follow_clock(change.store, change.now, change.wall)?;
    let outcome = command.act(&mut change)?;
    audit::record(&mut change, operation, command, &outcome)?;
    Ok(outcome)
}
