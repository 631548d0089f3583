//! The operations that the APIs call. Each authenticates and authorizes a [`caller::Caller`], then reads the replicated
//! state or proposes a command.
//!
//! Nothing here knows about HTTP, S3 or WebDAV. Start with [`files`].

pub mod accounts;
pub(crate) mod admin;
pub mod caller;
pub mod changes;
pub mod cors;
pub mod files;
pub(crate) mod logins;
pub mod request_budget;
pub mod shedding;
pub(crate) mod status;
