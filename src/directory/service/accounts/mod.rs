//! Account operations for all APIs: signup, login, sessions, access keys, links, groups and user administration.
//!
//! Passwords are hashed on this node (`logins`). The rules on who may have an account are enforced by `apply`.

mod groups;
mod invites;
mod keys;
mod links;
mod login;
mod oidc;
mod password;
mod reset;
mod sessions;
mod signup;
mod upload_links;
mod users;

pub use super::logins::check_password;
pub use keys::{AccessKeySpec, ImportedKey, IssuedAccessKey};
pub use links::{OwnLink, VisitedLink, invalid_link};
pub use login::{IssuedSession, log_in};
pub use oidc::{
    OidcCallback, OidcCredential, begin_sign_in, handle_sign_in_callback, log_in_with_oidc, sign_in_entry_point,
};
pub use reset::reset_admin;
pub use sessions::{SessionSelector, no_session};
pub use signup::sign_up;
pub use upload_links::LinkUpload;
pub use users::IssuedOneTimeCode;

use super::caller::ClientConnection;
use crate::error::{ApiError, ApiResult};
use ringmaster_domain::{Outcome, Sha256, UserId};
use ringmaster_listener::AddressBlock;
use ringmaster_platform::hashing::sha256;

/// The longest username, in bytes.
const MAX_NAME_BYTES: usize = 64;

/// Rejects an oversized name before any work is done, and before it can enter the Raft log. `apply` checks it again.
fn check_name(username: &str) -> ApiResult<()> {
    if username.len() > MAX_NAME_BYTES {
        return Err(ApiError::invalid("the name is longer than 64 bytes: choose a shorter one"));
    }
    Ok(())
}

/// The stored hash of a secret that is shown only once.
fn hash_of(secret: &str) -> Sha256 {
    sha256(secret)
}

/// The client's address block, whose addresses share a rate limit.
fn address_block(connection: &ClientConnection) -> Option<AddressBlock> {
    connection.address.map(AddressBlock::of)
}

/// Extracts the user's id and name from an outcome.
fn account(outcome: Outcome) -> ApiResult<(UserId, String)> {
    match outcome {
        Outcome::User { user_id, username, .. } => Ok((user_id, username)),
        other => Err(ApiError::unexpected(&other)),
    }
}
