//! Copies the readable rows of a damaged database.
//!
//! A scan fails wherever any table file has a damaged block, although other files hold most of the rows in that key
//! range. Their keys come from a second database that is built from the sound files alone. A point read of such a key
//! usually succeeds, because the damaged file's filter excludes it.

use std::path::Path;

use rocksdb::{ColumnFamilyDescriptor, DB, DBRecoveryMode};

use super::super::{damage, files};
use super::backend::{IoMode, StateRowChange};
use super::view::RocksLatestReader;
use super::{APPLIED_KEY, StateDb, StateRowCache, USED_KEY, is_local};
use ringmaster_domain::salvage::{TableRole, role};
use ringmaster_domain::store::Row;
use ringmaster_domain::{AccessScope, Fault, ReadStore, Store, Table};

/// Rows that are read at once.
const PAGE: usize = 1024;
/// The length of the keys used to search for the end of a damaged range. It exceeds that of an id plus the longest
/// name.
const KEY_BYTES: usize = 272;
const WRITE_BUFFER: usize = 16 << 20;

/// The result of [`copy_readable`].
pub(crate) struct SalvageOutcome {
    /// A sentence for each damaged table.
    pub losses: Vec<String>,
    /// Whether the newest record of the last applied log entry was readable.
    pub has_mark: bool,
}

/// Copies the rows of the database in `dir` to `target`. `dir` must be a disposable copy, and `scratch` is overwritten.
///
/// # Errors
/// When the database does not open, or the disk fails.
pub(crate) fn copy_readable(dir: &Path, scratch: &Path, target: &mut dyn Store) -> anyhow::Result<SalvageOutcome> {
    let mut options = ringmaster_rocks::RocksOptionsFactory::new().column_family(WRITE_BUFFER);
    options.create_missing_column_families(true);
    options.set_paranoid_checks(false);
    options.set_disable_auto_compactions(true);
    options.set_max_open_files(256);
    options.set_track_and_verify_wals_in_manifest(true);
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    let open = |dir: &Path| {
        let mut names = DB::list_cf(&options, dir)?;
        names.retain(|name| Table::named(name).is_none());
        let names = names.iter().map(String::as_str).chain(Table::KNOWN.map(Table::name));
        DB::open_cf_descriptors(&options, dir, names.map(|name| ColumnFamilyDescriptor::new(name, options.clone())))
    };
    // Opening it moves the write-ahead log into table files.
    drop(open(dir).map_err(|error| damage::classify(dir, error.as_ref()))?);
    files::remove_dir(scratch)?;
    files::clone_database(dir, scratch)?;
    DB::repair(&options, scratch)?;
    let (all, sound) = (open(dir)?, open(scratch)?);
    let (all, sound) =
        (RocksLatestReader::new(&all, IoMode::Blocking), RocksLatestReader::new(&sound, IoMode::Blocking));
    let mut losses = Vec::new();
    for table in Table::KNOWN {
        losses.extend(copy_table(table, &all, &sound, target)?);
    }
    Ok(SalvageOutcome { losses, has_mark: matches!(all.get(Table::Meta, APPLIED_KEY), Ok(Some(_))) })
}

fn copy_table(
    table: Table,
    all: &dyn ReadStore,
    sound: &dyn ReadStore,
    target: &mut dyn Store,
) -> Result<Option<String>, Fault> {
    let mut put = |key: &[u8], value: &[u8]| {
        let is_kept = !is_local(table, key) || key == APPLIED_KEY || key == USED_KEY;
        if is_kept { target.put(table, key, value) } else { Ok(()) }
    };
    let (mut next, mut ranges, mut doubtful) = (Some(Vec::new()), 0, 0);
    while let Some(from) = next {
        let Some(damaged) = walk(all, table, from, None, &mut put)? else { break };
        next = next_readable(all, table, &damaged);
        ranges += 1;
        let unread =
            walk(sound, table, damaged, next.as_deref(), &mut |key, older| match readable(all.get(table, key))? {
                Some(newest) => newest.map_or(Ok(()), |value| put(key, &value)),
                None if role(table) == TableRole::Credentials => Ok(()),
                None => {
                    doubtful += 1;
                    put(key, older)
                }
            })?;
        ranges += u64::from(unread.is_some());
    }
    let outcome = match role(table) {
        TableRole::Derived => "it is rebuilt from other tables".to_owned(),
        _ if doubtful == 0 => "their rows are lost".to_owned(),
        _ => format!("their rows are lost, except for {doubtful} that may be outdated or deleted"),
    };
    Ok((ranges > 0).then(|| format!("table {} has unreadable key ranges ({ranges}): {outcome}", table.name())))
}

/// `None` if the read met damage. Other failures, such as a lack of permission, must not cost any rows.
fn readable<T>(read: Result<T, Fault>) -> Result<Option<T>, Fault> {
    let is_gone = |text: &str| text.contains("Input/output error") || text.contains("No such file");
    match read {
        Err(Fault(text)) if damage::is_corruption(&text) || is_gone(&text) => Ok(None),
        read => read.map(Some),
    }
}

/// Visits rows until one is unreadable, and returns the key at which the scan fails.
fn walk(
    store: &dyn ReadStore,
    table: Table,
    mut from: Vec<u8>,
    to: Option<&[u8]>,
    visit: &mut impl FnMut(&[u8], &[u8]) -> Result<(), Fault>,
) -> Result<Option<Vec<u8>>, Fault> {
    for limit in [PAGE, 1] {
        while let Some(page) = readable(store.scan(table, &from, to, limit))? {
            let Some((last, _)) = page.last() else { return Ok(None) };
            from = [&last[..], &[0]].concat();
            page.iter().try_for_each(|(key, value)| visit(key, value))?;
        }
    }
    Ok(Some(from))
}

