//! Idempotency keys, which make a retried change take effect once.

use futures_util::future::BoxFuture;

use super::{Caller, ClientConnection};
use crate::error::{ApiError, ApiResult};
use crate::node::DirectoryNode;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{LockProof, Operation};
use ringmaster_domain::{AccessKey, Command, FingerprintInput, Outcome, Sha256, UserId};
use ringmaster_protocol::link_pass::LIFETIME_MS;
use ringmaster_protocol::secret::ClusterSecret;

/// The longest key that a client may send. `domain` allows two more bytes for the namespace prefix.
const MAX_KEY_BYTES: usize = 250;
/// How long the outcome is retained under a node-generated key. Only the node retries with it, within seconds, or
/// minutes if copies must be rewritten.
const GENERATED_KEY_TTL_MS: u64 = 10 * 60 * 1000;

/// The namespaces of a client's idempotency keys. Requests that begin an upload have separate namespaces, because a
/// client may send the same key with every request of an upload, including the one that finishes it.
#[derive(Clone, Copy)]
pub(crate) enum IdempotencyNamespace {
    Changes,
    Uploads,
    UploadsInParts,
}

impl Caller {
    /// Sets the client's idempotency key. A key identifies one change, so a further change in the same request needs
    /// another.
    ///
    /// # Errors
    /// When the key is empty or too long.
    pub fn with_idempotency_key(mut self, key: Option<String>) -> ApiResult<Self> {
        check_idempotency_key(key.as_deref())?;
        self.idempotency_key = key;
        Ok(self)
    }

    pub(crate) fn idempotency_key(&self) -> Option<&str> {
        self.idempotency_key.as_deref()
    }

    /// The key of the next change. If the client sent none, it is generated, so that the node can retry safely after a
    /// leader change.
    pub(crate) fn operation_key(&self) -> OperationKey {
        self.operation_key_in(IdempotencyNamespace::Changes)
    }

    fn operation_key_in(&self, space: IdempotencyNamespace) -> OperationKey {
        // Client keys and generated keys have different prefixes, so they cannot collide.
        let prefix = match space {
            IdempotencyNamespace::Changes => 'c',
            IdempotencyNamespace::Uploads => 'u',
            IdempotencyNamespace::UploadsInParts => 'm',
        };
        match &self.idempotency_key {
            Some(key) => {
                self.with_request_options(OperationKey::for_client(format!("{prefix}:{key}"), &self.connection))
            }
            None => self.fresh_operation_key(),
        }
    }

    fn with_request_options(&self, key: OperationKey) -> OperationKey {
        OperationKey { lock_tokens: self.lock_tokens.clone(), keeps_parents: !self.is_s3, ..key }
    }

    /// A generated key, for a further change in a request whose idempotency key is already used.
    pub(crate) fn fresh_operation_key(&self) -> OperationKey {
        self.with_request_options(OperationKey::fresh(&self.node, &self.connection))
    }

    /// Proposes the command that `make` builds for the caller, under an idempotency key.
    pub(crate) fn change<'a>(
        &'a self,
        make: impl FnOnce(UserId) -> Command + Send + 'a,
    ) -> BoxFuture<'a, ApiResult<Outcome>> {
        self.change_erased(Box::new(make))
    }

    #[inline(never)]
    fn change_erased<'a>(
        &'a self,
        make: Box<dyn FnOnce(UserId) -> Command + Send + 'a>,
    ) -> BoxFuture<'a, ApiResult<Outcome>> {
        Box::pin(async move {
            let actor = match self.cached_actor().get() {
                Some(actor) => actor.clone(),
                None => self.preflight(|_, _| Ok(Ok(()))).await?.0,
            };
            let command = make(actor.user);
            let operation =
                self.operation_key().operation(&self.node, actor.user, &FingerprintInput::change(command.clone()));
            self.node.propose(actor.proposal(Some(operation), command)).await
        })
    }

    /// Like `change`, when the caller's user id is already known.
    pub(crate) async fn change_as_user(&self, user: UserId, command: Command) -> ApiResult<Outcome> {
        let operation = self.operation_key().operation(&self.node, user, &FingerprintInput::change(command.clone()));
        self.propose(operation, command).await
    }

    /// Makes a change once, under the client's key in `space`.
    pub(crate) async fn change_in(&self, space: IdempotencyNamespace, command: Command) -> ApiResult<Outcome> {
        let operation = self.operation_key_in(space).operation(
            &self.node,
            self.user().await?,
            &FingerprintInput::change(command.clone()),
        );
        self.propose(operation, command).await
    }

    /// Proposes a command for the caller under a given operation.
    pub(crate) async fn propose(&self, operation: Operation, command: Command) -> ApiResult<Outcome> {
        self.node.propose(self.actor().await?.proposal(Some(operation), command)).await
    }

    /// As [`Self::change`], for a command whose outcome is an entry.
    pub(crate) async fn change_entry(&self, make: impl FnOnce(UserId) -> Command + Send) -> ApiResult<Stat> {
        entry(self.change(make).await?)
    }
}

