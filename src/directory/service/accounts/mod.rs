//! Account operations for all APIs: signup, login, sessions, access keys, links, groups and user administration.
//!
//! What has a password in it is hashed here (`logins`), and no rule of who may have an account is: that is `apply`'s.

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
pub use keys::{ImportedKey, MadeKey, NewKey};
pub use links::{Link, OwnLink, no_link};
pub use login::{Opened, log_in};
pub use oidc::{Back, Shown, begin_sign_in, end_sign_in, entrance, log_in_by_issuer};
pub use reset::reset_admin;
pub use sessions::{Ended, no_session};
pub use signup::sign_up;
pub use upload_links::LinkUpload;
pub use users::OneTimeCode;

use super::caller::Connection;
use crate::error::{ApiError, ApiResult};
use ringmaster_domain::{Outcome, Sha256, UserId};
use ringmaster_listener::Block;
use ringmaster_platform::hashing::sha256;

/// The longest username, in bytes.
const LONGEST_NAME: usize = 64;

/// No text of any length goes into the log: the cluster's own rule is checked here, before the work, and by `apply`.
fn check_name(username: &str) -> ApiResult<()> {
    if username.len() > LONGEST_NAME {
        return Err(ApiError::invalid("the name is longer than 64 bytes: choose a shorter one"));
    }
    Ok(())
}

/// What is stored of a secret that is told once.
fn hash_of(secret: &str) -> Sha256 {
    sha256(secret)
}

/// The neighbours that share a budget with whoever called.
fn block(by: &Connection) -> Option<Block> {
    by.address.map(Block::of)
}

/// The account that a change was answered with.
fn account(outcome: Outcome) -> ApiResult<(UserId, String)> {
    match outcome {
        Outcome::User { user_id, username, .. } => Ok((user_id, username)),
        other => Err(ApiError::unexpected(&other)),
    }
}