/// The least key above `damaged` from which a scan succeeds. Keys are treated as binary fractions: the distance doubles
/// until a scan succeeds, and is then bisected.
fn next_readable(store: &dyn ReadStore, table: Table, damaged: &[u8]) -> Option<Vec<u8>> {
    let works = |key: &[u8]| key > damaged && store.scan(table, key, None, 1).is_ok();
    let mut key = damaged.to_vec();
    key.resize(KEY_BYTES, 0);
    let highest = (0..KEY_BYTES * 8).rev().find(|bit| {
        key[bit / 8] |= 0x80 >> (bit % 8);
        works(&key)
    })?;
    for bit in highest + 1..KEY_BYTES * 8 {
        key[bit / 8] ^= 0x80 >> (bit % 8);
        if !works(&key) {
            key[bit / 8] ^= 0x80 >> (bit % 8);
        }
    }
    // The search sees only padded keys, so the first readable row may be a prefix of its result.
    (1..=KEY_BYTES).map(|length| &key[..length]).find(|prefix| works(prefix)).map(<[u8]>::to_vec)
}

/// Changes the state that a recovery is building, row by row and without log entries.
pub(crate) struct DirectStateWriter<'a>(pub &'a StateDb);

impl DirectStateWriter<'_> {
    fn write(&self, change: StateRowChange) -> Result<(), Fault> {
        if StateRowCache::covers(change.0) {
            self.0.cache.update(vec![change.clone()]);
        }
        self.0.rows.write(&mut std::iter::once(change), IoMode::Blocking)
    }
}

impl ReadStore for DirectStateWriter<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.0.latest(IoMode::Blocking).get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        self.0.latest(IoMode::Blocking).scan(table, from, to, limit)
    }

    fn scope(&self) -> Option<&AccessScope> {
        None
    }
}

impl Store for DirectStateWriter<'_> {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        self.write((table, key.to_vec(), Some(value.to_vec())))
    }

    fn delete(&mut self, table: Table, key: &[u8]) -> Result<(), Fault> {
        self.write((table, key.to_vec(), None))
    }
}

#[cfg(test)]
mod tests {
    use super::super::backend::StateOpenMode;
    use super::super::on_disk;
    use super::*;
    use ringmaster_domain::MemoryStore;

    /// A closed database with one table file for each list of keys, whose values start with the file's position.
    /// Returns the last file.
    fn database(dir: &Path, tables: &[Vec<u32>]) -> std::path::PathBuf {
        let rows = on_disk::open(&ringmaster_rocks::RocksOptionsFactory::new(), dir, StateOpenMode::Write).unwrap();
        for (position, keys) in (0..).zip(tables) {
            let row = |key: &u32| (Table::Entries, key.to_be_bytes().to_vec(), Some(vec![position; 100]));
            rows.write(&mut keys.iter().map(row), IoMode::Blocking).unwrap();
            rows.flush(Table::Entries);
        }
        dir.join(files::list_names(dir).unwrap().into_iter().rfind(|name| name.ends_with(".sst")).unwrap())
    }

    fn flip(file: &Path, offset: usize) {
        let mut bytes = std::fs::read(file).unwrap();
        bytes[offset] ^= 1;
        std::fs::write(file, bytes).unwrap();
    }

    fn salvage(tables: &[Vec<u32>], offset: impl FnOnce(usize) -> usize) -> (usize, String) {
        let (dir, mut target) = (tempfile::tempdir().unwrap(), MemoryStore::new());
        let file = database(&dir.path().join("db"), tables);
        flip(&file, offset(std::fs::read(&file).unwrap().len()));
        let salvaged = copy_readable(&dir.path().join("db"), &dir.path().join("scratch"), &mut target).unwrap();
        (target.rows().count(), salvaged.losses.concat())
    }

    #[test]
    fn verification_covers_data_filter_index_and_property_blocks() {
        const FOOTER_BYTES: usize = 53;
        let dir = tempfile::tempdir().unwrap();
        let file = database(dir.path(), &[(0..500).collect()]);
        for offset in (0..std::fs::read(&file).unwrap().len() - FOOTER_BYTES).step_by(61) {
            flip(&file, offset);
            assert!(on_disk::verify_blocks(dir.path()).is_err(), "byte {offset}");
            flip(&file, offset);
        }
        on_disk::verify_blocks(dir.path()).unwrap();
    }

    #[test]
    fn only_the_rows_of_the_damaged_block_are_lost() {
        let (rows, losses) = salvage(&[(0..5_000).collect()], |length| length / 2);
        assert!((4_960..5_000).contains(&rows) && losses.contains("table entries"), "{rows}: {losses}");
    }

    #[test]
    fn a_damaged_file_does_not_hide_the_rows_of_other_files() {
        let offsets: [fn(usize) -> usize; 2] = [|_| 5, |length| length - 1];
        for offset in offsets {
            let (rows, losses) = salvage(&[(1..5_000).collect(), vec![0, 70, 5_000]], offset);
            assert!(rows == 4_999 && losses.contains("may be outdated"), "{rows}: {losses}");
        }
    }
}
