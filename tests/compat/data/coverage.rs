//! Checks that the fixtures of each release contain every kind of stored data. Otherwise reading them back would prove
//! less than it claims.

use std::collections::BTreeSet;
use std::path::Path;

use ringmaster::domain::Table;
use ringmaster_harness::{files_below, packed_below};
use rocksdb::{DB, IteratorMode, Options};

use crate::release::{Release, read};

/// The tables in a directory node's state, each with whether it has a row.
fn tables(data_dir: &Path) -> Vec<(String, bool)> {
    let state = data_dir.join("state");
    let database = state.join(read(&state.join("current")).trim());
    let mut names = DB::list_cf(&Options::default(), &database).expect("a RocksDB database");
    let mut options = Options::default();
    // Without this, RocksDB crashes in a read-only open if the manifest tracks a write-ahead log.
    options.set_track_and_verify_wals_in_manifest(true);
    let db = DB::open_cf_for_read_only(&options, &database, &names, false).expect("the state opens");
    names.retain(|name| name != rocksdb::DEFAULT_COLUMN_FAMILY_NAME);
    let has_rows = |name: &str| {
        let family = db.cf_handle(name).expect("a listed column family");
        db.iterator_cf(&family, IteratorMode::Start).next().transpose().expect("a readable table").is_some()
    };
    names.iter().map(|name| (name.clone(), has_rows(name))).collect()
}

/// One fixture is not enough: a backup hold (in `serve`) and an account removal (in `cluster`) exclude each other.
#[test]
fn every_table_has_rows_in_some_fixture_and_still_exists() {
    for release in Release::all() {
        let (cluster, serve) = (release.unpack("cluster"), release.unpack("serve"));
        let all = [tables(&cluster.path().join("directory-1")), tables(&serve.path().join("drive/directory"))].concat();
        let names: BTreeSet<&str> = all.iter().map(|(name, _)| name.as_str()).collect();
        assert!(names.contains(Table::Entries.name()), "{names:?}");

        let empty: Vec<_> = names.iter().filter(|name| !all.contains(&((**name).to_owned(), true))).collect();
        assert!(
            empty.is_empty(),
            "release {}: extend scripts/lib/freeze/workload.py to fill {empty:?}",
            release.commit
        );
        let unknown: Vec<_> = names.iter().filter(|name| Table::named(name).is_none()).collect();
        assert!(unknown.is_empty(), "release {} stores tables that no longer exist: {unknown:?}", release.commit);
    }
}

#[test]
fn cluster_fixture_has_packs_blob_files_and_a_snapshot() {
    for release in Release::all() {
        let cluster = release.unpack("cluster");
        let file_server = cluster.path().join("fileserver-1");
        assert!(!packed_below(&file_server).is_empty(), "no packed blob");
        assert!(!files_below(&file_server.join("blobs")).is_empty(), "no blob file");
        assert!(!files_below(&cluster.path().join("directory-1/snapshots")).is_empty(), "no Raft snapshot");
    }
}
