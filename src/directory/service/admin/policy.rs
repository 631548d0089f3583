//! Cluster-wide settings.

use crate::error::ApiResult;
use crate::hooks::DirectoryBug;
use crate::service::caller::Caller;
use ringmaster_domain::terms::Policy;
use ringmaster_domain::{FingerprintInput, PolicyUpdate, Schema, command, query};

impl Caller {
    /// Returns the policy and, if the cluster cannot meet it now, a message with the reason and the remedy.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub async fn policy(&self) -> ApiResult<(Policy, Option<String>)> {
        let (policy, ring) = self.read_as_admin(|store| Ok((query::policy(store)?, query::ring(store)?))).await?;
        let node = self.node();
        Ok((policy, node.writes_refused(&ring).or_else(|| node.replication_blocker(&ring, None))))
    }

    /// Changes the given values of the policy. The other settings keep the values that they have when the change is
    /// committed.
    ///
    /// A cluster at schema 1 can only replace the whole policy, so there one of two concurrent changes may undo the
    /// other.
    ///
    /// # Errors
    /// When the caller is not an admin, or a value is out of range or needs a later schema.
    pub async fn set_policy(&self, values: PolicyUpdate) -> ApiResult<()> {
        let (old, schema) = self.read_as_admin(|store| Ok((query::policy(store)?, query::schema(store)?))).await?;
        let admin = self.user().await?;
        let command = if schema >= Some(Schema::SECOND) && !DirectoryBug::PolicyReplacedWhole.is_injected() {
            command::ChangePolicy { admin, values: values.clone() }.into()
        } else {
            let new = values.applied_to(&old).without_explicit_defaults();
            if new == old {
                return Ok(());
            }
            command::SetPolicy(new).into()
        };
        self.propose(
            self.operation_key().operation(self.node(), admin, &FingerprintInput::Policy(values.clone())),
            command,
        )
        .await?;
        tracing::info!(?old, ?values, "the policy was changed");
        Ok(())
    }
}
