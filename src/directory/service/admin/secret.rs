//! An admin has the cluster secret changed. The leader does it (`rotation/steps.rs`).

use crate::error::{ApiError, ApiResult};
use crate::node::Node;
use crate::security::rotation::ask_all;
use crate::security::secrets::SecretsCall;
use crate::service::caller::Caller;
use ringmaster_domain::{SecretId, command, query};
use ringmaster_protocol::api::SecretChange;
use ringmaster_protocol::problem::Code;

impl Caller {
    /// How far a change of the secret is.
    ///
    /// # Errors
    /// When the caller is no admin.
    pub async fn secret_change(&self) -> ApiResult<SecretChange> {
        let under_way = self.read_as_admin(|store| Ok(query::rotation(store)?.is_some())).await?;
        Ok(self.node().secret_change(under_way))
    }

    /// Begins to change the secret, where that has not begun yet.
    ///
    /// # Errors
    /// When the caller is no admin, or a directory node does not answer or cannot write its file: then nothing has begun.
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
