//! Chooses the file servers that receive new data.
//!
//! The leader decides for all nodes, because only it sees every upload in flight. Start with `leases`, through which a
//! node requests a placement; `allocator` responds on the leader, using the lease table in [`placer`].

pub(crate) mod allocator;
pub(crate) mod free_space;
pub(crate) mod leases;
pub(crate) mod machines;
pub mod placer;
pub(crate) mod weights;
