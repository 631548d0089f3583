//! Starts and monitors a rotation of the cluster secret, which the leader carries out (`rotation/steps.rs`).

use crate::error::{ApiError, ApiResult};
use crate::node::Node;
use crate::security::rotation::ask_all;
use crate::security::secrets::SecretsCall;
use crate::service::caller::Caller;
use ringmaster_domain::{SecretId, command, query};
use ringmaster_protocol::api::SecretChange;
use ringmaster_protocol::problem::Code;

impl Caller {
    /// The progress of the rotation.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub async fn secret_change(&self) -> ApiResult<SecretChange> {
        let under_way = self.read_as_admin(|store| Ok(query::rotation(store)?.is_some())).await?;
        Ok(self.node().secret_change(under_way))
    }

    /// Starts a rotation, unless one is in progress.
    ///
    /// # Errors
    /// When the caller is not an admin, or a directory node does not respond or cannot write its secret file. Nothing
    /// is changed then.
    pub async fn change_secret(&self) -> ApiResult<SecretChange> {
        if !self.secret_change().await?.under_way {
            let refused = |why: String| {
                let detail = format!("nothing was changed, because all directory nodes must participate: {why}");
                ApiError::new(Code::InvalidRequest, detail)
            };
            let node = self.node();
            let own = node.secrets.clone().answer(SecretsCall::Try, 0).await;
            let all = ask_all(node, &SecretsCall::Try).await;
            for (id, answer) in all.into_iter().chain([(node.node_id, Ok(own))]) {
                let fault = answer.map_or_else(Some, |answer| answer.fault);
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

impl Node {
    pub(crate) fn secret_change(&self, under_way: bool) -> SecretChange {
        let keys = self.secrets.kept().ring.ids().iter().map(SecretId::to_string).collect();
        SecretChange { under_way, keys, waits_for: self.secrets.waits_for() }
    }
}
