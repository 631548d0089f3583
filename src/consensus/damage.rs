//! Damaged stores: telling damage from a failing disk, moving damaged files aside, and the advice for the operator.

use std::fmt::Display;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::{files, fragments};
use ringmaster_platform::fs;

/// The prefix of the folders that damaged files are moved to. Nothing reads or deletes them.
pub(crate) const DAMAGED_PREFIX: &str = "damaged-";

/// The file in a database's folder that names its manifest and the manifest's size at the last open.
const OPENED_FILE: &str = "OPENED";
/// The first word of that file. A file of another format is ignored, and replaced after the open.
const OPENED_FORMAT: &str = "1 ";

/// The advice for a damaged state that no other node can replace.
pub(crate) const LAST_RESORT: &str =
    "As a last resort, `ringmaster cluster recover DIR --salvage` keeps the readable rows and lists the losses";

/// Stored data is wrong or missing, as opposed to unreadable for now.
#[derive(Debug, thiserror::Error)]
#[error("{} is damaged: {what}", place.display())]
pub(crate) struct DamagedStoreError {
    pub place: PathBuf,
    pub what: String,
    /// The state database can be opened, but its contents differed from those of a quorum of the other nodes.
    pub disagreed: bool,
}

impl DamagedStoreError {
    pub(crate) fn at(place: &Path, what: impl Display) -> anyhow::Error {
        Self { place: place.to_owned(), what: what.to_string(), disagreed: false }.into()
    }
}

/// Classifies an error of RocksDB about the database in `dir`. Only its text tells a missing file from an unreadable
/// one, and it reports some errors of the operating system as corruption.
pub(crate) fn classify(dir: &Path, error: &str) -> anyhow::Error {
    let is_missing = error.contains("No such file or directory");
    if is_missing || is_corruption(error) {
        DamagedStoreError::at(dir, error)
    } else {
        anyhow::anyhow!("cannot open the database in {}: {error}", dir.display())
    }
}

/// Whether an error of RocksDB says that stored bytes are wrong.
pub(crate) fn is_corruption(error: &str) -> bool {
    error.contains("Corruption") && !error.contains("IO error")
}

/// Classifies an error of the simulator's stand-in for RocksDB.
#[cfg(feature = "simulation")]
pub(crate) fn classify_model(dir: &Path, error: &std::io::Error) -> anyhow::Error {
    match error.kind() {
        std::io::ErrorKind::InvalidData | std::io::ErrorKind::NotFound => DamagedStoreError::at(dir, error),
        _ => anyhow::anyhow!("cannot open the database in {}: {error}", dir.display()),
    }
}

/// The name and size of the current manifest of the database in `dir`, if they can be read.
pub(crate) fn manifest(dir: &Path) -> Option<(String, u64)> {
    let name = fs::read_to_string(dir.join("CURRENT")).ok()?.trim().to_owned();
    manifest_number(&name)?;
    let size = fs::metadata(dir.join(&name)).ok()?.len();
    Some((name, size))
}

fn manifest_number(name: &str) -> Option<u64> {
    name.strip_prefix("MANIFEST-")?.parse().ok()
}

/// Records the manifest of a database that was just opened, for [`check_manifest`]. RocksDB has synced the manifest.
/// The record needs no sync, because an older or incomplete one only weakens the check.
pub(crate) fn record_manifest(dir: &Path) {
    let Some((name, size)) = manifest(dir) else { return };
    let file = fs::private().create(true).truncate(true).open(dir.join(OPENED_FILE));
    if let Err(error) = file.and_then(|mut file| file.write_all(format!("{OPENED_FORMAT}{name} {size}\n").as_bytes())) {
        tracing::warn!(%error, "cannot write {}", dir.join(OPENED_FILE).display());
    }
}

/// Checks that the manifest has not lost records since the last open. RocksDB accepts a truncated manifest, opens some
/// tables at an earlier point than others, and deletes the table files that the lost records named.
///
/// # Errors
/// [`DamagedStoreError`] if records are lost, or an I/O error if the file `CURRENT` cannot be read.
pub(crate) fn check_manifest(dir: &Path) -> anyhow::Result<()> {
    // RocksDB mistakes some read errors for a missing `CURRENT`, and would then create a new database.
    if let Err(error) = fs::read(dir.join("CURRENT"))
        && error.kind() != std::io::ErrorKind::NotFound
    {
        return Err(error).with_context(|| format!("cannot read {}", dir.join("CURRENT").display()));
    }
    if let Some((name, _)) = manifest(dir) {
        check_headers(dir, &name)?;
    }
    let recorded = || {
        let text = fs::read_to_string(dir.join(OPENED_FILE)).ok()?;
        let (name, size) = text.strip_prefix(OPENED_FORMAT)?.strip_suffix('\n')?.split_once(' ')?;
        Some((manifest_number(name)?, size.parse::<u64>().ok()?))
    };
    match (manifest(dir), recorded()) {
        (Some((name, size)), Some((number, before))) if (manifest_number(&name), size) < (Some(number), before) => {
            Err(DamagedStoreError::at(dir, format!("{name} is shorter or older than the manifest of the last start")))
        }
        _ => Ok(()),
    }
}

