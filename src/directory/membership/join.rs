//! Registers a file server's key and issues its certificate.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use ringmaster_domain::{TokenId, command, query};
use ringmaster_platform::hashing;
use ringmaster_protocol::join::{JoinRequest, JoinResponse, JoinTokenError};
use ringmaster_protocol::problem::Code;
use ringmaster_trust::{AuthenticatedPeer, MemberIdentity};

/// How many further disks one join token admits after the first, since a process has at most 64 disks. Without this
/// limit, one server could fill the table of keys.
const MAX_EXTRA_DISKS: u128 = 63;

/// Issues a certificate for a registered key, or for a new key with a join token. A certificate is useless without the
/// private key, so a server can replace an expired one with the same call, whatever its clock says.
///
/// Each disk of a process is a file server of its own, and one token admits all of them. Until the token expires, the
/// server that has used it may register further disks by making this call with its own certificate (`caller`). For any
/// other caller the token stays used up.
///
/// # Errors
/// When the key is not registered and the token does not admit it.
pub async fn join(
    node: &SharedNode,
    request: JoinRequest,
    caller: Option<AuthenticatedPeer>,
) -> ApiResult<JoinResponse> {
    // The cluster's data key must be loaded, because the response contains a key derived from it. The file server uses
    // that key to verify capabilities (signed permissions to access blobs).
    node.secrets.require_data_key()?;
    let (uuid, secrets) = (request.uuid, node.secrets.current());
    let known = node.handle().read(move |store| query::member_key(store, uuid)).await?;
    if known != Some(request.key) {
        let Some(token) = &request.token else {
            return Err(ApiError::new(
                Code::Forbidden,
                "the key of this file server is not registered with the cluster: give it a join token in \
                 `cluster.join_token_file` (`ringmaster join-token`)",
            ));
        };
        let token = token.verify(secrets.ring.keys(), node.clock.agreed_ms()).map_err(token_error)?;
        if token.replaces.is_some_and(|replaced| replaced != uuid) {
            let detail = "this join token replaces the key of a different file server: create a token for this server";
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        let command = command::AdmitKey {
            token: token.id,
            ttl_ms: token.ends_ms.saturating_sub(node.clock.agreed_ms()).max(1),
            uuid,
            key: request.key,
            replaces: token.replaces.is_some(),
        };
        if let Some(AuthenticatedPeer { identity: MemberIdentity::FileServer(sponsor), key, .. }) = caller
            && sponsor != uuid
            && token.replaces.is_none()
            && node.handle().read(move |store| query::member_key(store, sponsor)).await? == Some(key)
        {
            // Check that the token belongs to the calling server (`sponsor`) by admitting that server again. This
            // succeeds as a retry if it has used the token, and is rejected if another server has.
            node.command(command::AdmitKey { uuid: sponsor, key, ..command.clone() }.into()).await?;
            admit_disk(node, command).await?;
        } else {
            node.command(command.into()).await?;
        }
        tracing::info!(%uuid, key = %request.key, token = %token.id, "a file server has joined");
    }
    let identity = MemberIdentity::FileServer(uuid);
    let certificate = secrets.signing_ca().issue(identity, request.key, node.clock.agreed_ms());
    let certificate = certificate.map_err(|error| ApiError::internal("cannot issue a certificate").because(error))?;
    Ok(JoinResponse {
        certificate: BASE64_STANDARD.encode(certificate),
        authorities: secrets.ca_public_keys(),
        capabilities: node.secrets.capability_key().public(),
        now_ms: node.clock.told_ms(),
    })
}

/// Admits a further disk with a token that is already used. The index allows only one file server per token id, so the
/// disk takes the first unused id in a series derived from the token.
async fn admit_disk(node: &SharedNode, command: command::AdmitKey) -> ApiResult<()> {
    let numbered = |number| command::AdmitKey { token: token_for_disk(command.token, number), ..command.clone() };
    for number in 1..MAX_EXTRA_DISKS {
        match node.command(numbered(number).into()).await {
            Err(error) if error.code == Code::Forbidden => {}
            result => return result,
        }
    }
    node.command(numbered(MAX_EXTRA_DISKS).into()).await
}

fn token_for_disk(token: TokenId, number: u128) -> TokenId {
    let digest = hashing::sha256([token.0.to_be_bytes(), number.to_be_bytes()].concat());
    TokenId(u128::from_be_bytes(std::array::from_fn(|at| digest.0[at])))
}

fn token_error(error: JoinTokenError) -> ApiError {
    ApiError::new(Code::Forbidden, error.to_string())
}
