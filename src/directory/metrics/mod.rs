//! The Prometheus metrics of a directory node that belong to no other module, and the endpoint that serves all of them.

pub(crate) mod consensus;
pub(crate) mod endpoint;
pub(crate) mod gauges;
pub mod requests;
