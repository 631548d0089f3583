//! The public Rust API, item by item.
//!
//! Listing items instead of re-exporting whole crates keeps internals private and lets the crates rename them. A
//! released path stays forever; `docs/develop/compatibility.md` has the rules for adding one.

pub mod client;
pub mod domain;
pub mod protocol;
#[cfg(feature = "server")]
mod server;
mod shared;

#[cfg(feature = "server")]
pub use self::server::*;
pub use self::shared::*;
