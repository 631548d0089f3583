//! Issues join tokens, so that an admin can add a file server without having the cluster secret.

use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::{ServerUuid, TokenId, WallTime};
use ringmaster_protocol::join::{JoinToken, SignedJoinToken};

const DEFAULT_TTL_MS: u64 = 60 * 60 * 1000;
const MAX_TTL_MS: u64 = 30 * 24 * 3600 * 1000;

/// A token whose holder can add one file server.
pub struct IssuedJoinToken {
    pub token: SignedJoinToken,
    pub expires_at: WallTime,
}

impl Caller {
    /// Creates a token that is valid for `ttl_ms`, by default an hour. With `replaces`, it readmits a server that has
    /// lost its key.
    ///
    /// # Errors
    /// When the caller is not an admin, or the lifetime is out of range.
    pub async fn create_join_token(
        &self,
        ttl_ms: Option<u64>,
        replaces: Option<ServerUuid>,
    ) -> ApiResult<IssuedJoinToken> {
        self.admin().await?;
        let node = self.node();
        let ttl_ms = ttl_ms.unwrap_or(DEFAULT_TTL_MS);
        if !(1000..=MAX_TTL_MS).contains(&ttl_ms) {
            return Err(ApiError::invalid(
                "the lifetime of a join token (ttl_ms) must be between 1 second and 30 days",
            ));
        }
        let ends_ms = node.clock.agreed_ms().saturating_add(ttl_ms);
        let secrets = node.secrets.current();
        let join_token = JoinToken {
            authority: secrets.signing_ca().public(),
            id: TokenId(node.clock.random_u128()),
            ends_ms,
            replaces,
        };
        tracing::info!(token = %join_token.id, ttl_ms, "created a join token");
        Ok(IssuedJoinToken { token: join_token.sign(secrets.ring.first()), expires_at: WallTime(ends_ms) })
    }
}
