//! Permission checks on behalf of the lock service and file servers.

use crate::error::ApiResult;
use crate::node::SharedNode;
use crate::service::files::LockToken;
use ringmaster_domain::{FileId, UserId, query};
use ringmaster_protocol::api::{AccessModeName, AccessRequest, AccessResponse};

/// # Errors
/// When there is no leader.
pub async fn access(node: &SharedNode, request: AccessRequest) -> ApiResult<AccessResponse> {
    let mode = match request.mode {
        AccessModeName::Read => query::AccessMode::Read,
        AccessModeName::Write => query::AccessMode::Write,
    };
    let proof = request.lock_token.as_deref().map(LockToken::proof_of);
    let (user, file) = (UserId(request.user_id), FileId(request.file_id));
    let decision = node.handle().read(move |store| query::access(store, user, file, mode, proof.as_ref())).await?;
    Ok(AccessResponse {
        allowed: decision.allowed,
        reason: decision.reason,
        version: decision.version.map(|version| version.0),
        fence: decision.fence.0,
    })
}
