//! What the whole cluster goes by.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::terms::Policy;
use ringmaster_domain::{Asked, Command, PolicyAsked, Proposal, command, query};

impl Caller {
    /// The policy, and why files cannot have as many copies as it says, with what to do.
    ///
    /// # Errors
    /// When the caller is no admin.
    pub async fn policy(&self) -> ApiResult<(Policy, Option<String>)> {
        let (policy, ring) = self.read_as_admin(|store| Ok((query::policy(store)?, query::ring(store)?))).await?;
        Ok((policy, self.node().copies_held_up(&ring, None)))
    }

    /// Changes the policy. What is not given stays as it is. Of two changes at once the later one may undo the earlier one's
    /// values; admins are few, and see the result.
    ///
    /// # Errors
    /// When the caller is no admin, or a value is out of bounds.
    pub async fn set_policy(&self, asked: PolicyAsked) -> ApiResult<()> {
        let (node, old) = (self.node(), self.read_as_admin(|store| query::policy(store)).await?);
        let new = changed(&old, &asked);
        // A request that was sent again may change nothing this time.
        if new != old {
            let operation = Some(self.name().operation(node, self.user().await?, &Asked::Policy(asked)));
            let command = Command::SetPolicy(command::SetPolicy(new.clone()));
            node.propose(Proposal { operation, key: None, session: None, command }).await?;
            tracing::info!(?old, ?new, "the policy was changed");
        }
        Ok(())
    }
}

fn changed(old: &Policy, asked: &PolicyAsked) -> Policy {
    Policy {
        copies: asked.copies.unwrap_or(old.copies),
        garbage_linger_ms: asked.garbage_linger_ms.unwrap_or(old.garbage_linger_ms),
        garbage_grace_ms: asked.garbage_grace_ms.unwrap_or(old.garbage_grace_ms),
        operation_ttl_ms: asked.operation_ttl_ms.unwrap_or(old.operation_ttl_ms),
        session_ttl_ms: asked.session_ttl_ms.unwrap_or(old.session_ttl_ms),
        receipt_ttl_ms: asked.receipt_ttl_ms.unwrap_or(old.receipt_ttl_ms),
        rebalance_percent: asked.rebalance_percent.unwrap_or(old.rebalance_percent),
        versions_keep: asked.versions_keep.unwrap_or(old.versions_keep),
        versions_ms: asked.versions_ms.unwrap_or(old.versions_ms),
        trash_ms: asked.trash_ms.unwrap_or(old.trash_ms),
        quota_bytes: asked.quota_bytes.unwrap_or(old.quota_bytes),
        quota_files: asked.quota_files.unwrap_or(old.quota_files),
        extent_bytes: asked.extent_bytes.unwrap_or(old.extent_bytes),
        part_min_bytes: asked.part_min_bytes.unwrap_or(old.part_min_bytes),
        signup_mode: asked.signup_mode.or(old.signup_mode),
        audit_ms: asked.audit_ms.or(old.audit_ms),
        audit_bytes: asked.audit_bytes.or(old.audit_bytes),
        audit_files: asked.audit_files.unwrap_or(old.audit_files),
        garbage_quarantine_ms: old.garbage_quarantine_ms,
    }
}