/// Checks that RocksDB will not silently drop records of the write-ahead logs in `dir`, which need not exist yet.
///
/// # Errors
/// [`DamagedStoreError`] if records would be dropped, or an I/O error if a log cannot be read.
pub(crate) fn check_write_ahead_logs(dir: &Path) -> anyhow::Result<()> {
    let names = if fs::exists(dir) { files::list_names(dir)? } else { Vec::new() };
    names.iter().filter(|name| name.ends_with(".log")).try_for_each(|name| check_headers(dir, name))
}

fn check_headers(dir: &Path, name: &str) -> anyhow::Result<()> {
    let path = dir.join(name);
    if fragments::hides_records(&path).with_context(|| format!("cannot read {}", path.display()))? {
        return Err(DamagedStoreError::at(dir, format!("a record of {name} has a corrupt length")));
    }
    Ok(())
}

/// Moves the entries `names` of `root` into a new folder there, in this order, and returns that folder.
///
/// # Errors
/// When the disk fails.
pub(crate) fn move_aside(root: &Path, names: &[String]) -> anyhow::Result<PathBuf> {
    let used =
        files::list_names(root)?.into_iter().filter_map(|name| name.strip_prefix(DAMAGED_PREFIX)?.parse::<u32>().ok());
    let aside = root.join(format!("{DAMAGED_PREFIX}{}", used.max().map_or(1, |last| u64::from(last) + 1)));
    if names.is_empty() {
        return Ok(aside);
    }
    files::make_dir(&aside)?;
    for name in names {
        let from = root.join(name);
        fs::rename(&from, aside.join(name))
            .with_context(|| format!("cannot move {} to {}", from.display(), aside.display()))?;
    }
    files::sync_dir(&aside)?;
    files::sync_dir(root)?;
    Ok(aside)
}

/// The message about a damaged store in `dir`.
pub(crate) fn explain(store: &str, dir: &Path, node: u64, what: &str) -> String {
    format!(
        "the {store} in {} is damaged: {what}. Nothing was deleted. A node that has lost acknowledged data must be \
         replaced: move its data directory aside, remove it (`ringmaster cluster remove {node}`) and add it under a \
         new id. If the cluster has lost its quorum, run `ringmaster cluster recover DIR --yes` on an undamaged node. \
         In a single-node cluster, restore a backup",
        dir.display()
    )
}

/// Appends advice to the message of a disk failure. It matches on the text, because RocksDB reports nothing else.
pub(crate) fn with_remedy(failure: impl Into<String>) -> String {
    let failure = failure.into();
    let mentions = |words: &[&str]| words.iter().any(|word| failure.contains(word));
    let remedy = if mentions(&["No space left on device", "Disk quota exceeded"]) {
        "The disk is full: free some space (check with `df -h`) and restart this node; it catches up automatically. No \
         acknowledged write is lost"
    } else if mentions(&["IO error", "Input/output error", "Read-only file system"]) {
        "The disk may be failing: check it (dmesg, df) before you restart this node"
    } else {
        return failure;
    };
    format!("{}. {remedy}", failure.trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_file_is_not_damage() {
        let is_damage = |error| classify(Path::new("/d"), error).is::<DamagedStoreError>();
        assert!(is_damage("Corruption: checksum mismatch"));
        assert!(is_damage("IO error: No such file or directory: While opening a file: /d/MANIFEST-000005"));
        assert!(!is_damage("IO error: While pread offset 0 len 53: /d/000008.sst: Input/output error"));
        assert!(!is_damage("Corruption: IO error: While open a file for random read: /d/8.sst: Permission denied"));
    }

    #[test]
    fn distinguishes_full_disk_from_failing_disk() {
        let full =
            with_remedy("cannot write to /d: IO error: No space left on device: While appending to file: /d/1.log");
        assert!(full.ends_with("No acknowledged write is lost") && full.contains("df -h"), "{full}");
        let failing = with_remedy("cannot write to /d: Input/output error (os error 5)");
        assert!(failing.contains("os error 5). The disk may be failing: check it (dmesg, df)"), "{failing}");
        assert_eq!(with_remedy("two members have the same id"), "two members have the same id");
    }
}
