//! Inspects a configured data directory, and checks whether two may be used together.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::identity::{is_outdated, stamp_of, uuid_of};
use ringmaster_platform::{fs, host};
use ringmaster_types::{ClusterId, ServerUuid};

/// Entries that a new file system or an interrupted first start leaves in an otherwise empty folder.
const IGNORED_ENTRIES: [&str; 3] = ["lost+found", "lock", "server.json.tmp"];

const ALLOW_SHARING: &str = "set `server.allow_shared_file_system` (`serve --allow-shared-file-system`)";

/// A data directory as it was found, before anything is written to it.
#[derive(Clone, Debug)]
pub(super) struct ProbedDataDir {
    path: PathBuf,
    /// The path with symbolic links resolved.
    resolved: PathBuf,
    /// The file system that holds, or would hold, the folder. `None` in the simulator.
    device: Option<u64>,
    /// `None` if the folder does not exist yet.
    inode: Option<u64>,
    /// `None` for a new disk.
    pub(super) uuid: Option<ServerUuid>,
    pub(super) cluster_id: Option<ClusterId>,
    is_outdated: bool,
}

impl ProbedDataDir {
    /// Blocks, and changes nothing.
    pub(super) fn probe(path: &Path) -> anyhow::Result<Self> {
        let (uuid, cluster_id) = (uuid_of(path)?, stamp_of(path)?.and_then(|stamp| stamp.cluster_id));
        let mut folder = Self {
            path: path.to_owned(),
            resolved: path.to_owned(),
            device: None,
            inode: None,
            uuid,
            cluster_id,
            is_outdated: is_outdated(path)?,
        };
        if !host::is_simulated() {
            folder.locate().with_context(|| format!("cannot examine {}", path.display()))?;
        }
        Ok(folder)
    }

    fn locate(&mut self) -> std::io::Result<()> {
        let absolute = std::path::absolute(&self.path)?;
        let existing = absolute.ancestors().find(|folder| fs::exists(folder)).unwrap_or(&absolute);
        let metadata = fs::metadata(existing)?;
        self.resolved = fs::canonicalize(existing)?;
        self.resolved.extend(absolute.components().skip(existing.components().count()));
        (self.device, self.inode) = (Some(metadata.dev()), (existing == absolute).then(|| metadata.ino()));
        Ok(())
    }

    /// Fails if this is a new disk that must not be initialised. Blocks.
    pub(super) fn check_new(&self, may_share_file_system: bool) -> anyhow::Result<()> {
        if self.uuid.is_some() {
            return Ok(());
        }
        self.check_is_empty()?;
        let is_root = |device: u64| fs::metadata("/").is_ok_and(|root| root.dev() == device);
        ensure!(
            may_share_file_system || !self.device.is_some_and(is_root),
            "{} is on the root file system: check that its disk is mounted. To use it anyway, {ALLOW_SHARING}",
            self.path.display()
        );
        Ok(())
    }

    /// A new folder must be empty, because the store clears its `tmp` folder and makes the whole directory private.
    fn check_is_empty(&self) -> anyhow::Result<()> {
        let shown = self.path.display();
        let entries = match fs::read_dir(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries.with_context(|| format!("cannot read {shown}"))?,
        };
        for entry in entries {
            let name = entry.with_context(|| format!("cannot read {shown}"))?.file_name();
            let name = name.to_string_lossy();
            ensure!(
                name.starts_with('.') || IGNORED_ENTRIES.contains(&&*name),
                "{shown} is not empty (it contains {name}) and has no server.json: list an empty folder on that disk, \
                 or restore server.json if a file server has used this one"
            );
        }
        Ok(())
    }

    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        self.resolved == other.resolved
            || (self.inode.is_some() && (self.device, self.inode) == (other.device, other.inode))
    }

    /// The error for a folder that has the UUID of the one at `other`.
    pub(super) fn duplicate_of(&self, other: &Path) -> anyhow::Error {
        anyhow::anyhow!(
            "{} has the identity of {}, so one is a copy of the other, or the disk was moved: list only the one that was \
             in use last",
            self.path.display(),
            other.display()
        )
    }

    /// Fails if this folder cannot be used while `other` is.
    ///
    /// Only a new disk is refused for sharing a file system: taking stored copies out of service would do more harm.
    pub(super) fn check_compatible_with(&self, other: &Self, may_share_file_system: bool) -> anyhow::Result<()> {
        let (own, theirs) = (self.path.display(), other.path.display());
        let shares_file_system = self.device.is_some() && self.device == other.device;
        ensure!(!self.is_same_as(other), "{own} is the same folder as {theirs}: list each disk only once");
        ensure!(
            !self.resolved.starts_with(&other.resolved) && !other.resolved.starts_with(&self.resolved),
            "{own} and {theirs} are nested: list one folder for each disk, none inside another"
        );
        if self.uuid.is_some() && self.uuid == other.uuid {
            return Err(self.duplicate_of(&other.path));
        }
        if shares_file_system && !may_share_file_system {
            let problem = format!("{own} is on the same file system as {theirs}, so its free space counts twice");
            ensure!(self.uuid.is_some(), "{problem}: check that its disk is mounted. For a trial, {ALLOW_SHARING}");
            tracing::warn!("{problem}: drain and remove one of them");
        }
        Ok(())
    }

    /// Fails if this folder needs a format migration and belongs to a different cluster than `other`. This folder may
    /// be the one that was listed by mistake, and after a migration the older release of its own cluster could no
    /// longer open it.
    pub(super) fn check_migration_with(&self, other: &Self) -> anyhow::Result<()> {
        let clusters_differ = self.cluster_id.zip(other.cluster_id).is_some_and(|(own, theirs)| own != theirs);
        ensure!(
            !(self.is_outdated && clusters_differ),
            "{} is not migrated to this release, because it and {} belong to different clusters: list only the disks \
             of this cluster",
            self.path.display(),
            other.path.display()
        );
        Ok(())
    }

    /// The error for a folder that does not belong to the cluster `own`.
    pub(super) fn foreign_to(&self, own: ClusterId) -> Option<anyhow::Error> {
        let theirs = self.cluster_id.filter(|theirs| *theirs != own)?;
        Some(anyhow::anyhow!(
            "{} belongs to cluster {theirs}, but this is cluster {own}: it may hold the only copies of some files, so \
             return it to its own cluster, or erase it if that is gone",
            self.path.display()
        ))
    }
}

/// The reasons why some of these folders would not be used, as far as the folders themselves show. Blocks, and changes
/// nothing.
pub fn check_folders(paths: &[PathBuf], may_share_file_system: bool) -> Vec<anyhow::Error> {
    let (mut found, mut errors, mut unusable) = (Vec::new(), Vec::new(), Vec::new());
    for path in paths {
        match ProbedDataDir::probe(path) {
            Ok(folder) => found.push(folder),
            Err(error) => errors.push(error),
        }
    }
    found.sort_by_key(|folder| folder.uuid.is_none());
    for (at, folder) in found.iter().enumerate() {
        let compatible =
            found[..at].iter().try_for_each(|other| folder.check_compatible_with(other, may_share_file_system));
        match compatible {
            Ok(()) => unusable.extend(folder.check_new(may_share_file_system).err()),
            Err(error) => errors.push(error),
        }
    }
    errors.extend(unusable);
    errors
}
