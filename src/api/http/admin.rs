//! `/admin/…`: administration of a running cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json as Body;
use axum::http::StatusCode;

use super::request::{Json, KeyedCaller, Query};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::terms::{Policy, SignupMode};
use ringmaster_domain::{PolicyUpdate, ServerId};
use ringmaster_protocol::api::{SecretRotationInfo, ServerInfo};
use ringmaster_protocol::{accounts, admin};

pub(crate) async fn policy(caller: Caller) -> HttpResult<Body<admin::FullPolicy>> {
    let (policy, blocked) = caller.policy().await?;
    Ok(Body(policy_json(&policy, blocked)))
}

/// Responds with the current policy, because a retried request may have changed nothing.
pub(crate) async fn set_policy(
    KeyedCaller(caller): KeyedCaller,
    Json(change): Json<admin::FullPolicyChange>,
) -> HttpResult<Body<admin::FullPolicy>> {
    caller.set_policy(policy_update(&change)).await?;
    policy(caller).await
}

fn policy_json(policy: &Policy, blocked: Option<String>) -> admin::FullPolicy {
    let base = admin::PolicyResponse {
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
        signup_mode: mode_to_json(policy.signup()),
        audit_ms: policy.kept_audit_ms(),
        audit_bytes: policy.kept_audit_bytes(),
        audit_files: policy.audit_files,
        held_up: blocked,
    };
    admin::FullPolicy::new(base, policy.min_copies.unwrap_or(1), policy.quarantine_ms())
}

fn policy_update(full: &admin::FullPolicyChange) -> PolicyUpdate {
    let change = &full.base;
    PolicyUpdate {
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
        signup_mode: change.signup_mode.map(mode_from_json),
        audit_ms: change.audit_ms,
        audit_bytes: change.audit_bytes,
        audit_files: change.audit_files,
        garbage_quarantine_ms: full.garbage_quarantine_ms,
        min_copies: full.min_copies,
    }
}

fn mode_to_json(mode: SignupMode) -> accounts::SignupModeName {
    match mode {
        SignupMode::Open => accounts::SignupModeName::Open,
        SignupMode::Invite => accounts::SignupModeName::Invite,
        SignupMode::Closed => accounts::SignupModeName::Closed,
    }
}

fn mode_from_json(mode: accounts::SignupModeName) -> SignupMode {
    match mode {
        accounts::SignupModeName::Open => SignupMode::Open,
        accounts::SignupModeName::Invite => SignupMode::Invite,
        accounts::SignupModeName::Closed => SignupMode::Closed,
    }
}

pub(crate) async fn drain(
    KeyedCaller(caller): KeyedCaller,
    Json(request): Json<admin::DrainRequest>,
) -> HttpResult<Body<ServerInfo>> {
    Ok(Body(caller.drain(ServerId(request.server_id), request.cancel).await?))
}

pub(crate) async fn restart(
    KeyedCaller(caller): KeyedCaller,
    Json(request): Json<admin::RestartRequest>,
) -> HttpResult<Body<ServerInfo>> {
    let within = Some(Duration::from_millis(request.within_ms)).filter(|within| !within.is_zero());
    Ok(Body(caller.await_return(ServerId(request.server_id), within).await?))
}

/// Takes no idempotency key: a retry gets the error that the server no longer exists.
pub(crate) async fn remove(caller: Caller, Json(request): Json<admin::RemoveServerRequest>) -> HttpResult<StatusCode> {
    caller.remove_server(ServerId(request.server_id)).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn rebalance(
    KeyedCaller(caller): KeyedCaller,
    Json(request): Json<admin::RebalanceRequest>,
) -> HttpResult<StatusCode> {
    caller.rebalance(request.stop).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn scrub(
    caller: Caller,
    Json(request): Json<admin::ScrubRequest>,
) -> HttpResult<Body<admin::ScrubResponse>> {
    Ok(Body(caller.scrub(request.server_id.map(ServerId)).await?))
}

pub(crate) async fn secret_change(caller: Caller) -> HttpResult<Body<SecretRotationInfo>> {
    Ok(Body(caller.secret_change().await?))
}

pub(crate) async fn change_secret(KeyedCaller(caller): KeyedCaller) -> HttpResult<Body<SecretRotationInfo>> {
    Ok(Body(caller.change_secret().await?))
}

pub(crate) async fn ring_plan(
    caller: Caller,
    Query(query): Query<admin::RingPlanQuery>,
) -> HttpResult<Body<admin::RingPlan>> {
    let ids = query.without.split(',').map(|id| id.trim().parse().map(ServerId));
    let excluded = ids.collect::<Result<BTreeSet<_>, _>>();
    let excluded =
        excluded.map_err(|_| ApiError::invalid("`without` must be a list of file server ids, such as 2,5"))?;
    Ok(Body(caller.ring_plan(excluded, query.cursor).await?))
}

pub(crate) async fn create_join_token(
    caller: Caller,
    Json(request): Json<admin::JoinTokenRequest>,
) -> HttpResult<Body<admin::JoinTokenResponse>> {
    let issued = caller.create_join_token(request.ttl_ms, request.replace).await?;
    Ok(Body(admin::JoinTokenResponse { token: issued.token, expires_at: view::time(issued.expires_at) }))
}
