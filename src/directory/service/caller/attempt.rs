//! Counts a request against the limit on guessing the secrets of access keys that were imported from another store.
//! Such secrets may be weak.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use super::credential::{AuthTime, AuthenticatedUser, CallerCredential};
use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use ringmaster_domain::{Fault, ReadStore};
use ringmaster_protocol::problem::Code;

/// Whether a request is throttled, and for how long. Every step of a request checks the credentials, but only the first
/// counts: a wrong secret is one guess, and an upload in progress is not interrupted by later guesses.
#[derive(Clone, Default)]
pub(super) struct SecretAttempt(Arc<OnceLock<Option<Duration>>>);

impl SecretAttempt {
    /// An attempt that is never counted here. It is used for signed requests, which `Caller::record_signature` counts
    /// instead.
    pub(super) fn exempt() -> Self {
        Self(Arc::new(OnceLock::from(None)))
    }

    /// [`CallerCredential::check`] under the limit.
    pub(super) fn check(
        &self,
        node: &SharedNode,
        credential: &CallerCredential,
        address: Option<IpAddr>,
        store: &dyn ReadStore,
        now: AuthTime,
    ) -> Result<ApiResult<Option<AuthenticatedUser>>, Fault> {
        let principal = credential.check(store, &node.data_key(), now, |key, is_wrong| {
            self.0.get_or_init(|| node.secret_throttle.record(key, address, is_wrong, Instant::now()));
        })?;
        Ok(refuse_for(self.0.get().copied().flatten()).map(|()| principal))
    }
}

pub(super) fn refuse_for(wait: Option<Duration>) -> ApiResult<()> {
    let detail = "too many requests from this address had a wrong secret or signature for this access key: check the \
                  secret key, wait a while, then try again";
    wait.map_or(Ok(()), |wait| Err(ApiError::new(Code::TooManyRequests, detail).retry_after(wait)))
}
