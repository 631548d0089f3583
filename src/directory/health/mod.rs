//! Monitors the cluster: which file servers respond, which data lacks copies, and how far the nodes' clocks differ.
//!
//! Observations are local to a node. Only the decision that a server is down is replicated. Start with `detection`, the
//! loop that acts on what `monitor` has observed.

pub(crate) mod audit;
pub(crate) mod clocks;
pub(crate) mod detection;
pub(crate) mod monitor;
pub(crate) mod server_list;
pub(crate) mod timekeeping;
