//! Chooses the file servers that receive new data.
//!
//! The leader decides for all nodes, because only it sees every upload in flight. Start with `leases`, by which a node
//! asks for a placement; `allocator` answers on the leader, using the accounts in [`placer`].

pub(crate) mod allocator;
pub(crate) mod free_space;
pub(crate) mod leases;
pub(crate) mod machines;
pub mod placer;
pub(crate) mod weights;
