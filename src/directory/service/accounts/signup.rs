//! Account creation by unauthenticated clients.

use tokio::time::Instant;

use super::{account, block, check_name, hash_of};
use crate::error::{ApiError, ApiResult};
use crate::node::App;
use crate::service::caller::{Connection, OperationName, check_key, restoring};
use crate::service::logins::{Standing, check_password};
use ringmaster_domain::terms::Admission;
use ringmaster_domain::{Asked, Command, Proposal, ReadStore, UserId, command, query};
use ringmaster_protocol::accounts::Signup;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::setup::SetupCode;

/// The owner of unauthenticated operations. Real user ids start at 1.
pub(super) const NOBODY: UserId = UserId(0);

/// Creates an account. `key` is the client's idempotency key.
///
/// # Errors
/// When the name is taken, the password is weak, or signup is not allowed.
pub async fn sign_up(node: &App, asked: Signup, by: &Connection, key: Option<&str>) -> ApiResult<(UserId, String)> {
    check_key(key)?;
    check_name(&asked.username)?;
    check_password(&asked.password, &asked.username)?;
    node.secrets.is_open()?;
    let by_right = admission(node, &asked)?;
    let Signup { username, password, setup_code, invite } = asked;
    let asked = Asked::Signup { username: username.clone(), password: password.clone(), setup_code, invite };
    let operation = OperationName::of_signup(node, key, &username, by).operation(node, NOBODY, &asked);
    // Check before hashing the password. A retry gets the first response, although its invitation is used up.
    let (id, floor) = (operation.id.clone(), node.handle().cluster_time());
    let look = move |store: &dyn ReadStore| match query::operation(store, NOBODY, &id)? {
        Some(_) => Ok(Ok(true)),
        None if query::is_restoring(store)? => Ok(Err(None)),
        None => Ok(query::may_sign_up(store, &by_right, floor)?.map(|()| false).map_err(Some)),
    };
    let again = node.handle().read(look).await?.map_err(|no| no.map_or_else(restoring, ApiError::from))?;
    if !again && by_right == Admission::Open {
        node.signups.begin(block(by), Instant::now())?;
    }
    let retry = if again { Some(node.guesses.begin(&username, block(by), Instant::now())?) } else { None };
    let password_hash = node.passwords.hash(password, node.clock.random(), Standing::Stranger).await?;
    if by_right == Admission::Open && node.open_signups_paused.load(std::sync::atomic::Ordering::SeqCst) {
        return Err(ApiError::new(Code::Overloaded, "the server is still starting: try again in a moment"));
    }
    let command = Command::Enroll(command::Enroll { username, password_hash, by: by_right });
    let result = node.propose(Proposal { operation: Some(operation), ..Proposal::new(command) }).await;
    if let Some(retry) = retry {
        retry.ends_as_retry(&result, Instant::now());
    }
    account(result?)
}

/// Accepts the code of any trusted secret, since another node may have logged the previous one.
fn is_setup_code(node: &App, code: &str) -> bool {
    node.secrets.kept().ring.keys().iter().any(|secret| SetupCode::of(secret).is(code))
}

fn admission(node: &App, asked: &Signup) -> ApiResult<Admission> {
    match (&asked.setup_code, &asked.invite) {
        (None, None) => Ok(Admission::Open),
        (None, Some(invite)) => Ok(Admission::Invite(hash_of(invite))),
        (Some(code), None) if is_setup_code(node, code) => Ok(Admission::Setup),
        (Some(_), None) => Err(ApiError::new(
            Code::Forbidden,
            "the setup code is wrong: find it in the log of any directory node, or run `ringmaster setup-code`",
        )),
        (Some(_), Some(_)) => {
            Err(ApiError::invalid("both a setup code and an invitation were given: use only one of them"))
        }
    }
}
