//! Verifies a backup: the checksums of its indexes, the state machine's invariants, and the digest of every blob.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

use super::damaged;
use super::folder::{BackupFolder, log_entry};
use super::index::BackupIndex;
use super::patched::damaged_nodes;
use ringmaster_domain::check::InvariantViolation;
use ringmaster_domain::{BlobId, ContentId, FileId, Sha256, check, query};
use ringmaster_platform::fs;
use ringmaster_platform::hashing::Sha256Hasher;

/// Limit on cached ids of verified blobs. Beyond it, a blob that several indexes share is read again.
const MAX_CACHED_BLOB_IDS: usize = 4_000_000;

/// Maximum number of faults listed individually: a few megabytes. Further faults are only counted.
pub const MAX_LISTED_FAULTS: usize = 10_000;

/// A file whose data is missing or corrupt in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BackupFileFault {
    pub file_id: u64,
    /// `OWNER:/PATH` at the moment of the backup.
    pub path: String,
    /// A description of the fault.
    pub detail: String,
}

impl BackupFileFault {
    /// # Errors
    /// When the index cannot be read.
    pub fn new(index: &BackupIndex, file_id: FileId, detail: String) -> anyhow::Result<Self> {
        let path = query::full_path(index, file_id).map_err(|fault| damaged(index.path(), fault.0))?;
        Ok(Self { file_id: file_id.0, path, detail })
    }
}

impl fmt::Display for BackupFileFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (file {}): {}", self.path, self.file_id, self.detail)
    }
}

/// Progress counters for a scan of an index's files.
#[derive(Debug, Default)]
pub struct BackupScanProgress {
    pub files: AtomicU64,
    pub bytes: AtomicU64,
}

/// The result of verifying one index.
#[derive(Clone, Debug, Serialize)]
pub struct BackupVerifyReport {
    pub index: PathBuf,
    pub applied_index: u64,
    /// When the backup was taken, in milliseconds since the Unix epoch by the node's clock.
    pub taken_at_wall_ms: u64,
    /// The backup holds no bytes of files, so none were checked.
    pub index_only: bool,
    pub sha256: String,
    pub rows: u64,
    pub extents: u64,
    /// The total size of the referenced blobs.
    pub bytes: u64,
    /// The invariant violations that `domain::check` found.
    pub violations: Vec<String>,
    /// The first [`MAX_LISTED_FAULTS`] files with missing or corrupt data.
    pub faults: Vec<BackupFileFault>,
    /// The total number of affected files and old versions.
    pub damaged_files: u64,
    /// How many of `damaged_files` lack only data that the cluster had written off as permanently lost, which is no
    /// fault of the backup.
    pub written_off_files: u64,
    /// The contents with missing or corrupt data.
    #[serde(skip)]
    pub damaged: BTreeSet<ContentId>,
}

/// Caches verified blobs, so that a blob shared by several indexes is read once.
#[derive(Default)]
pub struct VerifiedBlobIds(HashSet<BlobId>);

