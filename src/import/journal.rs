//! The record of what has been imported into one bucket: an append-only file of JSON lines.
//!
//! It holds fingerprints, and no keys, tags or secrets. A version is recorded before it is sent and again once it is
//! stored.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::error::{ImportError, Result};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::hashing::sha256;
use ringmaster_platform::local;

const FORMAT: u32 = 1;

fn wide_fingerprint(text: &str) -> u128 {
    sha256(text).0[..16].iter().fold(0, |sum, byte| (sum << 8) | u128::from(*byte))
}

/// A 64-bit hash for detecting changes of one key or setting. Fingerprints are stored, so changing the texts that
/// callers pass changes the journal's format.
pub(crate) fn fingerprint(text: &str) -> u64 {
    wide_fingerprint(text) as u64
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ImportedRetention {
    pub(crate) is_compliance: bool,
    pub(crate) until_ms: u64,
}

/// The properties that can change without a new version, as they were last imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PropertyBaseline {
    pub(crate) metadata: u64,
    pub(crate) tags: u64,
    pub(crate) retention: Option<ImportedRetention>,
    pub(crate) legal_hold: bool,
}

/// One version or delete marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JournalVersionRecord {
    /// The version's identity at the source.
    pub(crate) source: u64,
    /// The version's identity at the destination. `None` until it is known to be stored.
    pub(crate) here: Option<u64>,
    /// An idempotency token: the destination accepts only one write with this number.
    pub(crate) receipt: u64,
    pub(crate) content: u64,
    pub(crate) is_null: bool,
    /// The fingerprint of the properties that the source's listing showed when `baseline` was read.
    pub(crate) listed: Option<u64>,
    /// `None` for a delete marker, and for a version that was recognised only by its content.
    pub(crate) baseline: Option<PropertyBaseline>,
}

/// One bucket setting. `None` stands for a setting that is not set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SettingRecord {
    /// Fingerprints of the value that was last sent, and of the value that the destination then returned.
    pub(crate) sent: Option<u64>,
    pub(crate) shown: Option<u64>,
    /// The fingerprint of the value that is being sent. It equals `shown` if no write is in progress.
    pub(crate) sending: Option<u64>,
}

#[derive(Serialize, Deserialize)]
enum JournalLine {
    Format(u32),
    Version(u128, JournalVersionRecord),
    Removed(u128, u64),
    Setting(String, SettingRecord),
    /// The id of a key's unfinished multipart upload.
    Upload(u128, Option<String>),
}

#[derive(Default)]
pub(crate) struct ImportJournal {
    path: PathBuf,
    /// The length of the complete lines that were loaded.
    length: u64,
    /// Changes stay in memory until [`Self::start`].
    file: Option<File>,
    failure: Option<ImportError>,
    versions: HashMap<u128, Vec<JournalVersionRecord>>,
    settings: BTreeMap<String, SettingRecord>,
    uploads: BTreeMap<u128, String>,
}

impl ImportJournal {
    pub(crate) fn load(path: &Path) -> Result<Self> {
        let mut journal = Self { path: path.to_owned(), ..Self::default() };
        match journal.replay() {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(journal.error(&error)),
            _ => Ok(journal),
        }
    }

