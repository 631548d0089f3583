//! Login protection: password hashing, rate limits for failed logins and signups, and the identity provider. All state
//! here is in this node's memory; none is replicated.

pub(crate) mod guesses;
mod hash_queue;
pub(crate) mod oidc;
pub(crate) mod passwords;
pub(crate) mod secret_guesses;
pub(crate) mod signups;
mod strength;
mod touches;

pub(crate) use hash_queue::HashPriority;
pub use strength::check_password;
pub(crate) use touches::{RecentTouches, UsedCredential};