/// Reads every blob that an index references, unless the backup is index-only. The result lists missing and damaged
/// blobs.
///
/// # Errors
/// If the index itself is corrupt. The message names it and says what to do.
pub fn verify_index(
    folder: &BackupFolder,
    index: &BackupIndex,
    known: &mut VerifiedBlobIds,
    progress: &BackupScanProgress,
) -> anyhow::Result<BackupVerifyReport> {
    let path = index.path();
    folder.belongs(&index.head)?;
    if log_entry(path) != Some(index.head.applied_index) {
        return Err(damaged(path, "its name does not match its contents"));
    }
    let violations = check(index).map_err(|fault| damaged(path, fault.0))?;
    let index_only = folder.is_index_only()?;
    let (mut bytes, mut extents) = (0_u64, 0);
    let mut missing = MissingBackupData::default();
    index.each_extent(|content_id, extent| {
        extents += 1;
        bytes = bytes.saturating_add(extent.size);
        let blob = extent.blob_id;
        if index_only || known.0.contains(&blob) {
            progress.files.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        }
        let file = folder.blob_path(blob);
        let fault = match hash_file(&file, progress) {
            Ok(found) if found == (extent.size, extent.sha256) => None,
            Ok((size, sha256)) => Some(format!(
                "{} is damaged: expected {} bytes with SHA-256 {}, found {size} bytes with SHA-256 {sha256}",
                file.display(),
                extent.size,
                extent.sha256
            )),
            Err(error) if error.kind() == ErrorKind::NotFound && extent.lost => {
                missing.written_off.insert(content_id);
                progress.files.fetch_add(1, Ordering::Relaxed);
                return Ok(());
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Some(format!("{} is missing", file.display())),
            Err(error) => Some(format!("{} cannot be read: {error}", file.display())),
        };
        progress.files.fetch_add(1, Ordering::Relaxed);
        match fault {
            None if known.0.len() < MAX_CACHED_BLOB_IDS => drop(known.0.insert(blob)),
            None => {}
            Some(detail) => drop(missing.unexpected.insert(content_id, detail)),
        }
        Ok(())
    })?;
    if extents != index.extents {
        return Err(damaged(path, "its extent count does not match the recorded count"));
    }
    let (faults, files, written_off_files) = missing.list_files(index)?;
    let describe = |violation: InvariantViolation| format!("{}: {}", violation.invariant, violation.detail);
    Ok(BackupVerifyReport {
        index: path.to_owned(),
        applied_index: index.head.applied_index,
        taken_at_wall_ms: index.head.taken_at_wall_ms,
        index_only,
        sha256: index.sha256.to_string(),
        rows: index.rows,
        extents,
        bytes,
        violations: violations.into_iter().map(describe).collect(),
        faults,
        damaged_files: files,
        written_off_files,
        damaged: missing.unexpected.into_keys().chain(missing.written_off).collect(),
    })
}

/// The contents of which a backup lacks bytes.
#[derive(Debug, Default)]
pub struct MissingBackupData {
    /// Contents that were not written off, each with the reason why its data is missing.
    pub unexpected: BTreeMap<ContentId, String>,
    pub written_off: BTreeSet<ContentId>,
}

impl MissingBackupData {
    /// As [`list_faults`], with the unexpected faults first. The last number counts the files that lack only
    /// written-off data.
    ///
    /// # Errors
    /// When the index cannot be read.
    pub fn list_files(&self, index: &BackupIndex) -> anyhow::Result<(Vec<BackupFileFault>, u64, u64)> {
        const DETAIL: &str = "its data was written off before the backup";
        let (mut faults, unexpected) = list_faults(index, &self.unexpected)?;
        if self.written_off.is_empty() {
            return Ok((faults, unexpected, 0));
        }
        let all = self.written_off.iter().map(|id| (*id, DETAIL.to_owned())).chain(self.unexpected.clone());
        let (named, files) = list_faults(index, &all.collect())?;
        faults.extend(named.into_iter().filter(|fault| fault.detail.ends_with(DETAIL)));
        faults.truncate(MAX_LISTED_FAULTS);
        Ok((faults, files, files - unexpected))
    }
}

/// Returns the first [`MAX_LISTED_FAULTS`] files that reference damaged contents, and their total number. An old
/// version is reported under its file's path. A version that is assembled from slices of other contents is damaged if
/// any of them is.
///
/// # Errors
/// When the index cannot be read.
pub fn list_faults(
    index: &BackupIndex,
    damaged: &BTreeMap<ContentId, String>,
) -> anyhow::Result<(Vec<BackupFileFault>, u64)> {
    let (mut faults, mut files) = (Vec::new(), 0);
    if damaged.is_empty() {
        return Ok((faults, files));
    }
    let nodes = damaged_nodes(index, |id| damaged.contains_key(&id))?;
    index.each_version(|file_id, version, current| {
        let cause = nodes.get(&version.content_id).unwrap_or(&version.content_id);
        let Some(detail) = damaged.get(cause) else { return Ok(()) };
        files += 1;
        if faults.len() < MAX_LISTED_FAULTS {
            let prefix = if current { String::new() } else { format!("version {}: ", version.version) };
            faults.push(BackupFileFault::new(index, file_id, format!("{prefix}{detail}"))?);
        }
        Ok(())
    })?;
    Ok((faults, files))
}

/// The size and the digest of a file.
///
/// # Errors
/// When it cannot be read.
pub fn file_sha256(path: &Path) -> io::Result<(u64, Sha256)> {
    hash_file(path, &BackupScanProgress::default())
}

fn hash_file(path: &Path, progress: &BackupScanProgress) -> io::Result<(u64, Sha256)> {
    let mut file = fs::open_file(path)?;
    let (mut hash, mut size) = (Sha256Hasher::new(), 0);
    let mut buffer = vec![0; 256 * 1024];
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok((size, hash.finish()));
        }
        hash.update(&buffer[..read]);
        size += read as u64;
        progress.bytes.fetch_add(read as u64, Ordering::Relaxed);
    }
}
