//! The directory node's hooks for the simulator: its rare paths, its injected bugs, and tuned constants.

use std::ops::RangeInclusive;
use std::time::Duration;

pub(crate) use ringmaster_domain::simulation::tuned_count;
pub(crate) use ringmaster_types::simulation::tuned;
use ringmaster_types::{rare_paths, simulated_bugs};

rare_paths! {
    /// Rarely taken code paths of a directory node, which the simulator counts. Those of the state machine are in
    /// `ringmaster_domain::simulation`.
    pub enum DirectoryRarePath {
        ReadFailedOver = "read failed over to another copy",
        ReadFromCache = "read from the node's cache",
        EarlyReadDiscarded = "bytes opened early were outdated",
        UploadRestarted = "upload restarted on other servers",
        UploadCopyReplaced = "copy lost during an upload replaced",
        StaleReceipt = "write renewed its receipts",
        WriteWithFewerCopies = "write committed with fewer copies",
        WriteAvoidedDrainedServer = "write left a drained server",
        NoFreeSpace = "write refused for lack of space",
        ServerDeclaredDown = "file server declared down",
        DamageReported = "damaged or missing copy reported",
        CopyVerifiedInPlace = "doubtful copy verified in place",
        DamagedCopiesMerged = "damaged copies merged",
        ExtentRepaired = "extent repaired",
        ExtentMoved = "extent moved for balance",
        DrainFinished = "drain finished",
        StrayAdopted = "stray copy adopted",
        StrayCondemned = "stray copy condemned",
        OrphanQuarantined = "orphan quarantined",
        GarbageErased = "garbage erased",
    }
}

simulated_bugs! {
    /// Bugs that the simulator can inject. Each disables one safeguard, and so brings back a bug that the product once
    /// had.
    pub enum DirectoryBug {
        /// The leader erases copies on the evidence of its own state alone, without asking a quorum.
        NoErasureQuorum = "no_erasure_quorum",
        /// The log positions that file servers report are ignored, so a rolled-back directory goes unnoticed.
        NoRewindCheck = "no_rewind_check",
        /// Orphans (blobs that the index does not reference) are scheduled for deletion at once, however many there
        /// are, instead of being quarantined first.
        NoOrphanQuarantine = "no_orphan_quarantine",
        /// A copy on a server that the index does not list for it is scheduled for deletion without verifying the
        /// listed copies.
        NoAdoption = "no_adoption",
        /// A lagging node that has started to read an outdated file serves those bytes if the current file has the same
        /// content id. The bug also simulates that successive uploads to one path get the same id.
        EarlyReadByContentId = "early_read_by_content_id",
        /// A repeated `POST /uploads` is recognised only while its content exists.
        UploadRetryForgotten = "upload_retry_forgotten",
        /// The session is checked when an upload begins, but not in its commit.
        SessionNotInCommit = "session_not_in_commit",
        /// Copies are dropped without verifying those that stay.
        KeptCopiesNotVerified = "kept_copies_not_verified",
        /// A change of the cluster-wide settings proposes all values as the node has read them, not only the changed
        /// ones, so it can undo a concurrent change.
        PolicyReplacedWhole = "policy_replaced_whole",
    }
}

/// [`tuned`] for a delay, with the simulated range in milliseconds.
#[inline]
pub(crate) fn tuned_delay(name: &'static str, production: Duration, simulated_ms: RangeInclusive<u64>) -> Duration {
    Duration::from_millis(tuned(name, u64::try_from(production.as_millis()).unwrap_or(u64::MAX), simulated_ms))
}
