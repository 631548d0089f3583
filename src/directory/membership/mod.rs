//! Calls from other parts of the cluster: file servers that join, register and send inventories, other directory nodes,
//! the lock service, and operators who restore a backup.
//!
//! Every caller has presented a certificate; users never reach this module. Arguments and responses are the types of
//! `ringmaster-protocol`. Start with `registration`.

mod access;
mod file_server;
pub mod generation;
mod inventory;
mod join;
pub mod member_url;
mod node_join;
pub mod node_proof;
pub(crate) mod peer_router;
pub(crate) mod peers;
mod port;
mod registration;
mod restore;

pub use access::access;
pub use file_server::FileServerCaller;
pub use join::join;
pub use node_join::{admit_node, members};
pub(super) use port::MembersPort;
pub use restore::{RestoredContent, missing_contents, restore_content, restore_done, restore_rows, restore_status};