/// Extracts the entry from an outcome.
pub(crate) fn entry(outcome: Outcome) -> ApiResult<Stat> {
    match outcome {
        Outcome::Stat(stat) => Ok(*stat),
        other => Err(ApiError::unexpected(&other)),
    }
}

/// # Errors
/// When the key is empty or too long.
pub(crate) fn check_idempotency_key(key: Option<&str>) -> ApiResult<()> {
    if key.is_some_and(|key| !(1..=MAX_KEY_BYTES).contains(&key.len())) {
        return Err(ApiError::invalid("the Idempotency-Key must have 1 to 250 characters: use a UUID"));
    }
    Ok(())
}

/// The idempotency key and request options that all attempts of an operation share.
#[derive(Clone, Debug)]
pub(crate) struct OperationKey {
    pub(crate) id: String,
    /// Whether this node generated the key, so that no client can retry with it.
    is_generated: bool,
    address: String,
    lock_tokens: Vec<LockProof>,
    keeps_parents: bool,
}

impl OperationKey {
    /// The key of a signup. There is no user yet, so it is scoped to the username, which keeps equal keys of unrelated
    /// clients apart.
    pub(crate) fn for_signup(
        node: &DirectoryNode,
        key: Option<&str>,
        username: &str,
        connection: &ClientConnection,
    ) -> Self {
        match key {
            Some(key) => {
                let mac = node.data_key().mac("signup key", &[username.as_bytes(), key.as_bytes()]);
                Self::for_client(format!("s:{}", hex::encode(mac)), connection)
            }
            None => Self::fresh(node, connection),
        }
    }

    /// The key of a visit to a link. Visits by one visitor within the same hour are one operation, and so count as one
    /// download. An hour is also how long an admitted visitor stays admitted.
    pub(crate) fn for_visit(
        node: &DirectoryNode,
        link: AccessKey,
        visitor: Option<&str>,
        connection: &ClientConnection,
    ) -> Self {
        let Some(visitor) = visitor else { return Self::fresh(node, connection) };
        let hour = (node.clock.agreed_ms() / LIFETIME_MS).to_be_bytes();
        let mac = node.data_key().mac("visitor of a link", &[&link.0.to_be_bytes(), &hour, visitor.as_bytes()]);
        Self::for_client(format!("v:{}", hex::encode(mac)), connection)
    }

    /// A random key that only this node knows.
    fn fresh(node: &DirectoryNode, connection: &ClientConnection) -> Self {
        let id = format!("n:{:032x}", node.clock.random_u128());
        Self { is_generated: true, ..Self::for_client(id, connection) }
    }

    fn for_client(id: String, connection: &ClientConnection) -> Self {
        Self {
            id,
            is_generated: false,
            address: connection.address_text(),
            lock_tokens: Vec::new(),
            keeps_parents: false,
        }
    }

    /// Builds the operation that each attempt proposes. A generated key's lifetime starts here, so call this once,
    /// after the body has arrived.
    pub(crate) fn operation(&self, node: &DirectoryNode, user: UserId, request: &FingerprintInput) -> Operation {
        // A write may first wait for a failed file server to be declared down.
        let detection_ms = u64::try_from(node.settings.dead_after.as_millis()).unwrap_or(u64::MAX);
        let ttl_ms = GENERATED_KEY_TTL_MS.saturating_add(detection_ms);
        // Without an estimate of cluster time, the record is retained as long as for a client's key.
        let now = if self.is_generated { node.handle().estimated_time() } else { None };
        Operation {
            user,
            id: self.id.clone(),
            fingerprint: fingerprint(&node.data_key(), request),
            from: self.address.clone(),
            shown: self.lock_tokens.clone(),
            until: now.map(|now| now.plus_ms(ttl_ms)),
            keeps_parents: self.keeps_parents && node.handle().schema() >= ringmaster_domain::Schema::SECOND,
        }
    }
}

/// A digest of a request, keyed because requests can contain passwords. It is stored, so its inputs must never change.
pub(crate) fn fingerprint(secret: &ClusterSecret, request: &FingerprintInput) -> Sha256 {
    Sha256(secret.mac("request", &[&request.bytes()]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{ServerId, command};

    /// Fingerprints are compared with those that other releases have stored.
    #[test]
    fn a_fingerprint_never_changes() {
        let secret = ClusterSecret::parse(&"5".repeat(64)).expect("a valid secret");
        let request = FingerprintInput::change(command::Drain { server_id: ServerId(1) }.into());
        assert_eq!(
            fingerprint(&secret, &request).to_string(),
            "bd659d824c6350c3486c6e659ce042ec1721e8f371854a2a8312d8dc873f0a90"
        );
    }
}
