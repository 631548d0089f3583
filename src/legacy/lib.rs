//! Converts the data of release 279eb89, whose rows and log entries differ from all later ones without a version number
//! that says so. No other crate knows that release's formats, and this one uses no network.
//!
//! Start with [`convert_rows`], which both backups and nodes use. `node` upgrades a stopped node's data directory, and
//! `file_server` upgrades a file server's configuration. `docs/operate/upgrading.md` is the operator's guide.
//!
//! The nodes of a stopped cluster are at different log positions, and each is upgraded without the others. They still
//! end up with identical replicas, because a converted state depends only on the old state, and because each unapplied
//! log entry becomes a [`converted_entry`] that leads from one converted state to the next. Log ids and votes stay as
//! they are, so Raft alone decides which of those entries are committed.

mod convert;
pub mod converted_entry;
mod data_dir;
#[cfg(feature = "server")]
pub mod file_server;
mod machine;
#[cfg(feature = "server")]
pub mod node;

pub use convert::{convert_rows, has_old_rows};
pub use data_dir::require_upgraded;
