//! `/admin/…`: administration of a running cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json as Body;
use axum::http::StatusCode;

use super::request::{Json, Keyed, Query};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::terms::{Policy, SignupMode};
use ringmaster_domain::{PolicyAsked, ServerId};
use ringmaster_protocol::api::{SecretChange, ServerInfo};
use ringmaster_protocol::{accounts, admin};

pub(crate) async fn policy(caller: Caller) -> HttpResult<Body<admin::FullPolicy>> {
    let (policy, held_up) = caller.policy().await?;
    Ok(Body(shown(&policy, held_up)))
}

/// Responds with the current policy, because a retried request may have changed nothing.
pub(crate) async fn set_policy(
    Keyed(caller): Keyed,
    Json(change): Json<admin::FullPolicyChange>,
) -> HttpResult<Body<admin::FullPolicy>> {
    caller.set_policy(asked(&change)).await?;
    policy(caller).await
}

fn shown(policy: &Policy, held_up: Option<String>) -> admin::FullPolicy {
    let base = admin::Policy {
        copies: policy.copies,
        garbage_linger_ms: policy.garbage_linger_ms,
        garbage_grace_ms: policy.garbage_grace_ms,
        operation_ttl_ms: policy.operation_ttl_ms,
        session_ttl_ms: policy.session_ttl_ms,
        receipt_ttl_ms: policy.receipt_ttl_ms,
        rebalance_percent: policy.rebalance_percent,
        versions_keep: policy.versions_keep,
        versions_ms: policy.versions_ms,
        trash_ms: policy.trash_ms,
        quota_bytes: policy.quota_bytes,
        quota_files: policy.quota_files,
        extent_bytes: policy.extent_bytes,
        part_min_bytes: policy.part_min_bytes,
        signup_mode: shown_mode(policy.signup()),
        audit_ms: policy.kept_audit_ms(),
        audit_bytes: policy.kept_audit_bytes(),
        audit_files: policy.audit_files,
        held_up,
    };
    admin::FullPolicy::new(base, policy.min_copies.unwrap_or(1), policy.quarantine_ms())
}

fn asked(full: &admin::FullPolicyChange) -> PolicyAsked {
    let change = &full.base;
    PolicyAsked {
        copies: change.copies,
        garbage_linger_ms: change.garbage_linger_ms,
        garbage_grace_ms: change.garbage_grace_ms,
        operation_ttl_ms: change.operation_ttl_ms,
        session_ttl_ms: change.session_ttl_ms,
        receipt_ttl_ms: change.receipt_ttl_ms,
        rebalance_percent: change.rebalance_percent,
        versions_keep: change.versions_keep,
        versions_ms: change.versions_ms,
        trash_ms: change.trash_ms,
        quota_bytes: change.quota_bytes,
        quota_files: change.quota_files,
        extent_bytes: change.extent_bytes,
        part_min_bytes: change.part_min_bytes,
        signup_mode: change.signup_mode.map(read_mode),
        audit_ms: change.audit_ms,
        audit_bytes: change.audit_bytes,
        audit_files: change.audit_files,
        garbage_quarantine_ms: full.garbage_quarantine_ms,
        min_copies: full.min_copies,
    }
}

fn shown_mode(mode: SignupMode) -> accounts::SignupMode {
    match mode {
        SignupMode::Open => accounts::SignupMode::Open,
        SignupMode::Invite => accounts::SignupMode::Invite,
        SignupMode::Closed => accounts::SignupMode::Closed,
    }
}

fn read_mode(mode: accounts::SignupMode) -> SignupMode {
    match mode {
        accounts::SignupMode::Open => SignupMode::Open,
        accounts::SignupMode::Invite => SignupMode::Invite,
        accounts::SignupMode::Closed => SignupMode::Closed,
    }
}

pub(crate) async fn drain(Keyed(caller): Keyed, Json(asked): Json<admin::Drain>) -> HttpResult<Body<ServerInfo>> {
    Ok(Body(caller.drain(ServerId(asked.server_id), asked.cancel).await?))
}

pub(crate) async fn restart(Keyed(caller): Keyed, Json(asked): Json<admin::Restart>) -> HttpResult<Body<ServerInfo>> {
    let within = Some(Duration::from_millis(asked.within_ms)).filter(|within| !within.is_zero());
    Ok(Body(caller.await_return(ServerId(asked.server_id), within).await?))
}

/// Takes no idempotency key: a retry gets the error that the server no longer exists.
pub(crate) async fn remove(caller: Caller, Json(asked): Json<admin::Remove>) -> HttpResult<StatusCode> {
    caller.remove_server(ServerId(asked.server_id)).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn rebalance(Keyed(caller): Keyed, Json(asked): Json<admin::Rebalance>) -> HttpResult<StatusCode> {
    caller.rebalance(asked.stop).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn scrub(caller: Caller, Json(asked): Json<admin::Scrub>) -> HttpResult<Body<admin::Scrubbing>> {
    Ok(Body(caller.scrub(asked.server_id.map(ServerId)).await?))
}

pub(crate) async fn secret_change(caller: Caller) -> HttpResult<Body<SecretChange>> {
    Ok(Body(caller.secret_change().await?))
}

pub(crate) async fn change_secret(Keyed(caller): Keyed) -> HttpResult<Body<SecretChange>> {
    Ok(Body(caller.change_secret().await?))
}

pub(crate) async fn ring_plan(
    caller: Caller,
    Query(asked): Query<admin::RingPlanQuery>,
) -> HttpResult<Body<admin::RingPlan>> {
    let ids = asked.without.split(',').map(|id| id.trim().parse().map(ServerId));
    let away = ids.collect::<Result<BTreeSet<_>, _>>();
    let away = away.map_err(|_| ApiError::invalid("`without` must be a list of file server ids, such as 2,5"))?;
    Ok(Body(caller.ring_plan(away, asked.cursor).await?))
}

pub(crate) async fn make_join_token(
    caller: Caller,
    Json(asked): Json<admin::JoinTokenAsked>,
) -> HttpResult<Body<admin::JoinTokenMade>> {
    let made = caller.make_join_token(asked.ttl_ms, asked.replace).await?;
    Ok(Body(admin::JoinTokenMade { token: made.token, expires_at: view::time(made.expires_at) }))
}
