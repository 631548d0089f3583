//! Authorizes calls by the caller's certificate and by a capability, a token from a directory node that permits one
//! kind of operation on this server.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, header};

use super::BlobApiContext;
use super::error::BlobApiError;
use crate::load::TrafficClass;
use crate::view::MembershipView;
use ringmaster_protocol::batch::{BACKGROUND, LAST_COPY, REQUEST_IDS};
use ringmaster_protocol::capability::{Capability, CapabilityBearer, CapabilityMethod, RequiredCapability};
use ringmaster_protocol::problem::Code;
use ringmaster_trust::{AuthenticatedPeer, MemberIdentity};
use ringmaster_types::injected_bug::{InjectedBug, is_injected};
use ringmaster_types::{BlobId, ClusterId, Epoch, ServerId};

/// How long a call waits for a pending registration. The directory counts a server as up once it commits; the server
/// learns that only after receiving the response and syncing its record.
const ADMISSION_WAIT: Duration = Duration::from_secs(2);

/// The headers of a call and its authenticated sender.
pub(super) struct BlobApiCaller {
    pub(super) headers: HeaderMap,
    peer: Option<AuthenticatedPeer>,
}

impl BlobApiCaller {
    /// The request ids of a batch's items, in order, followed by empty strings without end.
    pub(super) fn request_ids(&self) -> impl Iterator<Item = &str> {
        let ids = self.headers.get(REQUEST_IDS).and_then(|ids| ids.to_str().ok()).unwrap_or_default();
        ids.split(',').chain(std::iter::repeat(""))
    }

    /// Whether a user waits for the call. Repairs come from other file servers, or are marked as background work.
    pub(super) fn is_for_user(&self) -> bool {
        matches!(self.peer, Some(AuthenticatedPeer { identity: MemberIdentity::Directory(_), .. }))
            && self.headers.get(BACKGROUND.0).is_none_or(|value| value != BACKGROUND.1)
    }

    pub(super) fn traffic(&self) -> TrafficClass {
        if self.is_for_user() {
            TrafficClass::Client
        } else if self.headers.contains_key(LAST_COPY.0) {
            TrafficClass::LastCopyRepair
        } else {
            TrafficClass::Background
        }
    }

    /// The role in which the caller presents a capability.
    fn bearer(&self, context: &BlobApiContext) -> Result<CapabilityBearer, BlobApiError> {
        let credentials = &context.enrollment.credentials;
        match self.peer.as_ref().filter(|peer| credentials.believes(peer)).map(|peer| peer.identity) {
            Some(MemberIdentity::Directory(_)) => Ok(CapabilityBearer::Directory),
            Some(MemberIdentity::FileServer(_)) => {
                let signer = context.enrollment.capabilities().ok_or_else(not_admitted)?;
                // Require the cluster's agreed time: a wrong local clock could accept expired capabilities
                // indefinitely.
                let now_ms = context.clock.told_ms().ok_or_else(|| {
                    BlobApiError::new(
                        Code::NoFileServer,
                        "This file server has not received the cluster time yet: try again in a moment.",
                    )
                })?;
                Ok(CapabilityBearer::Other { signer, now_ms })
            }
            Some(other) => {
                let detail =
                    format!("The certificate belongs to {}: send the request to a directory node.", other.describe());
                Err(BlobApiError::new(Code::Forbidden, detail))
            }
            None => Err(BlobApiError::new(
                Code::Unauthenticated,
                "A certificate of this cluster is required: send the request to a directory node.",
            )),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for BlobApiCaller {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self { headers: parts.headers.clone(), peer: parts.extensions.get().cloned() })
    }
}

/// An authorized call, with this server's identity at the time of authorization.
#[derive(Clone, Copy, Debug)]
pub(super) struct AuthorizedBlobCall {
    pub(super) cluster_id: ClusterId,
    pub(super) server_id: ServerId,
    /// Always set for methods that write.
    epoch: Option<Epoch>,
    pub(super) max_bytes: u64,
}

impl AuthorizedBlobCall {
    /// The epoch for the receipt that confirms a stored copy. It is the epoch at the start of the call, so that the
    /// directory does not count the copy if a new epoch has begun meanwhile.
    pub(super) fn epoch(&self) -> Result<Epoch, BlobApiError> {
        self.epoch.ok_or_else(not_admitted)
    }

    pub(super) const fn known_epoch(&self) -> Option<Epoch> {
        self.epoch
    }
}

/// Checks the call's capability, before the rest of the request. If it refers to an admission that this server has not
/// seen yet, waits up to [`ADMISSION_WAIT`].
pub(super) async fn authorize(
    context: &BlobApiContext,
    caller: &BlobApiCaller,
    method: CapabilityMethod,
    blob_id: Option<BlobId>,
) -> Result<AuthorizedBlobCall, BlobApiError> {
    let text = bearer(&caller.headers).ok_or_else(|| {
        BlobApiError::new(
            Code::Unauthenticated,
            "Blob requests require a capability: send the request to a directory node.",
        )
    })?;
    let refused = |error: ringmaster_protocol::capability::CapabilityError| {
        let code = if error.is_unauthenticated() { Code::Unauthenticated } else { Code::Forbidden };
        BlobApiError::new(code, error.to_string())
    };
    let bearer = caller.bearer(context)?;
    let capability = Capability::verify(bearer, text).map_err(refused)?;
    let mut views = context.view.clone();
    // The checks below use the current view, whether or not the wait timed out.
    let _ = tokio::time::timeout(ADMISSION_WAIT, views.wait_for(|view| !is_behind(view, &capability))).await;
    let view = context.view.borrow().clone();
    let (cluster_id, server_id) = view.bound.ok_or_else(not_admitted)?;
    if method.writes() && view.epoch.is_none() {
        return Err(not_admitted());
    }
    if !is_injected(InjectedBug::CapabilityNotChecked) {
        capability
            .check(&RequiredCapability { method, cluster_id, server_id, epoch: view.epoch, blob_id })
            .map_err(refused)?;
    }
    Ok(AuthorizedBlobCall { cluster_id, server_id, epoch: view.epoch, max_bytes: capability.max_bytes })
}

/// Whether `capability` refers to an admission that this server has not seen yet.
fn is_behind(view: &MembershipView, capability: &Capability) -> bool {
    match view.bound {
        None => true,
        Some(bound) => bound == (capability.cluster_id, capability.server_id) && view.epoch < capability.epoch,
    }
}

pub(super) fn bearer(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::AUTHORIZATION)?.to_str().ok()?.strip_prefix("Bearer ")
}

fn not_admitted() -> BlobApiError {
    BlobApiError::new(
        Code::NoFileServer,
        "This file server has not registered with its cluster yet: try again in a moment.",
    )
}
