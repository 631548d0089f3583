//! A backup's folder.

mod label;
mod sweep;

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

pub use self::sweep::BackupSweepStats;
use super::index::BackupIndex;
use super::sync_dir;
use ringmaster_domain::BlobId;
use ringmaster_platform::fs::{self, File, TryLockError};

/// File names in `tmp/`. The other files there are named after blob ids.
const TEMP_INDEX: &str = "index";
const TEMP_FILE: &str = "whole";

/// The entries of a backup folder, including after an interrupted backup. A dedicated disk also has `lost+found`.
const EXPECTED_NAMES: [&str; 7] = ["backup.json", "blobs", "indexes", "latest", WRITER_LOCK, READERS_LOCK, "tmp"];
/// The folders are private because they hold all users' files.
const PRIVATE_MODE: u32 = 0o700;
/// Locked by the one process that writes.
const WRITER_LOCK: &str = "lock";
/// Readers lock this file in shared mode. A sweep, which removes old backups, locks it exclusively, so that no file
/// vanishes while it is read.
const READERS_LOCK: &str = "readers";

/// A folder with the backups of one cluster.
pub struct BackupFolder {
    root: PathBuf,
    /// Held while this process writes, or reads.
    _lock: Option<File>,
}

/// Whether the backup folder holds a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupBlobStatus {
    /// A file of the right size exists.
    Already,
    Missing,
}

