//! Stops a server whose data directory is empty although it has been used, as when its disk is not mounted.
//!
//! The evidence has to be outside the data directory: an empty marker file beside the configuration file, such as
//! `directory.toml.used`. `serve` creates these markers itself. The other commands obey one that an operator has
//! created, and keep their own as `first_use` describes.

use std::path::{Path, PathBuf};

use crate::error::CliError;
use ringmaster_platform::local;

/// A file in the folder of `serve` which records that `mark_earlier_use` has run. Once it exists, only the markers
/// count as evidence of earlier use, so that a marker which the operator has moved aside is not recreated before the
/// check.
const HAS_MARKERS: &str = ".has-markers";

/// The data directory of one server, and its marker file.
pub(super) struct MarkedDataDir<'a> {
    path: &'a Path,
    marker: PathBuf,
    /// The file that the server creates at its first start.
    identity: &'static str,
    /// The advice to print for a permanently lost folder.
    remedy: &'static str,
}

impl<'a> MarkedDataDir<'a> {
    pub(super) fn for_directory(config: &Path, path: &'a Path) -> Self {
        let remedy =
            "keep the file servers' folders, which hold the bytes of all files, and see docs/operate/recovery.md";
        Self { path, marker: marker_of(config), identity: "node.json", remedy }
    }

    pub(super) fn for_file_server(config: &Path, path: &'a Path) -> Self {
        let remedy = "files without a copy on another server have to come from a backup";
        Self { path, marker: marker_of(config), identity: "server.json", remedy }
    }

    /// # Errors
    /// When the folder has been used and has no identity file now.
    pub(super) fn check(&self) -> Result<(), CliError> {
        if !may_exist(&self.marker) || self.has_identity() {
            return Ok(());
        }
        let (path, marker) = (self.path.display(), self.marker.display());
        Err(CliError::refused(format!("{path} has been used before, but is empty or has no {} now", self.identity))
            .hint("mount its disk or put the folder back, then start again; nothing was changed in it")
            .hint(format!(
                "if it is permanently lost, {}; to start with an empty folder, move {marker} aside",
                self.remedy
            )))
    }

    /// As [`Self::check`], for a folder that has become one of several disks.
    pub(super) fn check_disk(&self) -> anyhow::Result<()> {
        self.check().map_err(|_| missing_disk(self.path, &self.marker.display().to_string()))
    }

    /// Records that the folder is in use.
    pub(super) fn mark(&self) {
        create_marker(&self.marker);
    }

    fn has_identity(&self) -> bool {
        may_exist(&self.path.join(self.identity))
    }
}

/// Creates the markers of a `serve` folder that an earlier release has used. `has_completed_setup` says that a first
/// start has run to its end.
pub(super) fn mark_earlier_use(directory: &MarkedDataDir<'_>, files: &MarkedDataDir<'_>, has_completed_setup: bool) {
    let has_markers = directory.marker.with_file_name(HAS_MARKERS);
    if !may_exist(&has_markers) {
        // Earlier releases left no markers, so use is inferred. The file server starts after the node, so its identity
        // file shows that both have run. So does a completed setup if both folders exist, as they do when they are
        // empty mount points. Configuration files that were only copied to a new folder show no earlier use.
        let has_folders = directory.path.symlink_metadata().is_ok() && files.path.symlink_metadata().is_ok();
        if files.has_identity() || (has_completed_setup && has_folders) {
            directory.mark();
            files.mark();
        }
        create_marker(&has_markers);
    }
}

/// The error for a listed disk that has been used and is empty now.
pub(super) fn missing_disk(folder: &Path, markers: &str) -> anyhow::Error {
    anyhow::anyhow!(
        "{} has been used before, but is missing or empty now: mount its disk. If the disk was replaced with an empty \
         one, remove {markers}",
        folder.display()
    )
}

/// A failure is only logged, because a server has to start on a full disk.
fn create_marker(marker: &Path) {
    if may_exist(marker) {
        return;
    }
    let created = local::private().create(true).truncate(false).open(marker);
    if let Err(error) = created.and_then(|_| local::sync_folder(local::folder_of(marker))) {
        tracing::warn!(file = %marker.display(), %error, "cannot record that a data directory is in use");
    }
}

/// Returns false only if the file is known to be absent. Any other error is left to the server, which reports it when
/// it opens the folder.
pub(super) fn may_exist(file: &Path) -> bool {
    !matches!(file.try_exists(), Ok(false))
}

fn marker_of(config: &Path) -> PathBuf {
    let mut name = config.as_os_str().to_owned();
    name.push(".used");
    name.into()
}
