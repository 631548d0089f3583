//! The leader's background jobs: restoring missing copies, rebalancing, compacting patched files, deleting garbage, and
//! expiring locks and sessions.
//!
//! Start with `leader`, the loop that drives `scheduler`:
//!
//! ```text
//! plan(state) → candidates → queue → workers: read the current record  → verify, copy server to server → commit
//!                              │              bounded by `limits`          (batched, conditional on blob and revision)
//!                              the fewest copies first, then the smallest; large extents in separate lanes
//! ```
//!
//! The job runs on the leader, and its queue, scan positions and work in flight may be lost at any time. The next
//! leader plans the same work, because a repair stays listed until its copy is committed. An uncommitted copy is marked
//! as garbage at once, or found by its server's inventory.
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
mod sweep;
mod worker;
