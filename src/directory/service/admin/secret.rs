//! Starts and monitors a rotation of the cluster secret, which the leader carries out (`rotation/steps.rs`).

use crate::error::{ApiError, ApiResult};
use crate::node::DirectoryNode;
use crate::security::rotation::call_all;
use crate::security::secrets::SecretsCall;
use crate::service::caller::Caller;
use ringmaster_domain::{SecretId, command, query};
use ringmaster_protocol::api::SecretRotationInfo;
use ringmaster_protocol::problem::Code;

impl Caller {
    /// The progress of the rotation.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub async fn secret_change(&self) -> ApiResult<SecretRotationInfo> {
        let in_progress = self.read_as_admin(|store| Ok(query::rotation(store)?.is_some())).await?;
        Ok(self.node().secret_change(in_progress))
    }

    /// Starts a rotation, unless one is in progress.
    ///
    /// # Errors
    /// When the caller is not an admin, or a directory node does not respond or cannot write its secret file. Nothing
    /// is changed then.
    pub async fn change_secret(&self) -> ApiResult<SecretRotationInfo> {
        if !self.secret_change().await?.under_way {
            let refused = |reason: String| {
                let detail = format!("nothing was changed, because all directory nodes must participate: {reason}");
                ApiError::new(Code::InvalidRequest, detail)
            };
            let node = self.node();
            let own = node.secrets.clone().handle_call(SecretsCall::Try, 0).await;
            let replies = call_all(node, &SecretsCall::Try).await;
            for (id, reply) in replies.into_iter().chain([(node.node_id, Ok(own))]) {
                let fault = reply.map_or_else(Some, |reply| reply.fault);
                if let Some(fault) = fault {
                    return Err(refused(format!("node {id}: {fault}")));
                }
            }
            self.change_as_admin(|user| command::RotateSecret { user }.into()).await?;
            tracing::info!("an admin started a rotation of the cluster secret");
        }
        Ok(self.node().secret_change(true))
    }
}

impl DirectoryNode {
    pub(crate) fn secret_change(&self, in_progress: bool) -> SecretRotationInfo {
        let keys = self.secrets.current().ring.ids().iter().map(SecretId::to_string).collect();
        SecretRotationInfo { under_way: in_progress, keys, waits_for: self.secrets.rotation_blockers() }
    }
}
