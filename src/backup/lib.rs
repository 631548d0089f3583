//! The backup format: an index of all rows, and a folder of indexes and blobs. A directory node writes an index; the
//! command line fetches, verifies and restores it. This crate uses no network. Start with [`BackupFolder`].
//!
//! ```text
//! DIR/backup.json              the cluster that was backed up, and whether the backups are index-only
//! DIR/indexes/<log index>.idx  all rows of the state machine as of that log entry; see `format`
//! DIR/latest                   the name of the newest index
//! DIR/blobs/ab/<blob_id>       the bytes of every blob that an index names
//! DIR/tmp/                     files being written; emptied by the next backup
//! ```
//!
//! An index gets its name last, when every blob that it names is on disk. An interrupted backup therefore leaves the
//! previous one intact, and the next run reuses the blobs already fetched: blobs never change, so one with the right
//! name and size is trusted until its digest is checked.

mod folder;
mod format;
mod index;
mod legacy;
mod patched;
mod presence;
mod search;
#[cfg(test)]
mod tests;
mod verify;
mod walk;

pub use folder::{BackupBlobStatus, BackupFolder, BackupSweepStats};
pub use format::{BackupIndexHeader, write_index};
pub use index::BackupIndex;
pub use patched::{damaged_nodes, each_node, unused_contents};
pub use presence::BackupBlobPresence;
pub use search::{BlobRanges, ExtentMatches, WantedExtent, find_extents};
pub use verify::{
    BackupFileFault, BackupScanProgress, BackupVerifyReport, MAX_LISTED_FAULTS, MissingBackupData, VerifiedBlobIds,
    file_sha256, list_faults, verify_index,
};
pub use walk::{BackupContent, BackupExtent, contents, extents};

use anyhow::Context;

use ringmaster_platform::fs::File;

/// The advice appended to every error about a damaged backup.
pub const DAMAGE_ADVICE: &str = "if the cluster is still running, back up again with `ringmaster backup --check` (if the \
    file is an index, move it aside first). Otherwise restore from another copy of this folder, restore an older \
    backup (`--index N`, see `ringmaster verify`), or skip the damaged files (`--without-damaged`)";

fn damaged(file: &std::path::Path, detail: impl std::fmt::Display) -> anyhow::Error {
    anyhow::anyhow!("{} is damaged ({detail}): {DAMAGE_ADVICE}", file.display())
}

/// Makes the names in a directory durable.
#[track_caller]
fn sync_dir(dir: &std::path::Path) -> anyhow::Result<()> {
    let context = || format!("cannot sync the directory {}", dir.display());
    File::open(dir).with_context(context)?.sync_all().with_context(context)
}
