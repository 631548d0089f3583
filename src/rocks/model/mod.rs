//! The simulator's stand-in for RocksDB. The real RocksDB cannot be simulated, because it uses its own threads and file
//! I/O.
//!
//! A [`SimulatedDb`] keeps its rows in memory and its write-ahead log in a file of [`ringmaster_platform::fs`], so the
//! faults of the simulated disk affect it. It promises only what RocksDB does: after a power cut it has a prefix of the
//! writes that includes all synced ones. Tables need not be declared. Damage is an error of the kind `InvalidData`.

mod log;
mod tables;

use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

pub use self::tables::{ModelBatch, ModelSnapshot};
use ringmaster_platform::fs::{self, File};

/// Marks an existing database, as in RocksDB. It contains the name of the log.
const CURRENT: &str = "CURRENT";
const LOG: &str = "000001.log";
const TEMPORARY: &str = "000002.dbtmp";

/// An ordered key-value store with several tables.
pub struct SimulatedDb(Mutex<SimulatedDbState>);

struct SimulatedDbState {
    rows: ModelSnapshot,
    /// `None` if the database is read-only.
    writer: Option<SimulatedWalWriter>,
}

struct SimulatedWalWriter {
    log: File,
    length: u64,
    synced_length: u64,
    /// The first failure of a write or sync. All later ones repeat it.
    failure: Option<io::Error>,
    _lock: File,
}

impl SimulatedDb {
    /// Opens or creates a database. As in RocksDB, everything that it recovers is durable afterwards, opening needs
    /// free space, and the name of a new `dir` is not synced.
    pub fn open(dir: impl AsRef<Path>) -> io::Result<Self> {
        let dir = dir.as_ref();
        fs::create_dir_all(dir)?;
        let lock = File::open(dir)?;
        lock.try_lock()?;
        let exists = fs::try_exists(dir.join(CURRENT))?;
        let rows = if exists { read(dir)? } else { ModelSnapshot::default() };
        let (log, length) = store(dir, &rows, exists)?;
        let writer = SimulatedWalWriter { log, length, synced_length: length, failure: None, _lock: lock };
        Ok(Self(Mutex::new(SimulatedDbState { rows, writer: Some(writer) })))
    }

    /// Opens an existing database without locking or changing it.
    pub fn open_read_only(dir: impl AsRef<Path>) -> io::Result<Self> {
        Ok(Self(Mutex::new(SimulatedDbState { rows: read(dir.as_ref())?, writer: None })))
    }

    pub fn get(&self, table: &str, key: impl AsRef<[u8]>) -> Option<Bytes> {
        self.state().rows.get(table, key)
    }

    /// The current rows, for scans and for consistent reads.
    pub fn snapshot(&self) -> ModelSnapshot {
        self.state().rows.clone()
    }

    /// Applies a batch atomically, without syncing it. After a failure the database refuses writes until it is
    /// reopened.
    pub fn write(&self, batch: ModelBatch) -> io::Result<()> {
        let mut state = self.state();
        let writer = state.writer()?;
        let record = log::record(&batch);
        let written = writer.log.write_all_at(&record, writer.length);
        writer.remember_failure(written)?;
        writer.length += record.len() as u64;
        state.rows.apply(batch);
        Ok(())
    }

    /// Makes all earlier writes durable.
    #[track_caller]
    pub fn sync(&self) -> io::Result<()> {
        let mut state = self.state();
        let writer = state.writer()?;
        if writer.synced_length < writer.length {
            let synced = writer.log.sync_data().and_then(|()| writer.log.write_all_at(&log::header(writer.length), 0));
            writer.remember_failure(synced)?;
            writer.synced_length = writer.length;
        }
        Ok(())
    }

    /// Copies the database to `dir`, which must not exist. As in RocksDB, both are durable afterwards, but the name of
    /// `dir` is not synced.
    pub fn checkpoint(&self, dir: impl AsRef<Path>) -> io::Result<()> {
        if self.state().writer.is_some() {
            self.sync()?;
        }
        fs::create_dir(&dir)?;
        store(dir.as_ref(), &self.snapshot(), false).map(drop)
    }

    fn state(&self) -> MutexGuard<'_, SimulatedDbState> {
        self.0.lock()
    }
}

impl SimulatedDbState {
    fn writer(&mut self) -> io::Result<&mut SimulatedWalWriter> {
        let writer =
            self.writer.as_mut().ok_or_else(|| io::Error::new(ErrorKind::Unsupported, "the database is read-only"))?;
        match &writer.failure {
            Some(failure) => Err(duplicate(failure)),
            None => Ok(writer),
        }
    }
}

impl SimulatedWalWriter {
    fn remember_failure(&mut self, result: io::Result<()>) -> io::Result<()> {
        result.inspect_err(|error| self.failure = Some(duplicate(error)))
    }
}

/// Removes batches from the log of a closed database, as when RocksDB loses one of its log files. `pick` gets the
/// number of batches written since the database was last opened, and returns those to remove.
pub fn lose_writes(dir: impl AsRef<Path>, pick: impl FnOnce(usize) -> Range<usize>) -> io::Result<()> {
    let log = fs::read(dir.as_ref().join(LOG))?;
    replace(dir.as_ref(), LOG, &log::without(log.into(), pick)).map(drop)
}

fn duplicate(error: &io::Error) -> io::Error {
    error.raw_os_error().map_or_else(|| error.kind().into(), io::Error::from_raw_os_error)
}

fn read(dir: &Path) -> io::Result<ModelSnapshot> {
    let damaged = |text| io::Error::new(ErrorKind::InvalidData, text);
    if fs::read(dir.join(CURRENT))?.strip_suffix(b"\n") != Some(LOG.as_bytes()) {
        return Err(damaged("Corruption: CURRENT is malformed"));
    }
    match fs::read(dir.join(LOG)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Err(damaged("Corruption: the write-ahead log is missing")),
        log => log::replay(log?.into()),
    }
}

/// Replaces the log with one that holds `rows`, and returns it with its length.
fn store(dir: &Path, rows: &ModelSnapshot, has_current: bool) -> io::Result<(File, u64)> {
    let bytes = log::compacted(rows);
    let log = replace(dir, LOG, &bytes)?;
    if !has_current {
        replace(dir, CURRENT, format!("{LOG}\n").as_bytes())?;
    }
    Ok((log, bytes.len() as u64))
}

fn replace(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<File> {
    let temporary = dir.join(TEMPORARY);
    let mut file = fs::create_private(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, dir.join(name))?;
    fs::sync_folder(dir)?;
    Ok(file)
}
