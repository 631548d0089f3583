//! The state in RocksDB.
//!
//! Layout of the directory: one subdirectory for each generation of the database (`1`, `2`, …) and the file `current`,
//! which names one of them. A snapshot is installed by building the next generation beside the current one and
//! then replacing `current` by an atomic rename: a crash at any point leaves the old database or the new one, and
//! the other is swept away at the next start.
//!
//! Renaming the database's own directory would look simpler, but RocksDB opens its files by path whenever it needs
//! them, so every reader would have to be stopped first. This way running queries finish on the old generation, which
//! is deleted when the last of them lets go of it.
//!
//! A damaged generation is never deleted. It is moved to a folder `damaged-N` beside the others.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::Context;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{ColumnFamilyDescriptor, DB, DBRecoveryMode, Options, WriteBatch};

use super::super::damage::{self, Damaged};
use super::super::files;
use super::medium::{Change, DISAGREES, Medium, Pace, Rows, Walk};
use super::view::{Families, Latest, View};
use ringmaster_domain::store::Row;
use ringmaster_domain::{Fault, ReadStore, Scope, Table};
use ringmaster_listener::descriptors;
use ringmaster_rocks::Backlog;

/// Memtables of all tables together.
const WRITE_BUFFERS: usize = 64 << 20;
/// The memtable of one table.
const WRITE_BUFFER: usize = 16 << 20;
/// That of a table that the leader's job looks into from the front, again and again: what was deleted lies in the way until
/// the memtable is flushed. Eyeballed: some 30,000 rows, which take a few milliseconds to pass over.
const JOB_BUFFER: usize = 1 << 20;

const CURRENT: &str = "current";

/// A directory with generations.
pub(super) struct OnDisk {
    root: PathBuf,
    shared: ringmaster_rocks::Shared,
    /// The current generation.
    generation: AtomicU64,
}

/// One generation of the database.
struct Generation {
    shared: ringmaster_rocks::Shared,
    dir: PathBuf,
    db: Option<DB>,
    obsolete: AtomicBool,
}

impl OnDisk {
    pub(super) fn new(shared: &ringmaster_rocks::Shared, root: PathBuf) -> Self {
        Self { root, shared: shared.clone(), generation: AtomicU64::new(0) }
    }

    fn open_generation(&self, generation: u64) -> anyhow::Result<Box<dyn Rows>> {
        let dir = self.root.join(generation.to_string());
        damage::check_manifest(&dir)?;
        let families = families(&self.shared).chain(strangers(&self.shared, &dir));
        let db = DB::open_cf_descriptors(&options(&self.shared), &dir, families);
        let db = db.map_err(|error| damage::classify(&dir, error.as_ref()))?;
        damage::record_manifest(&dir);
        open_table_files(&db)?;
        Ok(Box::new(Generation::of(&self.shared, dir, db)))
    }

    fn next(&self) -> u64 {
        self.generation.load(Ordering::Relaxed) + 1
    }
}

impl Medium for OnDisk {
    fn open(&self) -> anyhow::Result<Box<dyn Rows>> {
        let root = &self.root;
        files::make_dir(root)?;
        let present = generations(root)?;
        let generation = match read_file(&root.join(CURRENT))? {
            Some(bytes) => String::from_utf8_lossy(&bytes)
                .trim()
                .parse()
                .map_err(|_| Damaged::at(root, format!("its file {CURRENT} does not contain a number")))?,
            None if present.is_empty() => {
                point_to(root, 1)?;
                1
            }
            None => return Err(Damaged::at(root, format!("its file {CURRENT} is missing"))),
        };
        let dir = root.join(generation.to_string());
        if let Some(reason) = read_file(&dir.join(DISAGREES))? {
            let what = String::from_utf8_lossy(&reason).into_owned();
            return Err(Damaged { place: dir, what, disagreed: true }.into());
        }
        // RocksDB would create an empty database over what is left of the old one.
        if read_file(&dir.join("CURRENT"))?.is_none() {
            let is_data = |name: &String| name.ends_with(".sst") || name.ends_with(".log");
            let has_data = dir.is_dir() && files::list_names(&dir)?.iter().any(is_data);
            if has_data || present.iter().any(|other| *other != generation) {
                return Err(Damaged::at(&dir, "its file CURRENT is missing"));
            }
        }
        self.generation.store(generation, Ordering::Relaxed);
        self.open_generation(generation)
    }

