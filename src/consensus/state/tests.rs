use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rocksdb::{DB, Options};

use super::super::damage::DamagedStoreError;
use super::super::files;
use super::super::machine::tests::Registers;
use super::super::records::AppliedRecord;
use super::super::types::{LeaderId, LogId, StoredMembership};
use super::{IoMode, StateStore};
use ringmaster_domain::{ReadStore, Table};

/// The number of generations in a state's folder, which also holds the file that names the current one.
fn generations(dir: &Path) -> usize {
    files::list_names(dir).unwrap().len() - 1
}

fn open(dir: &Path) -> StateStore {
    StateStore::open(&ringmaster_rocks::RocksOptionsFactory::new(), dir.to_owned(), 1, &Registers).unwrap()
}

/// Creates a checkpoint of a state with one row, in `dir`.
fn checkpoint_of(dir: &tempfile::TempDir, key: &[u8], index: u64) -> std::path::PathBuf {
    let home = tempfile::tempdir().unwrap();
    let source = open(home.path());
    put(&source, key, index);
    let checkpoint = dir.path().join("checkpoint");
    source.db().checkpoint(&checkpoint).unwrap();
    checkpoint
}

fn mark(index: u64) -> AppliedRecord {
    AppliedRecord::new(Some(&LogId::new(LeaderId { term: 1, node_id: 1 }, index)), &StoredMembership::default())
}

fn put(store: &StateStore, key: &[u8], index: u64) {
    let row = (Table::Names, key.to_vec(), Some(b"value".to_vec()));
    store.db().write(std::iter::once(row), &mark(index), None, IoMode::Blocking).unwrap();
}

fn has(store: &StateStore, key: &[u8]) -> bool {
    store.db().view().get(Table::Names, key).unwrap().is_some()
}

#[test]
fn view_ignores_later_writes() {
    let home = tempfile::tempdir().unwrap();
    let store = open(home.path());
    for (index, key) in [b"a", b"b", b"d"].into_iter().enumerate() {
        put(&store, key, index as u64);
    }
    let db = store.db();
    let view = db.view();
    put(&store, b"c", 9);
    let keys = |rows: Vec<(Vec<u8>, Vec<u8>)>| rows.into_iter().map(|(key, _)| key).collect::<Vec<_>>();
    assert_eq!(keys(view.scan(Table::Names, b"b", None, 10).unwrap()), [b"b".to_vec(), b"d".to_vec()]);
    assert_eq!(keys(view.scan(Table::Names, b"a", Some(b"d"), 10).unwrap()), [b"a".to_vec(), b"b".to_vec()]);
    assert_eq!(keys(db.view().scan(Table::Names, b"", None, 2).unwrap()), [b"a".to_vec(), b"b".to_vec()]);
    assert_eq!(view.scan(Table::Names, b"d", Some(b"a"), 10).unwrap(), []);
    assert!(db.latest(IoMode::Blocking).get(Table::Names, b"c").unwrap().is_some());
}

