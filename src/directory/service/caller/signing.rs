//! Callers that sign requests with their secret key instead of sending it.

use std::sync::Arc;

use tokio::time::Instant;

use super::attempt::{SecretAttempt, refuse_for};
use super::{Caller, Connection, Proof, SecretKey, not_proven};
use crate::error::ApiResult;
use crate::node::App;
use ringmaster_domain::rows::ProgramKey;
use ringmaster_domain::{ReadStore, query};
use ringmaster_protocol::sealed::unseal;

impl Caller {
    /// The caller for an access key, and the secret with which the API must verify the signature before using that
    /// caller. Each later operation checks that the key is still valid.
    ///
    /// # Errors
    /// When there is no such key.
    pub async fn signing(node: &App, access_key: &str, by: Connection) -> ApiResult<(Self, SecretKey)> {
        let key = ProgramKey::key_of(access_key).ok_or_else(|| not_proven(true))?;
        node.secrets.is_open()?;
        let now = node.handle().cluster_time();
        let look = move |store: &dyn ReadStore| query::access_key(store, key, now);
        // A hint is enough to find the secret. A key that was just created at another node needs a current read.
        let standing = match node.handle().read_hint(look).await? {
            Some(standing) => Some(standing),
            None => node.handle().read(look).await?,
        };
        let signs_with_imported = standing.as_ref().is_some_and(|standing| standing.is_imported);
        let secret = standing.and_then(|standing| unseal(&node.data_key(), key, &standing.sealed));
        let secret = SecretKey(Arc::from(secret.ok_or_else(|| not_proven(true))?));
        let caller = Self::new(node.clone(), Proof::Key(key, secret.clone()), by);
        Ok((Self { is_s3: true, signs_with_imported, attempt: SecretAttempt::exempt(), ..caller }, secret))
    }

    /// Records the result of checking the request's signature.
    ///
    /// # Errors
    /// When too many signatures for an imported key were wrong at this address. The response must then not reveal the result.
    pub fn record_signature(&self, is_wrong: bool) -> ApiResult<()> {
        let key = self.proof.key().filter(|_| self.signs_with_imported);
        refuse_for(key.and_then(|key| self.node.secret_guesses.record(key, self.by.address, is_wrong, Instant::now())))
    }
}
