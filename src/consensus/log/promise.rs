//! Lets the simulator verify that a change of the log is durable at the moment when Raft begins to rely on it.

use std::path::PathBuf;

use super::medium::Mark;

/// An event: the log has reported a vote, a truncation or a purge as durable.
#[derive(Debug)]
#[cfg_attr(not(feature = "simulation"), expect(dead_code, reason = "only the simulator reads it"))]
pub struct LogPromise {
    pub(super) dir: PathBuf,
    pub(super) claim: Claim,
}

#[derive(Debug)]
#[cfg_attr(not(feature = "simulation"), expect(dead_code, reason = "only the simulator reads it"))]
pub(super) enum Claim {
    /// The mark has this record.
    Mark(Mark, Vec<u8>),
    NoEntryFrom(u64),
}