    fn sweep(&self) -> anyhow::Result<()> {
        let current = self.generation.load(Ordering::Relaxed);
        let mut others = generations(&self.root)?.into_iter().filter(|generation| *generation != current);
        others.try_for_each(|generation| discard(&self.root.join(generation.to_string())))
    }

    fn read(&self, checkpoint: &Path) -> anyhow::Result<Box<dyn ReadStore>> {
        // A snapshot of an earlier release lacks the newer tables, and a read-only open cannot add them.
        let names = DB::list_cf(&Options::default(), checkpoint).unwrap_or_default();
        let names = names.iter().map(String::as_str).filter(|name| *name != Table::Meta.name());
        let families = names.chain([Table::Meta.name()]);
        let families = families.map(|name| ColumnFamilyDescriptor::new(name, self.shared.column_family(WRITE_BUFFER)));
        let db = DB::open_cf_descriptors_read_only(&options(&self.shared), checkpoint, families, false)
            .map_err(|error| damage::classify(checkpoint, error.as_ref()))?;
        open_table_files(&db)?;
        Ok(Box::new(Copied(Generation::of(&self.shared, checkpoint.to_owned(), db))))
    }

    fn build(&self, checkpoint: &Path) -> anyhow::Result<Box<dyn Rows>> {
        let dir = self.root.join(self.next().to_string());
        files::remove_dir(&dir)?;
        files::clone_database(checkpoint, &dir)?;
        self.open_generation(self.next())
    }

    fn switch(&self) -> anyhow::Result<()> {
        point_to(&self.root, self.next())?;
        self.generation.store(self.next(), Ordering::Relaxed);
        Ok(())
    }
}

/// Opens the current generation in `root` to be looked at: nothing is made, swept away or written.
///
/// # Errors
/// When there is none, or it cannot be read.
pub(super) fn look(shared: &ringmaster_rocks::Shared, root: &Path) -> anyhow::Result<Box<dyn Rows>> {
    let path = root.join(CURRENT);
    let text = fs::read_to_string(&path).with_context(|| {
        format!("cannot read {}, which points to the state: is this the data_dir of a directory node?", path.display())
    })?;
    let generation: u64 =
        text.trim().parse().with_context(|| format!("{} does not contain a number", path.display()))?;
    let dir = root.join(generation.to_string());
    anyhow::ensure!(dir.join("CURRENT").is_file(), "{} is named in {CURRENT} but does not exist", dir.display());
    Ok(Box::new(Generation::to_be_read(shared, dir)?))
}

/// A database that is read and never written.
struct Copied(Generation);

impl ReadStore for Copied {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.0.latest(Pace::Patient).get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        self.0.latest(Pace::Patient).scan(table, from, to, limit)
    }

    fn scope(&self) -> Option<&Scope> {
        None
    }
}

impl Generation {
    fn of(shared: &ringmaster_rocks::Shared, dir: PathBuf, db: DB) -> Self {
        Self { shared: shared.clone(), dir, db: Some(db), obsolete: AtomicBool::new(false) }
    }

    /// Opens a database without changing anything in its directory.
    fn to_be_read(shared: &ringmaster_rocks::Shared, dir: PathBuf) -> anyhow::Result<Self> {
        damage::check_manifest(&dir)?;
        let families = families(shared).chain(strangers(shared, &dir));
        let db = DB::open_cf_descriptors_read_only(&options(shared), &dir, families, false)
            .map_err(|error| damage::classify(&dir, error.as_ref()))?;
        Ok(Self::of(shared, dir, db))
    }

    fn rocks(&self) -> &DB {
        self.db.as_ref().expect("closed only when it is dropped")
    }
}

