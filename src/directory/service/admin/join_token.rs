//! Tokens by which a file server joins: an admin makes one without the cluster secret being copied to where he sits.

use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::{ServerUuid, TokenId, WallTime};
use ringmaster_protocol::join::{JoinToken, SignedToken};

/// How long one holds where nobody says otherwise.
const USUAL_TTL_MS: u64 = 60 * 60 * 1000;
const LONGEST_TTL_MS: u64 = 30 * 24 * 3600 * 1000;

/// Whoever has it can add one file server.
pub struct MadeToken {
    pub token: SignedToken,
    pub expires_at: WallTime,
}

impl Caller {
    /// A token that holds for so many milliseconds, or for an hour; for a server that has lost its key where it `replaces` it.
    ///
    /// # Errors
    /// When the caller is no admin, or that is too long.
    pub async fn make_join_token(&self, ttl_ms: Option<u64>, replaces: Option<ServerUuid>) -> ApiResult<MadeToken> {
        self.admin().await?;
        let node = self.node();
        let ttl_ms = ttl_ms.unwrap_or(USUAL_TTL_MS);
        if !(1000..=LONGEST_TTL_MS).contains(&ttl_ms) {
            return Err(ApiError::invalid(
                "the lifetime of a join token (ttl_ms) must be between 1 second and 30 days",
            ));
        }
        let ends_ms = node.clock.agreed_ms().saturating_add(ttl_ms);
        let kept = node.secrets.kept();
        let made = JoinToken {
            authority: kept.authority().public(),
            id: TokenId(node.clock.random_u128()),
            ends_ms,
            replaces,
        };
        tracing::info!(token = %made.id, ttl_ms, "created a join token");
        Ok(MadeToken { token: made.sign(kept.ring.first()), expires_at: WallTime(ends_ms) })
    }
}
