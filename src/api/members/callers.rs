//! Extractors that identify callers on the members' port by their certificates.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;

use crate::error::HttpError;
use crate::http::state::ApiState;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::membership::FileServerCaller;
use ringmaster_domain::placement::{MACHINE_NAME_RULE, is_machine_name};
use ringmaster_protocol::generation::GenerationStamp;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::registration::{DISK_HEADER, LOAD_HEADER, MACHINE_HEADER, MAX_DISK_BYTES};
use ringmaster_trust::{AuthenticatedPeer, MemberIdentity};

/// The lock service.
pub(crate) struct LockServiceCaller;

/// A person with the cluster secret.
pub(crate) struct OperatorCaller;

impl FromRequestParts<ApiState> for FileServerCaller {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, node: &ApiState) -> Result<Self, HttpError> {
        match parts.extensions.get::<AuthenticatedPeer>() {
            Some(AuthenticatedPeer { identity: MemberIdentity::FileServer(uuid), key, .. }) => {
                // Reject a file server from the wrong disaster recovery generation. A release that predates generations
                // sends no such header, and is accepted.
                let stamp = GenerationStamp::read(|name| parts.headers.get(name).map(|value| value.as_bytes()));
                if let Some(stamp) = stamp.map_err(ApiError::invalid)? {
                    node.check_generation(stamp)?;
                }
                let load = parts.headers.get(LOAD_HEADER).and_then(|load| load.to_str().ok()?.parse().ok());
                let server = Self::new(node.0.clone(), *uuid, *key).under_load(load);
                Ok(server.on_machine(machine(parts)?).on_disk(disk(parts)))
            }
            peer => Err(wrong_caller(peer, "file servers: give this server a join token").into()),
        }
    }
}

impl FromRequestParts<ApiState> for LockServiceCaller {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &ApiState) -> Result<Self, HttpError> {
        match parts.extensions.get::<AuthenticatedPeer>() {
            Some(AuthenticatedPeer {
                identity: MemberIdentity::LockService | MemberIdentity::FileServer(_), ..
            }) => Ok(Self),
            peer => {
                Err(wrong_caller(peer, "the lock service: create its certificate with `ringmaster certificate`").into())
            }
        }
    }
}

impl FromRequestParts<ApiState> for OperatorCaller {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &ApiState) -> Result<Self, HttpError> {
        match parts.extensions.get::<AuthenticatedPeer>() {
            Some(AuthenticatedPeer { identity: MemberIdentity::Operator, .. }) => Ok(Self),
            peer => Err(wrong_caller(peer, "operators with the cluster secret: use the command line").into()),
        }
    }
}

/// The `server.machine` that a file server sends; empty if it sends none.
fn machine(parts: &Parts) -> Result<String, ApiError> {
    let Some(value) = parts.headers.get(MACHINE_HEADER) else { return Ok(String::new()) };
    let name = value.to_str().ok().filter(|name| is_machine_name(name));
    name.map(str::to_owned).ok_or_else(|| ApiError::invalid(format!("{MACHINE_NAME_RULE}: correct server.machine")))
}

/// The path of its data directory that a file server sends. It is only displayed, so a malformed one is ignored.
fn disk(parts: &Parts) -> Option<String> {
    let path = str::from_utf8(parts.headers.get(DISK_HEADER)?.as_bytes()).ok()?;
    ((1..=MAX_DISK_BYTES).contains(&path.len()) && !path.contains(char::is_control)).then(|| path.to_owned())
}

fn wrong_caller(peer: Option<&AuthenticatedPeer>, audience: &str) -> ApiError {
    match peer {
        None => ApiError::new(
            Code::Unauthenticated,
            format!("no client certificate was presented; this endpoint is for {audience}"),
        ),
        Some(peer) => {
            let identity = peer.identity.describe();
            ApiError::new(
                Code::Forbidden,
                format!("the client certificate identifies {identity}; this endpoint is for {audience}"),
            )
        }
    }
}
