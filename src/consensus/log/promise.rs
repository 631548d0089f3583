//! Lets the simulator verify that a change of the log is durable at the moment when Raft begins to rely on it.

use std::path::PathBuf;

use super::super::records::VoteRecord;
use super::super::types::Vote;
use super::backend::LogMark;
use super::seal_mark;

/// An event: the log has reported a vote, a truncation or a purge as durable.
#[derive(Debug)]
#[cfg_attr(not(feature = "simulation"), expect(dead_code, reason = "only the simulator reads it"))]
pub struct LogPromise {
    pub(super) dir: PathBuf,
    pub(super) claim: DurabilityClaim,
}

impl LogPromise {
    /// The log in `dir` has this vote.
    pub(crate) fn of_vote(dir: PathBuf, vote: &Vote) -> Self {
        Self { dir, claim: DurabilityClaim::Mark(LogMark::Vote, seal_mark(LogMark::Vote, &VoteRecord::from(vote))) }
    }
}

#[derive(Debug)]
#[cfg_attr(not(feature = "simulation"), expect(dead_code, reason = "only the simulator reads it"))]
pub(super) enum DurabilityClaim {
    /// This item of the log's metadata (the vote or the purged position) is stored with these bytes.
    Mark(LogMark, Vec<u8>),
    NoEntryFrom(u64),
}