    fn replay(&mut self) -> io::Result<()> {
        let (mut reader, mut line) = (BufReader::new(local::open_file(&self.path)?), Vec::new());
        while reader.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            match serde_json::from_slice(&line) {
                Ok(JournalLine::Format(format)) if format != FORMAT => {
                    return Err(io::Error::other("a newer release has written it: use that release"));
                }
                Ok(parsed) => self.apply(parsed),
                Err(_) => return Err(io::Error::other("it is damaged: delete it, and repeat the import with --merge")),
            }
            self.length += line.len() as u64;
            line.clear();
        }
        Ok(())
    }

    /// Whether no earlier run has begun to import.
    pub(crate) const fn is_new(&self) -> bool {
        self.length == 0
    }

    /// Opens the file for writing, and drops a line that a crash has cut off.
    pub(crate) fn start(&mut self) -> Result<()> {
        let opened = local::private().create(true).append(true).open(&self.path);
        let opened = opened.and_then(|file| file.set_len(self.length).map(|()| file));
        self.file = Some(opened.map_err(|error| self.error(&error))?);
        self.append(JournalLine::Format(FORMAT))?;
        self.sync()?;
        local::sync_folder(local::folder_of(&self.path)).map_err(|error| self.error(&error))
    }

    pub(crate) fn sync(&self) -> Result<()> {
        self.file.as_ref().map_or(Ok(()), File::sync_data).map_err(|error| self.error(&error))
    }

    fn error(&self, error: &io::Error) -> ImportError {
        ImportError::Journal(format!("cannot use the journal {}: {error}", self.path.display()))
    }

    /// Appends a line. Nothing is written after a failed write, so that only the last line can be incomplete.
    fn append(&mut self, line: JournalLine) -> Result<()> {
        if let Some(mut file) = self.file.as_ref().filter(|_| self.failure.is_none()) {
            let text = serde_json::to_string(&line).expect("a line has no maps") + "\n";
            self.failure = file.write_all(text.as_bytes()).err().map(|error| self.error(&error));
        }
        self.apply(line);
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn apply(&mut self, line: JournalLine) {
        match line {
            JournalLine::Format(_) => {}
            JournalLine::Version(key, record) => {
                let records = self.versions.entry(key).or_insert_with(|| Vec::with_capacity(1));
                if record.here.is_some() {
                    // The stored version makes two kinds of records obsolete: an earlier null version, because a key
                    // has only one version with the S3 id `null`, and unfinished writes with the same receipt, because
                    // the destination accepts a receipt only once.
                    let is_obsolete = |known: &JournalVersionRecord| match known.here {
                        Some(_) => known.is_null && record.is_null,
                        None => known.receipt == record.receipt,
                    };
                    records.retain(|known| known.source == record.source || !is_obsolete(known));
                }
                match records.iter_mut().rfind(|known| known.source == record.source) {
                    Some(known) => *known = record,
                    None => records.push(record),
                }
            }
            JournalLine::Removed(key, source) => {
                self.versions.entry(key).or_default().retain(|known| known.source != source)
            }
            JournalLine::Setting(name, record) => {
                self.settings.insert(name, record);
            }
            JournalLine::Upload(key, Some(id)) => drop(self.uploads.insert(key, id)),
            JournalLine::Upload(key, None) => drop(self.uploads.remove(&key)),
        }
    }

    /// Returns the key's records, oldest first.
    pub(crate) fn records(&self, key: &str) -> &[JournalVersionRecord] {
        self.versions.get(&wide_fingerprint(key)).map_or(&[], Vec::as_slice)
    }

    /// The receipt for the next write of a key: that of a write whose outcome is unknown, or else a new one.
    pub(crate) fn next_receipt(&self, key: &str) -> u64 {
        let open = self.records(key).last().filter(|last| last.here.is_none()).map(|last| last.receipt);
        open.unwrap_or_else(|| u64::from_le_bytes(SharedClock::system().random()))
    }

    pub(crate) fn put(&mut self, key: &str, record: JournalVersionRecord) -> Result<()> {
        self.append(JournalLine::Version(wide_fingerprint(key), record))
    }

    pub(crate) fn remove(&mut self, key: &str, record: &JournalVersionRecord) -> Result<()> {
        self.append(JournalLine::Removed(wide_fingerprint(key), record.source))
    }

    pub(crate) fn setting(&self, name: &str) -> SettingRecord {
        self.settings.get(name).copied().unwrap_or_default()
    }

    pub(crate) fn put_setting(&mut self, name: &str, record: SettingRecord) -> Result<()> {
        if self.setting(name) == record {
            return Ok(());
        }
        self.append(JournalLine::Setting(name.to_owned(), record))?;
        self.sync()
    }

    pub(crate) fn upload(&self, key: &str) -> Option<String> {
        self.uploads.get(&wide_fingerprint(key)).cloned()
    }

    pub(crate) fn put_upload(&mut self, key: &str, id: Option<String>) -> Result<()> {
        self.append(JournalLine::Upload(wide_fingerprint(key), id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_a_torn_line_and_refuses_other_damage() -> Result<()> {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("journal");
        let record = JournalVersionRecord {
            source: 1,
            here: Some(2),
            receipt: 0,
            content: 3,
            is_null: false,
            listed: None,
            baseline: None,
        };
        std::fs::write(&path, "{\"Format\":1}\n{\"Vers").expect("written");
        let mut journal = ImportJournal::load(&path)?;
        journal.start()?;
        journal.put("key", record)?;
        assert_eq!(ImportJournal::load(&path)?.records("key"), [record]);
        for text in ["{\"Format\":2}\n", "{\"Format\":1}\n{\"Vers\n"] {
            std::fs::write(&path, text).expect("written");
            assert!(ImportJournal::load(&path).is_err(), "{text}");
        }
        Ok(())
    }
}
