//! Invitations. An admin issues them, and each allows one signup.

use super::hash_of;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::rows::Invite;
use ringmaster_domain::{Command, FingerprintInput, Outcome, Sha256, WallTime, command, query};

const DEFAULT_TTL_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// A new invitation with its secret, which is shown only once.
pub struct IssuedInvite {
    pub invite: String,
    pub hash: Sha256,
    pub expires_at: WallTime,
}

impl Caller {
    /// Creates an invitation that is valid for `ttl_ms`, by default a week. The secret derives from the operation id,
    /// so a retry returns the same one although only its hash is stored.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub async fn create_invite(&self, ttl_ms: Option<u64>) -> ApiResult<IssuedInvite> {
        let (node, user, name) = (self.node(), self.admin().await?, self.operation_key());
        let invite = hex::encode(&node.data_key().mac("invite", &[&user.0.to_be_bytes(), name.id.as_bytes()])[..20]);
        let hash = hash_of(&invite);
        let ttl_ms = ttl_ms.unwrap_or(DEFAULT_TTL_MS);
        let command = Command::MakeInvite(command::MakeInvite { user, hash, ttl_ms });
        match self.propose(name.operation(node, user, &FingerprintInput::change(command.clone())), command).await? {
            Outcome::Session { expires_at } => {
                tracing::info!(%user, "an admin created an invitation");
                Ok(IssuedInvite { invite, hash, expires_at })
            }
            other => Err(ApiError::unexpected(&other)),
        }
    }

    /// The valid invitations, each with its creator's name.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub async fn invites(&self) -> ApiResult<Vec<(Sha256, Invite, String)>> {
        self.read_many_as_admin(query::invites).await
    }

    /// # Errors
    /// When the caller is not an admin, or there is no such invitation.
    pub async fn revoke_invite(&self, hash: Sha256) -> ApiResult<()> {
        self.change_as_admin(|user| command::RevokeInvite { user, hash }.into()).await.map(drop)
    }
}
