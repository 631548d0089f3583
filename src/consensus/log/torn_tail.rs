//! Repairs the one kind of damage that a power cut causes in a sound Raft log: a torn tail.
//!
//! A file system may extend a file before the new sectors are written, so that they read as zeros after a power cut.
//! RocksDB accepts a last record that is cut short, but reports one that ends in zeros as corruption. Such a record was
//! never synced, and therefore never acknowledged. If a disk zeroed synced sectors instead, the rollback check against
//! the other nodes (`handle/rollback.rs`) finds that entries are missing.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::super::files;
use super::super::fragments::{BLOCK_BYTES, FragmentHeader, HEADER_BYTES};
use ringmaster_platform::fs::{self, File};

/// The smallest unit that a disk writes.
const SECTOR: usize = 512;
/// The types of the fragments that do not end a record.
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;

/// A tail that was cut off a file and saved beside it.
pub(super) struct RemovedTail {
    pub file: PathBuf,
    pub saved: PathBuf,
    pub bytes: Vec<u8>,
}

impl RemovedTail {
    /// Restores the file, because the tail was not the only damage.
    pub(super) fn restore(&self) -> anyhow::Result<()> {
        let append = || {
            let file = File::options().write(true).open(&self.file)?;
            file.write_all_at(&self.bytes, file.metadata()?.len())?;
            file.sync_all()?;
            fs::remove_file(&self.saved)
        };
        append().with_context(|| format!("cannot append {} to {}", self.saved.display(), self.file.display()))
    }
}

/// Removes the torn tails of the manifest and the newest write-ahead log of the closed database in `dir`.
///
/// # Errors
/// When a file cannot be read or written.
pub(super) fn remove(dir: &Path) -> anyhow::Result<Vec<RemovedTail>> {
    let read = |path: &Path| fs::read(path).with_context(|| format!("cannot read {}", path.display()));
    let names = files::list_names(dir)?.into_iter();
    let mut logs: Vec<(u64, String)> =
        names.filter_map(|name| Some((name.strip_suffix(".log")?.parse().ok()?, name))).collect();
    logs.sort_unstable();
    let mut removed = Vec::new();
    for (_, name) in logs.iter().rev() {
        let bytes = read(&dir.join(name))?;
        // RocksDB starts a new log before it syncs the previous one, so logs without data may follow the torn one.
        if bytes.iter().any(|byte| *byte != 0) {
            if let Some(tear) = find_tear(&bytes) {
                removed.push(cut(dir, name, bytes, tear.from)?);
            }
            break;
        }
    }
    if let Some((name, _)) = super::super::damage::manifest(dir) {
        let bytes = read(&dir.join(&name))?;
        // RocksDB syncs the manifest after each change, so zeros that cover further records are not from a power cut.
        if let Some(tear) = find_tear(&bytes).filter(|tear| tear.is_last_fragment) {
            link_data_files(dir, &dir.join(format!("torn-{name}-files")))?;
            removed.push(cut(dir, &name, bytes, tear.from)?);
        }
    }
    Ok(removed)
}

/// Keeps the table files and write-ahead logs in `saved`, because RocksDB deletes those that only a removed record
/// names.
fn link_data_files(dir: &Path, saved: &Path) -> anyhow::Result<()> {
    files::make_dir(saved)?;
    for name in files::list_names(dir)?.iter().filter(|name| name.ends_with(".sst") || name.ends_with(".log")) {
        let (from, to) = (dir.join(name), saved.join(name));
        if !fs::exists(&to) {
            fs::hard_link(&from, &to).with_context(|| format!("cannot link {} to {}", from.display(), to.display()))?;
        }
    }
    files::sync_dir(saved)
}

fn cut(dir: &Path, name: &str, mut bytes: Vec<u8>, keep: usize) -> anyhow::Result<RemovedTail> {
    let (file, saved) = (dir.join(name), dir.join(format!("torn-{name}-from-{keep}.bytes")));
    let bytes = bytes.split_off(keep);
    files::write_atomically(&saved, |out| out.write_all(&bytes))?;
    let truncate = || {
        let file = File::options().write(true).open(&file)?;
        file.set_len(keep as u64)?;
        file.sync_all()
    };
    truncate().with_context(|| format!("cannot truncate {}", file.display()))?;
    Ok(RemovedTail { file, saved, bytes })
}

struct TornRecord {
    /// The offset of the torn record.
    from: usize,
    /// The file does not extend beyond the fragment in which the zeros begin.
    is_last_fragment: bool,
}

