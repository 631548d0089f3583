//! The data that travels over HTTP: JSON types, error codes, capabilities and tickets.
//!
//! This crate holds types and their validation only; it opens no connection and knows no rule of the state machine.
//! Start with [`api`] and [`problem`].

pub mod accounts;
pub mod admin;
pub mod api;
pub mod batch;
pub mod blob;
pub mod buckets;
pub mod capability;
pub mod changes;
pub mod cluster_health;
pub mod escape;
pub mod fs;
pub mod generation;
pub mod groups;
pub mod health;
pub mod inventory;
pub mod join;
pub mod key_ring;
pub mod keys;
pub mod link_pass;
pub mod links;
pub mod lost;
pub mod member_url;
pub mod node_proof;
pub mod problem;
pub mod properties;
pub mod range;
pub mod registration;
pub mod restore;
pub mod retention;
pub mod safe_mode;
pub mod sealed;
pub mod secret;
pub mod setup;
pub mod sharing;
pub mod sign_in;
pub mod signature;
mod sweep_json;
pub mod ticket;
pub mod uploads;
pub mod versions;

pub use ringmaster_types::parse_sha256;

#[cfg(test)]
mod tests;
