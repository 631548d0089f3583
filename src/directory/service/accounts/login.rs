//! Login with a password or a one-time code.

use tokio::time::Instant;

use super::{address_block, check_name, hash_of};
use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use crate::service::caller::{ClientConnection, restoring};
use crate::service::logins::{HashPriority, check_password};
use ringmaster_domain::rows::{NO_PASSWORD, User};
use ringmaster_domain::terms::PasswordProof;
use ringmaster_domain::{Command, Outcome, Proposal, ReadStore, Sha256, UserId, WallTime, command, query};
use ringmaster_protocol::accounts::LoginRequest;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::setup::SetupCode;

/// A new session with its token, which is shown only once.
pub struct IssuedSession {
    pub token: String,
    pub user: UserId,
    pub expires_at: WallTime,
}

/// Opens a session. `agent` is the client's name, shown in the user's session list.
///
/// # Errors
/// When the name or the password is wrong, or too many attempts have failed.
pub async fn log_in(
    node: &SharedNode,
    request: LoginRequest,
    connection: &ClientConnection,
    agent: String,
) -> ApiResult<IssuedSession> {
    check_name(&request.username)?;
    node.secrets.require_data_key()?;
    let code = SetupCode::read(&request.password).map(|code| hash_of(&code.to_string()));
    // A one-time code cannot be guessed, so the throttle does not apply to it. A user can thus log in with a code even
    // while somebody else's failed guesses block the account.
    let attempt = match node.login_throttle.begin(&request.username, address_block(connection), Instant::now()) {
        Err(limited) if code.is_none() => return Err(limited),
        attempt => attempt,
    };
    let name = request.username.clone();
    let read = move |store: &dyn ReadStore| Ok((query::user_by_name(store, &name)?, query::is_restoring(store)?));
    let (user, is_restoring) = node.handle().read(read).await?;
    if is_restoring {
        return Err(restoring());
    }
    let proof = match code.filter(|code| is_current_code(node, user.as_ref(), *code)) {
        Some(code) => {
            node.login_throttle.trust(&request.username, address_block(connection), Instant::now());
            PasswordCheck::Code(code)
        }
        None => {
            let attempt = attempt?;
            let proof = verify_password(node, &request, user.as_ref(), code.is_some(), attempt.priority()).await?;
            attempt.finish(proof != PasswordCheck::Wrong, Instant::now());
            proof
        }
    };
    let Some(user) = user.filter(|_| proof != PasswordCheck::Wrong) else {
        return Err(ApiError::new(Code::Unauthenticated, "the username or the password is wrong: check both"));
    };
    if user.disabled {
        return Err(ApiError::new(Code::Forbidden, "this account is disabled: ask an admin"));
    }
    let password_hash = match proof {
        PasswordCheck::Code(hash) => set_by_code(node, &user, hash, request.new_password).await?,
        PasswordCheck::Correct
            if request.new_password.is_some_and(|new| !new.is_empty() && new != request.password) =>
        {
            let detail =
                "new_password is accepted only with a one-time code: log in without it, then change the password";
            return Err(ApiError::invalid(detail));
        }
        PasswordCheck::Correct | PasswordCheck::AlreadySet | PasswordCheck::Wrong => user.password_hash,
    };
    let token = hex::encode(node.clock.random::<32>());
    let command = Command::BeginSession(command::BeginSession {
        user: user.user_id,
        token_hash: hash_of(&token),
        password_hash,
        from: connection.address_text(),
        agent,
    });
    match node.propose(Proposal::new(command)).await? {
        Outcome::Session { expires_at } => Ok(IssuedSession { token, user: user.user_id, expires_at }),
        other => Err(ApiError::unexpected(&other)),
    }
}

/// The result of checking a login's password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PasswordCheck {
    Wrong,
    Correct,
    /// The password is the user's one-time code, which has this hash.
    Code(Sha256),
    /// The new password is the current one: the response to the login that set it was lost.
    AlreadySet,
}

fn is_current_code(node: &SharedNode, user: Option<&User>, given: Sha256) -> bool {
    let code = user.and_then(|user| user.code);
    code.is_some_and(|code| code.expires_at > node.handle().cluster_time() && code.hash == given)
}

/// `looks_like_code` means that the password has the form of a one-time code. Only then is the new password checked as
/// well: otherwise one attempt would test two guesses.
async fn verify_password(
    node: &SharedNode,
    request: &LoginRequest,
    user: Option<&User>,
    looks_like_code: bool,
    priority: HashPriority,
) -> ApiResult<PasswordCheck> {
    let stored = user.map(|user| user.password_hash.clone()).filter(|hash| hash != NO_PASSWORD);
    if node.passwords.verify(request.password.clone(), stored.clone(), priority).await? {
        return Ok(PasswordCheck::Correct);
    }
    match request.new_password.as_ref().filter(|_| looks_like_code && stored.is_some()) {
        Some(new) if node.passwords.verify(new.clone(), stored, priority).await? => Ok(PasswordCheck::AlreadySet),
        _ => Ok(PasswordCheck::Wrong),
    }
}

/// Sets a new password with a one-time code, and returns its hash.
async fn set_by_code(node: &SharedNode, user: &User, code: Sha256, new: Option<String>) -> ApiResult<String> {
    let Some(new) = new else {
        let detail = "this is a one-time code: log in with the code and a new password (API: `new_password`; CLI: \
            `ringmaster login NAME --code CODE`)";
        return Err(ApiError::new(Code::Forbidden, detail));
    };
    check_password(&new, &user.username)?;
    let password_hash = node.passwords.hash(new, node.clock.random(), HashPriority::Known).await?;
    let (user, proof) = (user.user_id, PasswordProof::Code(code));
    let command = command::SetPassword { user, password_hash: password_hash.clone(), proof, keep: None };
    node.command(command.into()).await?;
    tracing::info!(%user, "a user set a password with a one-time code");
    Ok(password_hash)
}
