//! The leader's background jobs: restoring missing copies, rebalancing, compacting patched files, deleting garbage, and
//! expiring locks and sessions.
//!
//! Start with `leader`, the loop that drives `scheduler`:
//!
//! ```text
//! plan(state) → candidates → queue → workers: look at the record again → verify, copy server to server → commit
//!                              │              as `limits` let them         (batched, conditional on blob and revision)
//!                              the fewest copies first, then the smallest; large extents in lanes of their own
//! ```
//!
//! It runs on the leader, and everything it remembers may be lost at any moment: the queue, the marks of the round, what
//! is under way. The next leader's plan finds the same work, since nothing is taken off any list before its copy is
//! committed; a copy that was made and not committed is condemned at once, or found by its server's inventory.
//!
//! A round begins every `replication.interval`, and earlier when a server's state changes or a repair is asked for.

pub(crate) mod adoption;
mod assess;
mod commit;
mod compaction;
mod confirmation;
pub(crate) mod continuity;
pub(crate) mod damage;
pub(crate) mod deletion;
mod duty_cycle;
mod erase;
pub(crate) mod expiry;
pub(crate) mod leader;
pub(crate) mod lifecycle;
mod limits;
mod log_use;
pub(crate) mod progress;
mod queue;
pub(crate) mod rewind;
mod scheduler;
pub(crate) mod suspects;
mod walk;
mod worker;