#[test]
fn replaced_database_is_deleted_after_its_last_reader() {
    let (home, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = open(home.path());
    put(&store, b"old", 1);
    let checkpoint = checkpoint_of(&dir, b"new", 7);
    let reader = store.db();
    store.replace(&checkpoint, &mark(7), &Registers).unwrap();
    assert!(has(&store, b"new") && !has(&store, b"old"));
    assert_eq!(store.applied().index, Some(7));
    assert!(reader.view().get(Table::Names, b"old").unwrap().is_some());
    assert_eq!(generations(home.path()), 2);
    drop(reader);
    assert_eq!(generations(home.path()), 1);
    drop(store);
    assert!(has(&open(home.path()), b"new"));
}

#[test]
fn rejects_snapshot_with_mismatched_mark() {
    let (home, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = open(home.path());
    put(&store, b"old", 1);
    let checkpoint = checkpoint_of(&dir, b"new", 7);
    assert!(store.replace(&checkpoint, &mark(8), &Registers).is_err());
    assert!(has(&store, b"old"));
    drop(store);
    assert!(has(&open(home.path()), b"old"));
    assert_eq!(generations(home.path()), 1);
}

#[test]
fn in_memory_rows_match_the_database() {
    let (home, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let same = |store: &StateStore, value: Option<&[u8]>| {
        let db = store.db();
        for reads in [db.latest(IoMode::Blocking), db.view()] {
            assert_eq!(reads.get(Table::Servers, b"s").unwrap().as_deref(), value);
            assert_eq!(reads.scan(Table::Servers, b"", None, 2).unwrap().len(), usize::from(value.is_some()));
        }
    };
    let store = open(home.path());
    let write = |value: Option<&[u8]>, index| {
        let change = (Table::Servers, b"s".to_vec(), value.map(<[u8]>::to_vec));
        store.db().write([change].into_iter(), &mark(index), None, IoMode::Blocking).unwrap();
        same(&store, value);
    };
    write(Some(b"1"), 1);
    write(None, 2);
    write(Some(b"2"), 3);
    store.db().checkpoint(&dir.path().join("checkpoint")).unwrap();
    write(Some(b"3"), 4);
    store.replace(&dir.path().join("checkpoint"), &mark(3), &Registers).unwrap();
    same(&store, Some(b"2"));
    drop(store);
    same(&open(home.path()), Some(b"2"));
}

#[test]
fn cached_rows_reflect_the_last_write() {
    let home = tempfile::tempdir().unwrap();
    let store = open(home.path());
    let write = |index, value: Option<&[u8]>| {
        let row = (Table::Users, b"user".to_vec(), value.map(<[u8]>::to_vec));
        store.db().write(std::iter::once(row), &mark(index), None, IoMode::NonBlocking).unwrap();
    };
    for (index, value) in [Some(&b"1"[..]), Some(b"2"), None, Some(b"3")].into_iter().enumerate() {
        write(index as u64, value);
        for _ in 0..2 {
            let read = store.db().latest(IoMode::NonBlocking).get(Table::Users, b"user").unwrap();
            assert_eq!(read.as_deref(), value);
        }
    }
    // Nothing is cached yet for the generation that replaces this one.
    let dir = tempfile::tempdir().unwrap();
    store.replace(&checkpoint_of(&dir, b"new", 7), &mark(7), &Registers).unwrap();
    assert_eq!(store.db().latest(IoMode::Blocking).get(Table::Users, b"user").unwrap(), None);
}

#[test]
fn checkpoint_is_consistent_under_concurrent_writes() {
    const TABLES: [Table; 4] = [Table::Servers, Table::Names, Table::Entries, Table::Operations];
    let (home, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = open(home.path());
    let (written, done) = (AtomicU64::new(0), AtomicBool::new(false));
    let copies: Vec<_> = std::thread::scope(|threads| {
        threads.spawn(|| {
            for index in 1.. {
                let rows = TABLES.map(|table| (table, b"row".to_vec(), Some(index.to_string().into_bytes())));
                store.db().write(rows.into_iter(), &mark(index), None, IoMode::Blocking).unwrap();
                written.store(index, Ordering::Relaxed);
                if done.load(Ordering::Relaxed) {
                    return;
                }
            }
        });
        let copies = (0..3).map(|number| {
            let (path, before) = (dir.path().join(number.to_string()), written.load(Ordering::Relaxed));
            let copied = store.db().checkpoint(&path).unwrap();
            let index = copied.last.as_ref().map_or(0, |id| id.index);
            assert!((before..=written.load(Ordering::Relaxed) + 1).contains(&index), "{index}");
            (path, copied, index)
        });
        let copies = copies.collect();
        done.store(true, Ordering::Relaxed);
        copies
    });
    for (path, copied, index) in copies {
        store.replace(&path, &copied, &Registers).unwrap();
        let expected = (index > 0).then(|| index.to_string().into_bytes());
        for table in TABLES {
            assert_eq!(store.db().latest(IoMode::Blocking).get(table, b"row").unwrap(), expected, "{}", table.name());
        }
    }
}

#[test]
fn a_crash_while_installing_leaves_the_old_or_the_new_state() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let checkpoint = checkpoint_of(&other, b"new", 7);
    let store = open(dir.path());
    put(&store, b"old", 1);
    drop(store);

    // Before the pointer is replaced: a half-built generation and a half-written pointer.
    std::fs::create_dir(dir.path().join("2")).unwrap();
    std::fs::write(dir.path().join("2/000009.sst"), "half").unwrap();
    std::fs::write(dir.path().join("current.new"), "2").unwrap();
    let store = open(dir.path());
    assert!(has(&store, b"old"));
    assert!(!dir.path().join("2").exists());
    drop(store);

    // After the pointer is replaced: the old generation is still there.
    files::clone_database(&checkpoint, &dir.path().join("2")).unwrap();
    std::fs::write(dir.path().join("current"), "2\n").unwrap();
    let store = open(dir.path());
    assert!(has(&store, b"new"));
    assert!(!dir.path().join("1").exists());
}

#[test]
fn a_damaged_state_database_is_named_and_nothing_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    std::fs::write(dir.path().join("current"), "first").unwrap();
    let error = StateStore::open(&ringmaster_rocks::RocksOptionsFactory::new(), dir.path().to_owned(), 3, &Registers)
        .err()
        .unwrap();
    let text = format!("{error:#}");
    assert!(text.contains(dir.path().to_str().unwrap()) && error.is::<DamagedStoreError>(), "{text}");
    assert!(dir.path().join("1/CURRENT").exists());
}

/// Waits until a scan for the first row of a table skips at most `max_deletions` tombstones.
fn wait_for_compaction(store: &StateStore, table: Table, max_deletions: u64) {
    let begun = Instant::now();
    while store.db().rows.first_row_is_behind(table, max_deletions) {
        assert!(begun.elapsed() < Duration::from_secs(30), "{table:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Puts rows in a table and deletes them in order, all but the last.
fn fill_and_drain(store: &StateStore, table: Table, count: u32, flush: bool) {
    for (value, count) in [(Some(b"a repair's or so"), count), (None, count - 1)] {
        for first in (0..count).step_by(1_000) {
            let rows = first..count.min(first + 1_000);
            let rows = rows.map(|row| (table, row.to_be_bytes().to_vec(), value.map(|value| value.to_vec())));
            store.db().write(rows, &mark(1), None, IoMode::Blocking).unwrap();
        }
        if flush {
            store.db().flush(table);
        }
    }
}

/// In an LSM tree, the deleted rows of a queue slow down the scan for its first row.
#[test]
fn tombstones_at_the_head_of_a_queue_are_compacted() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    fill_and_drain(&store, Table::Operations, 20_000, true);
    wait_for_compaction(&store, Table::Operations, 1_000);
    fill_and_drain(&store, Table::Entries, 20_000, true);
    let is_behind = |table, count| store.db().rows.first_row_is_behind(table, count);
    assert!(is_behind(Table::Entries, 10_000), "this table is none, and shows what it would be");
    // A table that fits into its memtable is not flushed automatically.
    fill_and_drain(&store, Table::Repairs, 150_000, false);
    wait_for_compaction(&store, Table::Repairs, 50_000);
    fill_and_drain(&store, Table::Tokens, 150_000, false);
    assert!(is_behind(Table::Tokens, 100_000), "this one's memtable is larger, and shows what it would be");
}

/// An older release meets such a family after an upgrade was rolled back.
#[test]
fn preserves_unknown_column_families() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    let generation = dir.path().join("1");
    let open_all = |extra: &[&str]| {
        let known = DB::list_cf(&Options::default(), &generation).unwrap();
        let names: Vec<&str> = known.iter().map(String::as_str).chain(extra.iter().copied()).collect();
        let mut options = Options::default();
        options.create_missing_column_families(true);
        DB::open_cf(&options, &generation, names).unwrap()
    };
    let db = open_all(&["of_the_future"]);
    db.put_cf(db.cf_handle("of_the_future").unwrap(), b"key", b"value").unwrap();
    drop(db);

    let store = open(dir.path());
    put(&store, b"a", 1);
    let copy = tempfile::tempdir().unwrap();
    store.db().checkpoint(&copy.path().join("checkpoint")).unwrap();
    store.replace(&copy.path().join("checkpoint"), &mark(1), &Registers).unwrap();
    assert!(has(&store, b"a"));
    drop(store);

    let generation = dir.path().join("2");
    let names = DB::list_cf(&Options::default(), &generation).unwrap();
    let db = DB::open_cf(&Options::default(), &generation, names).unwrap();
    let kept = db.get_cf(db.cf_handle("of_the_future").unwrap(), b"key").unwrap();
    assert_eq!(kept.as_deref(), Some(b"value".as_slice()), "a snapshot has it, too");
}

#[test]
fn large_scans_are_not_applied_inline() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path()).db();
    for value in [Some(vec![1]), None] {
        let rows = (0..1_000_u32).map(|row| (Table::Names, row.to_be_bytes().to_vec(), value.clone()));
        db.write(rows, &mark(1), None, IoMode::Blocking).unwrap();
        for pace in [IoMode::Blocking, IoMode::NonBlocking] {
            let latest = db.latest(pace);
            let all_got = (0..1_000_u32).all(|row| latest.get(Table::Names, &row.to_be_bytes()).is_ok());
            let all_scanned = db.latest(pace).scan(Table::Names, &[], None, 1_000).is_ok();
            assert_eq!([all_got, all_scanned], [pace == IoMode::Blocking; 2], "{value:?}");
        }
    }
}

/// The files of generation 1 whose names contain `part`.
fn files_named(root: &Path, part: &str) -> Vec<std::path::PathBuf> {
    let names = files::list_names(&root.join("1")).unwrap().into_iter().filter(|name| name.contains(part));
    names.map(|name| root.join("1").join(name)).collect()
}

fn cut_to(path: &Path, length: u64) {
    std::fs::File::options().write(true).open(path).unwrap().set_len(length).unwrap();
}

#[test]
fn lost_files_are_reported_as_damage() {
    type Damage = fn(&Path);
    let cases: [(&str, Damage); 9] = [
        ("the older log is missing", |root| std::fs::remove_file(&files_named(root, ".log")[0]).unwrap()),
        ("the older log is empty", |root| cut_to(&files_named(root, ".log")[0], 0)),
        ("the older log is truncated", |root| cut_to(&files_named(root, ".log")[0], 50)),
        ("a table file is missing", |root| std::fs::remove_file(&files_named(root, ".sst")[0]).unwrap()),
        ("a table file is truncated", |root| cut_to(&files_named(root, ".sst")[0], 50)),
        ("CURRENT is missing", |root| std::fs::remove_file(root.join("1/CURRENT")).unwrap()),
        ("the pointer is missing", |root| std::fs::remove_file(root.join("current")).unwrap()),
        ("the pointer names a missing generation", |root| std::fs::write(root.join("current"), "7").unwrap()),
        ("the manifest is truncated", |root| {
            let opened = std::fs::read_to_string(root.join("1/OPENED")).unwrap();
            let (name, size) = opened.trim().strip_prefix("1 ").unwrap().split_once(' ').unwrap();
            cut_to(&root.join("1").join(name), size.parse::<u64>().unwrap() - 1);
        }),
    ];
    for (what, damage) in cases {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        let row = (Table::Garbage, b"row".to_vec(), Some(Vec::new()));
        put(&store, b"early", 1);
        store.db().write(std::iter::once(row), &mark(2), None, IoMode::Blocking).unwrap();
        store.db().flush(Table::Garbage);
        put(&store, b"late", 3);
        drop(store);
        assert_eq!(files_named(dir.path(), ".log").len(), 2);
        damage(dir.path());
        let logs = files_named(dir.path(), ".log");
        let opened =
            StateStore::open(&ringmaster_rocks::RocksOptionsFactory::new(), dir.path().to_owned(), 1, &Registers);
        let error = opened.err().unwrap_or_else(|| panic!("not detected: {what}"));
        assert!(error.is::<DamagedStoreError>(), "{what}: {error:#}");
        assert_eq!(files_named(dir.path(), ".log"), logs, "{what}");
    }
}

/// A power cut can take the end of a closed write-ahead log before it is synced, and so before the manifest tracks it.
#[test]
fn writes_that_are_missing_from_an_untracked_log_are_reported_as_damage() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let log = files_named(dir.path(), ".log").remove(0);
    let ends = [1, 2, 3].map(|index| {
        put(&store, &[index], index.into());
        log.metadata().unwrap().len() as usize
    });
    drop(store);
    let bytes = std::fs::read(&log).unwrap();
    std::fs::write(&log, &bytes[..ends[0]]).unwrap();
    std::fs::write(dir.path().join("1/000999.log"), &bytes[ends[1]..]).unwrap();
    let opened = StateStore::open(&ringmaster_rocks::RocksOptionsFactory::new(), dir.path().to_owned(), 1, &Registers);
    assert!(opened.err().unwrap().is::<DamagedStoreError>());
}

#[test]
fn a_torn_write_ahead_log_leaves_an_earlier_state() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    (0..50).for_each(|index| put(&store, &[index], index.into()));
    drop(store);
    let log = files_named(dir.path(), ".log").remove(0);
    let mut bytes = std::fs::read(&log).unwrap();
    bytes[2_048..].fill(0);
    std::fs::write(&log, bytes).unwrap();
    let store = open(dir.path());
    let applied = store.applied().index.unwrap();
    assert!(applied < 49 && (0..50).all(|index| has(&store, &[index]) == (u64::from(index) <= applied)));
}
