//! Administration of a running cluster. Any node accepts these operations; proposals are forwarded to the leader.

mod audit;
mod backup;
mod first_start;
mod join_token;
mod lost;
mod nodes;
mod policy;
mod safe_mode;
mod secret;
mod servers;

pub(crate) use nodes::add_node;