impl BackupFolder {
    /// Opens a folder for reading, and blocks the removal of old backups if the medium supports locks.
    ///
    /// # Errors
    /// If `root` is not a backup folder, or old backups are being removed.
    pub fn open(root: &Path) -> anyhow::Result<Self> {
        let folder = Self { root: root.to_owned(), _lock: None };
        if !fs::is_file(folder.label_path()) || !fs::is_dir(folder.indexes()) {
            bail!("{} is not a backup: it does not contain backup.json and indexes/", root.display());
        }
        let lock = fs::open_file(&root.join(READERS_LOCK)).ok();
        if let Some(lock) = &lock
            && matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock))
        {
            bail!("old backups are being removed from {}: try again in a moment", root.display());
        }
        Ok(Self { _lock: lock, ..folder })
    }

    /// Whether `root` is a backup folder, possibly with an unfinished backup.
    pub fn is_one(root: &Path) -> bool {
        fs::exists(root.join("backup.json")) || fs::is_dir(root.join("indexes"))
    }

    /// Opens or creates a folder for writing. Only its owner may read it, because it holds all users' files. Temporary
    /// files of an interrupted backup are removed.
    ///
    /// # Errors
    /// If the folder holds unrelated files, is in use by another backup, or cannot be written.
    pub fn create(root: &Path) -> anyhow::Result<Self> {
        let context = || format!("cannot write to the folder {}", root.display());
        match fs::read_dir(root) {
            Ok(entries) => {
                for entry in entries {
                    let entry = entry.with_context(context)?;
                    let name = entry.file_name();
                    let is_lost_and_found = name == "lost+found" && entry.is_dir().unwrap_or(false);
                    if !is_lost_and_found && !EXPECTED_NAMES.iter().any(|ours| name == *ours) {
                        bail!(
                            "{} contains files that are not backups ({}): specify an empty or new folder",
                            root.display(),
                            name.display()
                        );
                    }
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                if fs::symlink_metadata(root).is_ok_and(|found| found.is_symlink()) {
                    bail!("{} is a broken symbolic link: remove it, or create its target folder", root.display());
                }
            }
            Err(error) => return Err(error).with_context(context),
        }
        for dir in [root.to_owned(), root.join("indexes"), root.join("blobs"), root.join("tmp")] {
            fs::make_folders(&dir, PRIVATE_MODE).with_context(context)?;
        }
        let lock = open_lock_file(&root.join(WRITER_LOCK))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                bail!("another backup is writing to {}: wait until it has finished", root.display())
            }
            Err(TryLockError::Error(error)) => return Err(error).with_context(context),
        }
        for entry in fs::read_dir(root.join("tmp")).with_context(context)? {
            let entry = entry.with_context(context)?;
            let name = entry.file_name();
            // Remove only the files that a backup creates.
            if name
                .to_str()
                .is_some_and(|name| name == TEMP_INDEX || name == TEMP_FILE || BlobId::parse(name).is_some())
            {
                fs::remove_file(entry.path()).with_context(context)?;
            }
        }
        open_lock_file(&root.join(READERS_LOCK))?;
        sync_dir(root)?;
        Ok(Self { root: root.to_owned(), _lock: Some(lock) })
    }

    /// The temporary path for downloading a blob.
    pub fn temporary_blob(&self, blob: BlobId) -> PathBuf {
        self.temporary(&blob.to_string())
    }

    /// The temporary path for downloading an index.
    pub fn temporary_index(&self) -> PathBuf {
        self.temporary(TEMP_INDEX)
    }

    fn temporary(&self, name: &str) -> PathBuf {
        self.root.join("tmp").join(name)
    }

    pub fn blob_path(&self, blob: BlobId) -> PathBuf {
        let name = blob.to_string();
        self.blobs().join(&name[..2]).join(name)
    }

    /// # Errors
    /// When the folder cannot be read.
    pub fn look(&self, blob: BlobId, size: u64) -> anyhow::Result<BackupBlobStatus> {
        let path = self.blob_path(blob);
        match fs::metadata(&path) {
            Ok(found) if found.is_file() && found.len() == size => Ok(BackupBlobStatus::Already),
            Ok(_) => Ok(BackupBlobStatus::Missing),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BackupBlobStatus::Missing),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    /// Renames a complete, synced blob into place.
    ///
    /// # Errors
    /// When it cannot be renamed.
    pub fn land_blob(&self, temporary: &Path, blob: BlobId) -> anyhow::Result<()> {
        let path = self.blob_path(blob);
        let dir = path.parent().expect("a blob is in a folder");
        fs::make_folders(dir, PRIVATE_MODE)
            .and_then(|()| fs::rename(temporary, &path))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Checks that a backup of log entry `applied_index` would be the newest here. Backups are ordered by their
    /// entries, so an earlier one would be passed over by a restore and removed first by a sweep.
    ///
    /// # Errors
    /// When the folder has a backup of a later entry.
    pub fn check_order(&self, applied_index: u64) -> anyhow::Result<()> {
        match self.list()?.iter().filter_map(|path| log_entry(path)).max() {
            Some(newest) if newest > applied_index => bail!(
                "the cluster is at log entry {applied_index}, but {} has a backup of entry {newest}, so the cluster's index \
                 was probably replaced by an older one. Keep this folder, which may hold files that the cluster has lost, \
                 and back up into another one",
                self.root.display()
            ),
            _ => Ok(()),
        }
    }

    /// Commits a backup by renaming its index into place. An existing index of the same log entry is replaced only if
    /// it has the same rows; otherwise it is moved aside.
    ///
    /// # Errors
    /// As [`Self::check_order`], and when the disk fails.
    pub fn land_index(&self, temporary: &Path, applied_index: u64) -> anyhow::Result<PathBuf> {
        self.check_order(applied_index)?;
        for dir in self.blob_dirs()? {
            sync_dir(&dir)?;
        }
        sync_dir(&self.blobs())?;
        let name = index_name(applied_index);
        let path = self.indexes().join(&name);
        if fs::exists(&path) {
            let new = BackupIndex::open(temporary)?;
            if !BackupIndex::open(&path).and_then(|old| old.has_rows_of(&new)).unwrap_or(false) {
                let aside = self.indexes().join(format!("{name}.replaced-{}", new.sha256));
                fs::rename(&path, &aside).with_context(|| format!("cannot write {}", aside.display()))?;
            }
        }
        fs::rename(temporary, &path).with_context(|| format!("cannot write {}", path.display()))?;
        sync_dir(&self.indexes())?;
        self.write_atomically(&self.root.join("latest"), format!("{name}\n").as_bytes())?;
        Ok(path)
    }

    /// All indexes, the oldest first.
    ///
    /// # Errors
    /// When the folder cannot be read.
    pub fn list(&self) -> anyhow::Result<Vec<PathBuf>> {
        let dir = self.indexes();
        let mut found = Vec::new();
        for entry in fs::read_dir(&dir).with_context(|| format!("cannot read {}", dir.display()))? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "idx") {
                found.push(path);
            }
        }
        found.sort();
        Ok(found)
    }

    /// The newest index. It is checked against the file `latest`, so that a missing index is reported instead of
    /// skipped.
    ///
    /// # Errors
    /// If there is no index, or `latest` names a missing one.
    pub fn latest(&self) -> anyhow::Result<PathBuf> {
        let path = self.root.join("latest");
        let mut all = self.list()?;
        let (newest, older) = (all.pop(), all.len());
        let newest = newest.with_context(|| {
            format!("{} contains no completed backup: run `ringmaster backup` again", self.root.display())
        })?;
        // A crash between the two renames leaves a complete index that is newer than `latest` says.
        let known = match read_text(&path) {
            Ok(text) => {
                let named = self.indexes().join(text.trim_end_matches('\n'));
                // The newest index is not checked here. If it is not a regular file, opening it later fails with a more
                // precise error.
                named == newest || (all.contains(&named) && fs::is_file(&named))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => older == 0,
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
        };
        if !known {
            bail!(
                "{} refers to an index that does not exist: the newest backup is missing. Use --index {} to verify \
                 and restore the newest remaining one",
                path.display(),
                log_entry(&newest).unwrap_or_default()
            );
        }
        Ok(newest)
    }

    /// The index of one log entry.
    ///
    /// # Errors
    /// If that entry has no index.
    pub fn of_entry(&self, wanted: u64) -> anyhow::Result<PathBuf> {
        let all = self.list()?;
        let found = all.iter().find(|path| log_entry(path) == Some(wanted)).cloned();
        found.with_context(|| {
            let available = all.iter().filter_map(|path| log_entry(path)).map(|entry| entry.to_string());
            format!("there is no backup of log entry {wanted}; available: {}", available.collect::<Vec<_>>().join(", "))
        })
    }

    /// The subfolders that hold blobs. Unrelated entries are skipped.
    fn blob_dirs(&self) -> anyhow::Result<Vec<PathBuf>> {
        let blobs = self.blobs();
        let context = || format!("cannot read {}", blobs.display());
        let mut found = Vec::new();
        for entry in fs::read_dir(&blobs).with_context(context)? {
            let entry = entry.with_context(context)?;
            let name = entry.file_name();
            let ours = name.len() == 2 && name.as_encoded_bytes().iter().all(u8::is_ascii_hexdigit);
            if ours && fs::is_dir(entry.path()) {
                found.push(entry.path());
            }
        }
        Ok(found)
    }

    fn write_atomically(&self, path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        let temporary = self.temporary(TEMP_FILE);
        let write = || -> io::Result<()> {
            let mut file = fs::create_private(&temporary)?;
            file.write_all(bytes)?;
            file.sync_all()?;
            fs::rename(&temporary, path)
        };
        write().with_context(|| format!("cannot write {}", path.display()))?;
        sync_dir(&self.root)
    }

    fn blobs(&self) -> PathBuf {
        self.root.join("blobs")
    }

    fn indexes(&self) -> PathBuf {
        self.root.join("indexes")
    }

    fn label_path(&self) -> PathBuf {
        self.root.join("backup.json")
    }
}

fn index_name(applied_index: u64) -> String {
    format!("{applied_index:020}.idx")
}

/// Parses the log index from the name of an index file.
pub(super) fn log_entry(index: &Path) -> Option<u64> {
    index.file_stem()?.to_str()?.parse().ok()
}

fn open_lock_file(path: &Path) -> anyhow::Result<File> {
    fs::open_private(path).with_context(|| format!("cannot write {}", path.display()))
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    fs::open_file(path)?.read_to_string(&mut text)?;
    Ok(text)
}