impl Rows for Generation {
    fn view(&self, walk: Walk) -> Box<dyn ReadStore + '_> {
        let view = View::new(self.rocks());
        Box::new(match walk {
            Walk::Here => view,
            Walk::Cached => view.cached(),
            Walk::Everywhere => view.once(),
        })
    }

    fn latest(&self, pace: Pace) -> Box<dyn ReadStore + '_> {
        Box::new(Latest::new(self.rocks(), pace))
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change>, pace: Pace) -> Result<(), Fault> {
        let db = self.rocks();
        let families = Families::new(db);
        let mut batch = WriteBatch::default();
        for (table, key, value) in changes {
            match value {
                Some(value) => batch.put_cf(families.of(table), key, value),
                None => batch.delete_cf(families.of(table), key),
            }
        }
        let mut options = ringmaster_rocks::unsynced();
        options.set_no_slowdown(pace == Pace::AtOnce);
        db.write_opt(batch, &options)
            .map_err(|error| Fault(format!("cannot write to the state database in {}: {error}", self.dir.display())))
    }

    /// Of hard links as far as possible. What was in memory is flushed and synced, and what is written meanwhile goes into
    /// the copy by way of the write-ahead log, which here is synced after that.
    fn checkpoint(&self, dir: &Path) -> anyhow::Result<Box<dyn ReadStore>> {
        let made = Checkpoint::new(self.rocks()).and_then(|checkpoint| checkpoint.create_checkpoint(dir));
        made.and_then(|()| self.rocks().flush_wal(true))
            .with_context(|| format!("cannot take a checkpoint of {} into {}", self.dir.display(), dir.display()))?;
        Ok(Box::new(Copied(Self::to_be_read(&self.shared, dir.to_owned())?)))
    }

    fn background_errors(&self) -> u64 {
        ringmaster_rocks::background_errors(self.rocks())
    }

    fn backlog(&self) -> Backlog {
        ringmaster_rocks::backlog(self.rocks(), Table::ALL.iter().map(|table| table.name()))
    }

    fn place(&self) -> &Path {
        &self.dir
    }

    fn note(&self, name: &str) -> anyhow::Result<Option<Vec<u8>>> {
        read_file(&self.dir.join(name))
    }

    fn set_note(&self, name: &str, bytes: &[u8]) -> anyhow::Result<()> {
        files::write_atomically(&self.dir.join(name), |file| file.write_all(bytes))
    }

    fn retire(&self) {
        self.obsolete.store(true, Ordering::Release);
    }

    #[cfg(test)]
    fn flush(&self, table: Table) {
        self.rocks().flush_cf(Families::new(self.rocks()).of(table)).unwrap();
    }

    #[cfg(test)]
    fn first_row_is_behind(&self, table: Table, count: u64) -> bool {
        let mut options = rocksdb::ReadOptions::default();
        options.set_max_skippable_internal_keys(2 * count);
        let family = Families::new(self.rocks()).of(table);
        self.rocks().iterator_cf_opt(family, options, rocksdb::IteratorMode::Start).next().unwrap().is_err()
    }
}

impl Drop for Generation {
    fn drop(&mut self) {
        drop(self.db.take());
        if self.obsolete.load(Ordering::Acquire)
            && let Err(error) = discard(&self.dir)
        {
            tracing::warn!(%error, "cannot delete an old state database: it remains on disk until the next start");
        }
    }
}

fn families(shared: &ringmaster_rocks::Shared) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    let tables = Table::ALL.into_iter().map(|table| {
        let options = match table {
            Table::Repairs | Table::Garbage => shared.queue(JOB_BUFFER),
            table if is_queue(table) => shared.queue(WRITE_BUFFER),
            _ => shared.column_family(WRITE_BUFFER),
        };
        ColumnFamilyDescriptor::new(table.name(), options)
    });
    std::iter::once(ColumnFamilyDescriptor::new("default", shared.column_family(WRITE_BUFFER))).chain(tables)
}