/// The first invalid record, if zeros run from a sector boundary inside it to the end of the file.
fn find_tear(file: &[u8]) -> Option<TornRecord> {
    let zeros = file.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1).next_multiple_of(SECTOR);
    let (mut at, mut record) = (0, 0);
    loop {
        let left = BLOCK_BYTES - at % BLOCK_BYTES;
        if left < HEADER_BYTES {
            at += left;
            continue;
        }
        let header = FragmentHeader::parse(file.get(at..)?)?;
        if header.length > left {
            return None;
        }
        let end = at + header.length;
        if !header.is_valid_in(&file[at..]) {
            return (zeros < end.min(file.len()))
                .then_some(TornRecord { from: record, is_last_fragment: file.len() <= end });
        }
        at = end;
        if !matches!(header.kind, FIRST | MIDDLE) {
            record = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::backend::{LogBackend, LogBatch};
    use super::super::on_disk::RocksLogBackend;
    use super::*;

    fn open(dir: &Path) -> anyhow::Result<RocksLogBackend> {
        RocksLogBackend::open(&ringmaster_rocks::RocksOptionsFactory::new(), dir)
    }

    /// Writes one record of each size. Returns the write-ahead log and the offset at which each record ends.
    fn write(dir: &Path, sizes: &[usize]) -> (PathBuf, Vec<usize>) {
        let backend = open(dir).unwrap();
        let log = dir.join(files::list_names(dir).unwrap().into_iter().find(|name| name.ends_with(".log")).unwrap());
        let ends = sizes.iter().zip(0..).map(|(size, index)| {
            let mut batch = LogBatch::default();
            batch.put(index, vec![0xAB; *size]);
            backend.write(batch).unwrap();
            log.metadata().unwrap().len() as usize
        });
        let ends = ends.collect();
        (log, ends)
    }

    fn rows(backend: &RocksLogBackend) -> usize {
        let mut rows = 0;
        let mut count = |_, _: &[u8]| {
            rows += 1;
            Ok(true)
        };
        backend.scan(0..u64::MAX, &mut count).unwrap();
        rows
    }

    fn saved(dir: &Path) -> Vec<Vec<u8>> {
        let names = files::list_names(dir).unwrap().into_iter().filter(|name| name.starts_with("torn-"));
        names.map(|name| fs::read(dir.join(name)).unwrap()).collect()
    }

    #[test]
    fn zeros_from_any_sector_boundary_keep_exactly_the_complete_records() {
        let dir = tempfile::tempdir().unwrap();
        let (log, ends) = write(dir.path(), &[485, 3_000, 70_000, 10, 25_000, 6_000]);
        let sound = fs::read(log).unwrap();
        assert!(find_tear(&sound).is_none());
        for boundary in (0..sound.len()).step_by(SECTOR) {
            let mut torn = sound.clone();
            torn[boundary..].fill(0);
            let complete = ends.iter().copied().rfind(|end| *end <= boundary).unwrap_or(0);
            assert_eq!(find_tear(&torn).map(|tear| tear.from), Some(complete), "{boundary}");
        }
    }

    #[test]
    fn a_torn_tail_is_removed_and_saved() {
        // Inside a record of one fragment, inside a later fragment, and between two fragments.
        for (boundary, complete) in [(1_024, 1), (BLOCK_BYTES + 4_096, 2), (BLOCK_BYTES, 2)] {
            let dir = tempfile::tempdir().unwrap();
            let (log, ends) = write(dir.path(), &[100, 3_000, 70_000]);
            let mut bytes = fs::read(&log).unwrap();
            bytes[boundary..].fill(0);
            fs::write(&log, &bytes).unwrap();
            fs::write(dir.path().join("000099.log"), [0; 100]).unwrap();
            assert_eq!(rows(&open(dir.path()).unwrap()), complete, "{boundary}");
            assert_eq!(saved(dir.path()), [&bytes[ends[complete - 1]..]], "{boundary}");
        }
    }

    #[test]
    fn other_damage_is_refused_and_changes_nothing() {
        type LogCorruptor = fn(&mut [u8]);
        let cases: [(&str, LogCorruptor); 4] = [
            ("zeros that valid records follow", |bytes| bytes[1_024..2_048].fill(0)),
            ("a flipped bit in the last record", |bytes| bytes[8_000] ^= 1),
            ("zeros that cover no sector boundary", |bytes| bytes[9_000..].fill(0)),
            ("a flipped bit before a torn tail", |bytes| {
                bytes[50] ^= 1;
                bytes[8_192..].fill(0);
            }),
        ];
        for (what, damage) in cases {
            let dir = tempfile::tempdir().unwrap();
            let (log, _) = write(dir.path(), &[100, 3_000, 6_000]);
            let mut bytes = fs::read(&log).unwrap();
            assert!((9_001..9_216).contains(&bytes.len()));
            damage(&mut bytes);
            fs::write(&log, &bytes).unwrap();
            assert!(open(dir.path()).is_err(), "{what}");
            assert!(fs::read(&log).unwrap() == bytes && saved(dir.path()).is_empty(), "{what}");
        }
    }

    #[test]
    fn a_damaged_header_is_not_taken_for_the_end_of_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let (log, ends) = write(dir.path(), &[100, 3_000, 600]);
        let manifest = dir.path().join(crate::damage::manifest(dir.path()).unwrap().0);
        let mut cases = vec![(&manifest, 5..6), (&log, ends[0]..ends[0] + 6)];
        for start in [0, ends[0], ends[1]] {
            cases.extend((start..start + HEADER_BYTES).map(|at| (&log, at..at + 1)));
        }
        for (file, range) in cases {
            let sound = fs::read(file).unwrap();
            let mut damaged = sound.clone();
            damaged[range.clone()].iter_mut().for_each(|byte| *byte ^= 0xFF);
            fs::write(file, &damaged).unwrap();
            let error = open(dir.path()).err().unwrap_or_else(|| panic!("{range:?} of {file:?} is accepted"));
            assert!(error.is::<crate::damage::DamagedStoreError>(), "{error:#}");
            assert!(fs::read(file).unwrap() == damaged);
            fs::write(file, sound).unwrap();
        }
        let sound = fs::read(&log).unwrap();
        for size in 0..sound.len() {
            fs::write(&log, &sound[..size]).unwrap();
            assert!(!crate::fragments::hides_records(&log).unwrap(), "a write that stopped after {size} bytes");
        }
        assert_eq!(rows(&open(dir.path()).unwrap()), 2);
    }

    #[test]
    fn a_manifest_is_cut_only_in_its_last_record_and_its_files_are_kept() {
        for (further_zeros, opens) in [(0, true), (200, false)] {
            let dir = tempfile::tempdir().unwrap();
            let (log, _) = write(dir.path(), &[100]);
            let name = crate::damage::manifest(dir.path()).unwrap().0;
            let mut bytes = fs::read(dir.path().join(&name)).unwrap();
            // The header of a record of 1,024 bytes that were never written.
            bytes.extend([1, 2, 3, 4, 0, 4, 1]);
            bytes.resize(bytes.len() + 1_024 + further_zeros, 0);
            fs::write(dir.path().join(&name), &bytes).unwrap();
            assert_eq!(open(dir.path()).ok().map(|backend| rows(&backend)), opens.then_some(1));
            let kept = dir.path().join(format!("torn-{name}-files")).join(log.file_name().unwrap());
            assert_eq!(kept.exists(), opens);
            assert!(opens || fs::read(dir.path().join(&name)).unwrap() == bytes);
        }
    }

    #[test]
    fn a_log_whose_current_file_was_unreadable_for_one_start_opens_again() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), &[100]);
        let (current, away) = (dir.path().join("CURRENT"), dir.path().join("away"));
        fs::rename(&current, &away).unwrap();
        std::os::unix::fs::symlink(&current, &current).unwrap();
        assert!(!open(dir.path()).err().unwrap().is::<crate::damage::DamagedStoreError>());
        assert!(current.is_symlink());
        fs::rename(&away, &current).unwrap();
        assert_eq!(rows(&open(dir.path()).unwrap()), 1);
    }

    #[test]
    fn a_torn_tail_is_put_back_when_the_database_has_other_damage() {
        let dir = tempfile::tempdir().unwrap();
        let (log, _) = write(dir.path(), &[100, 3_000]);
        let mut bytes = fs::read(&log).unwrap();
        bytes[1_024..].fill(0);
        fs::write(&log, &bytes).unwrap();
        let manifest = dir.path().join(crate::damage::manifest(dir.path()).unwrap().0);
        let mut damaged = fs::read(&manifest).unwrap();
        damaged[10] ^= 1;
        fs::write(manifest, damaged).unwrap();
        assert!(open(dir.path()).is_err());
        assert!(fs::read(&log).unwrap() == bytes && saved(dir.path()).is_empty());
    }
}
