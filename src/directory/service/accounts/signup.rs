//! Account creation by unauthenticated clients.

use tokio::time::Instant;

use super::{account, address_block, check_name, hash_of};
use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use crate::service::caller::{ClientConnection, OperationKey, check_idempotency_key, restoring};
use crate::service::logins::{HashPriority, check_password};
use ringmaster_domain::terms::SignupAdmission;
use ringmaster_domain::{Command, FingerprintInput, Proposal, ReadStore, UserId, command, query};
use ringmaster_protocol::accounts::SignupRequest;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::setup::SetupCode;

/// The owner of unauthenticated operations. Real user ids start at 1.
pub(super) const NOBODY: UserId = UserId(0);

/// Creates an account. `key` is the client's idempotency key.
///
/// # Errors
/// When the name is taken, the password is weak, or signup is not allowed.
pub async fn sign_up(
    node: &SharedNode,
    request: SignupRequest,
    connection: &ClientConnection,
    key: Option<&str>,
) -> ApiResult<(UserId, String)> {
    check_idempotency_key(key)?;
    check_name(&request.username)?;
    check_password(&request.password, &request.username)?;
    node.secrets.require_data_key()?;
    let admitted_by = admission(node, &request)?;
    let SignupRequest { username, password, setup_code, invite } = request;
    let request =
        FingerprintInput::Signup { username: username.clone(), password: password.clone(), setup_code, invite };
    let operation = OperationKey::for_signup(node, key, &username, connection).operation(node, NOBODY, &request);
    // Check before hashing the password. A retry gets the first response, although its invitation is used up.
    let (id, min_time) = (operation.id.clone(), node.handle().cluster_time());
    let precheck = move |store: &dyn ReadStore| match query::operation(store, NOBODY, &id)? {
        Some(_) => Ok(Ok(true)),
        None if query::is_restoring(store)? => Ok(Err(None)),
        None => Ok(query::may_sign_up(store, &admitted_by, min_time)?.map(|()| false).map_err(Some)),
    };
    let is_retry =
        node.handle().read(precheck).await?.map_err(|rejection| rejection.map_or_else(restoring, ApiError::from))?;
    if !is_retry && admitted_by == SignupAdmission::Open {
        node.signups.begin(address_block(connection), Instant::now())?;
    }
    let retry = if is_retry {
        Some(node.login_throttle.begin(&username, address_block(connection), Instant::now())?)
    } else {
        None
    };
    let password_hash = node.passwords.hash(password, node.clock.random(), HashPriority::Unknown).await?;
    if admitted_by == SignupAdmission::Open && node.open_signups_paused.load(std::sync::atomic::Ordering::SeqCst) {
        return Err(ApiError::new(Code::Overloaded, "the server is still starting: try again in a moment"));
    }
    let command = Command::Enroll(command::Enroll { username, password_hash, by: admitted_by });
    let result = node.propose(Proposal { operation: Some(operation), ..Proposal::new(command) }).await;
    if let Some(retry) = retry {
        retry.finish_retry(&result, Instant::now());
    }
    account(result?)
}

/// Accepts the code of any trusted secret, since another node may have logged the previous one.
fn is_setup_code(node: &SharedNode, code: &str) -> bool {
    node.secrets.current().ring.keys().iter().any(|secret| SetupCode::of(secret).is(code))
}

fn admission(node: &SharedNode, request: &SignupRequest) -> ApiResult<SignupAdmission> {
    match (&request.setup_code, &request.invite) {
        (None, None) => Ok(SignupAdmission::Open),
        (None, Some(invite)) => Ok(SignupAdmission::Invite(hash_of(invite))),
        (Some(code), None) if is_setup_code(node, code) => Ok(SignupAdmission::Setup),
        (Some(_), None) => Err(ApiError::new(
            Code::Forbidden,
            "the setup code is wrong: find it in the log of any directory node, or run `ringmaster setup-code`",
        )),
        (Some(_), Some(_)) => {
            Err(ApiError::invalid("both a setup code and an invitation were given: use only one of them"))
        }
    }
}
