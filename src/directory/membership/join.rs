//! A machine becomes known by its key.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use crate::error::{ApiError, ApiResult};
use crate::node::App;
use ringmaster_domain::{command, query};
use ringmaster_protocol::join::{JoinAnswer, JoinRequest, TokenError};
use ringmaster_protocol::problem::Code;
use ringmaster_trust::Identity;

/// A certificate for a key that is known, and with a token for one that is not. The certificate is no secret: only who has
/// the key can show it. So a server whose certificate has ended gets another one by the same call, whatever its clock says.
///
/// # Errors
/// When the key is not known, and the token is none that opens the cluster to it.
pub async fn join(node: &App, asked: JoinRequest) -> ApiResult<JoinAnswer> {
    // What it is to check capabilities by follows from the data key.
    node.secrets.is_open()?;
    let (uuid, kept) = (asked.uuid, node.secrets.kept());
    let known = node.handle().read(move |store| query::member_key(store, uuid)).await?;
    if known != Some(asked.key) {
        let Some(token) = &asked.token else {
            return Err(ApiError::new(
                Code::Forbidden,
                "the key of this file server is not registered with the cluster: give it a join token in \
                 `cluster.join_token_file` (`ringmaster join-token`)",
            ));
        };
        let token = token.verify(kept.ring.keys(), node.clock.agreed_ms()).map_err(refused)?;
        if token.replaces.is_some_and(|replaced| replaced != uuid) {
            let detail = "this join token replaces the key of a different file server: create a token for this server";
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        let command = command::AdmitKey {
            token: token.id,
            ttl_ms: token.ends_ms.saturating_sub(node.clock.agreed_ms()).max(1),
            uuid,
            key: asked.key,
            replaces: token.replaces.is_some(),
        };
        node.command(command.into()).await?;
        tracing::info!(%uuid, key = %asked.key, token = %token.id, "a file server has joined");
    }
    let identity = Identity::FileServer(uuid);
    let certificate = kept.authority().issue(identity, asked.key, node.clock.agreed_ms());
    let certificate = certificate.map_err(|error| ApiError::internal("cannot issue a certificate").because(error))?;
    Ok(JoinAnswer {
        certificate: BASE64_STANDARD.encode(certificate),
        authorities: kept.publics(),
        capabilities: node.secrets.capabilities().public(),
        now_ms: node.clock.told_ms(),
    })
}

fn refused(error: TokenError) -> ApiError {
    ApiError::new(Code::Forbidden, error.to_string())
}
