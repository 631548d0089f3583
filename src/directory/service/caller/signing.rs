//! Callers that sign requests with their secret key instead of sending it.

use std::sync::Arc;

use tokio::time::Instant;

use super::attempt::{SecretAttempt, refuse_for};
use super::{Caller, CallerCredential, ClientConnection, SecretKey, unauthenticated};
use crate::error::ApiResult;
use crate::node::SharedNode;
use ringmaster_domain::rows::AccessKeyRow;
use ringmaster_domain::{ReadStore, query};
use ringmaster_protocol::sealed::unseal;

impl Caller {
    /// The caller for an access key, and the secret with which the API must verify the signature before using that
    /// caller. Each later operation checks that the key is still valid.
    ///
    /// # Errors
    /// When there is no such key.
    pub async fn signing(
        node: &SharedNode,
        access_key: &str,
        connection: ClientConnection,
    ) -> ApiResult<(Self, SecretKey)> {
        let key = AccessKeyRow::key_of(access_key).ok_or_else(|| unauthenticated(true))?;
        node.secrets.require_data_key()?;
        let now = node.handle().cluster_time();
        let read_key = move |store: &dyn ReadStore| query::access_key(store, key, now);
        // This node's possibly stale state is enough to find the secret. If the key is missing there, use a
        // linearizable read, because it may have just been created at another node.
        let active_key = match node.handle().read_hint(read_key).await? {
            Some(active_key) => Some(active_key),
            None => node.handle().read(read_key).await?,
        };
        let signs_with_imported = active_key.as_ref().is_some_and(|active_key| active_key.is_imported);
        let secret = active_key.and_then(|active_key| unseal(&node.data_key(), key, &active_key.sealed));
        let secret = SecretKey(Arc::from(secret.ok_or_else(|| unauthenticated(true))?));
        let caller = Self::new(node.clone(), CallerCredential::Key(key, secret.clone()), connection);
        Ok((Self { is_s3: true, signs_with_imported, attempt: SecretAttempt::exempt(), ..caller }, secret))
    }

    /// Records the result of checking the request's signature.
    ///
    /// # Errors
    /// When too many signatures for an imported key were wrong at this address. The response must then not reveal the
    /// result.
    pub fn record_signature(&self, is_wrong: bool) -> ApiResult<()> {
        let key = self.credential.key().filter(|_| self.signs_with_imported);
        refuse_for(
            key.and_then(|key| {
                self.node.secret_throttle.record(key, self.connection.address, is_wrong, Instant::now())
            }),
        )
    }
}
