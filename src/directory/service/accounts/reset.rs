//! Recovery of admin access by an operator.

use super::{account, check_name};
use crate::error::ApiResult;
use crate::node::SharedNode;
use crate::service::logins::{HashPriority, check_password};
use ringmaster_domain::{Command, Proposal, UserId, command};

/// Makes an account an admin and sets its password. The caller must have proven possession of the cluster secret.
///
/// # Errors
/// When the password is weak or the name is invalid.
pub async fn reset_admin(node: &SharedNode, username: String, password: String) -> ApiResult<(UserId, String)> {
    check_name(&username)?;
    check_password(&password, &username)?;
    let password_hash = node.passwords.hash(password, node.clock.random(), HashPriority::Known).await?;
    let command = Command::ResetAdmin(command::ResetAdmin { username, password_hash });
    let (user_id, username) = account(node.propose(Proposal::new(command)).await?)?;
    tracing::warn!(%user_id, "an operator reset an admin's password with the cluster secret");
    Ok((user_id, username))
}
