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
//! An index gets its name last, when every blob that it names is on disk. An interrupted backup therefore leaves the previous
//! one intact, and the next run reuses the blobs already fetched: blobs never change, so one with the right name and size is
//! trusted until its digest is checked.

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

pub use folder::{Fetched, Folder, Swept};
pub use format::{Head, write_index};
pub use index::Index;
pub use patched::{damaged_nodes, each_node, unused_contents};
pub use presence::Presence;
pub use search::{BlobRanges, ExtentMatches, WantedExtent, find_extents};
pub use verify::{FileFault, MAX_NAMED, MissingData, Named, Seen, Verified, file_sha256, name_faults, verify_index};
pub use walk::{NamedContent, NamedExtent, contents, extents};

use anyhow::Context;

use ringmaster_platform::fs::File;

/// The advice appended to every error about a damaged backup.
pub const ADVICE: &str = "if the cluster is still running, back up again with `ringmaster backup --check` (if the \
    file is an index, move it aside first). Otherwise restore from another copy of this folder, restore an older \
    backup (`--index N`, see `ringmaster verify`), or skip the damaged files (`--without-damaged`)";

fn damaged(file: &std::path::Path, what: impl std::fmt::Display) -> anyhow::Error {
    anyhow::anyhow!("{} is damaged ({what}): {ADVICE}", file.display())
}

/// Makes the names in a directory durable.
#[track_caller]
fn sync_dir(dir: &std::path::Path) -> anyhow::Result<()> {
    let cannot = || format!("cannot sync the directory {}", dir.display());
    File::open(dir).with_context(cannot)?.sync_all().with_context(cannot)
}
