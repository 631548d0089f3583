//! A node's secrets and certificates, their rotation and reloading, and the security events that it logs for operators.
//!
//! Authentication of users is in `service`. Start with `secrets`.

pub(crate) mod audit_head;
pub(crate) mod reload;
pub(crate) mod rotation;
pub(crate) mod secrets;
pub(crate) mod setup_code;
pub(crate) mod users_certificate;
