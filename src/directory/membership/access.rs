//! Permission checks on behalf of the lock service and file servers.

use crate::error::ApiResult;
use crate::node::App;
use crate::service::files::LockToken;
use ringmaster_domain::{FileId, UserId, query};
use ringmaster_protocol::api::{AccessAnswer, AccessMode, AccessRequest};

/// # Errors
/// When there is no leader.
pub async fn access(node: &App, asked: AccessRequest) -> ApiResult<AccessAnswer> {
    let mode = match asked.mode {
        AccessMode::Read => query::AccessMode::Read,
        AccessMode::Write => query::AccessMode::Write,
    };
    let proof = asked.lock_token.as_deref().map(LockToken::proof_of);
    let (user, file) = (UserId(asked.user_id), FileId(asked.file_id));
    let decision = node.handle().read(move |store| query::access(store, user, file, mode, proof.as_ref())).await?;
    Ok(AccessAnswer {
        allowed: decision.allowed,
        reason: decision.reason,
        version: decision.version.map(|version| version.0),
        fence: decision.fence.0,
    })
}