/// The families of tables that this program does not know: a newer one was here before. They are opened, because RocksDB
/// asks for it, and nobody writes them. Whether the newer one has used them says the schema.
fn strangers(shared: &ringmaster_rocks::Shared, dir: &Path) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    // Where there is no database yet, there are none.
    let names = DB::list_cf(&Options::default(), dir).unwrap_or_default();
    let strange = names.into_iter().filter(|name| name != "default" && Table::named(name).is_none());
    strange.map(|name| ColumnFamilyDescriptor::new(name, shared.column_family(WRITE_BUFFER)))
}

/// Whether rows are looked for at the front of a stretch of the table, and deleted there.
fn is_queue(table: Table) -> bool {
    matches!(
        table,
        Table::Names
            | Table::Placements
            | Table::Repairs
            | Table::Garbage
            | Table::Tokens
            | Table::Locks
            | Table::LocksByOwner
            | Table::LocksByTree
            | Table::Extents
            | Table::Dead
            | Table::Uploads
            | Table::Parts
            | Table::Pieces
            | Table::Trash
            | Table::Versions
            | Table::Operations
            | Table::Expiries
            | Table::Holds
            | Table::Bare
    )
}

fn point_to(root: &Path, generation: u64) -> anyhow::Result<()> {
    files::write_atomically(&root.join(CURRENT), |file| writeln!(file, "{generation}"))
}

/// The write-ahead log is not synced, so a power cut may tear it anywhere. Recovery stops at the first bad record, and the
/// Raft log supplies the rest. Closed logs are synced before a flush; the manifest tracks their sizes from then on.
fn options(shared: &ringmaster_rocks::Shared) -> Options {
    let mut options = shared.state(WRITE_BUFFERS, descriptors::allowed());
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_track_and_verify_wals_in_manifest(true);
    options
}

/// Reads the first block of every table file. RocksDB opens them on demand, and would notice a missing, truncated or
/// exchanged one only while the node applies an entry.
fn open_table_files(db: &DB) -> anyhow::Result<()> {
    let classify = |error: rocksdb::Error| damage::classify(db.path(), error.as_ref());
    for file in db.live_files().map_err(classify)? {
        let Some(family) = db.cf_handle(&file.column_family_name) else { continue };
        let mut options = rocksdb::ReadOptions::default();
        options.fill_cache(false);
        // The seek opens the file. Passing over deleted rows after it would only take time, so that ends as `Incomplete`.
        options.set_max_skippable_internal_keys(1);
        let mut rows = db.raw_iterator_cf_opt(family, options);
        rows.seek(file.start_key.unwrap_or_default());
        match rows.status() {
            Err(error) if error.kind() != rocksdb::ErrorKind::Incomplete => return Err(classify(error)),
            _ => {}
        }
    }
    Ok(())
}

fn read_file(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).with_context(|| format!("cannot read {}", path.display())),
    }
}

fn generations(root: &Path) -> anyhow::Result<Vec<u64>> {
    Ok(files::list_names(root)?.iter().filter_map(|name| name.parse().ok()).collect())
}

/// Removes a closed generation that is not current, or moves it aside if it disagreed with a quorum.
fn discard(dir: &Path) -> anyhow::Result<()> {
    match (read_file(&dir.join(DISAGREES))?, dir.parent(), dir.file_name()) {
        (Some(_), Some(root), Some(name)) => {
            let aside = damage::move_aside(root, &[name.to_string_lossy().into_owned()])?;
            tracing::warn!("the state that disagreed with the other nodes was moved to {}", aside.display());
            Ok(())
        }
        _ => files::remove_dir(dir),
    }
}

/// Moves the closed state in `root` to a new folder there, and returns that folder.
///
/// # Errors
/// When the disk fails.
pub(crate) fn move_aside(root: &Path) -> anyhow::Result<PathBuf> {
    // The pointer goes first: generations without it are damage, so the next start finishes an interrupted move.
    let pointer = read_file(&root.join(CURRENT))?.map(|_| CURRENT.to_owned());
    let names: Vec<String> = pointer.into_iter().chain(generations(root)?.iter().map(u64::to_string)).collect();
    damage::move_aside(root, &names)
}
