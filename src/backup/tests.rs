//! The format of a backup's index, and the handling of a damaged one.

use std::fs;

use super::format::{BackupFrame, BackupFrameReader, read_block, read_head, read_trailer};
use super::*;
use ringmaster_domain::{MemoryStore, ReadStore, Sha256, Store, Table};
use ringmaster_testkit::fuzz::try_bytes;

/// Many rows of many sizes, in several tables.
fn store() -> MemoryStore {
    let mut store = MemoryStore::new();
    for at in 0_u32..5_000 {
        let key = at.to_be_bytes();
        let value = vec![u8::try_from(at % 251).expect("small"); at as usize % 97];
        store.put(Table::Names, &key, &value).expect("memory takes all");
        if at % 3 == 0 {
            store.put(Table::Operations, &[&key[..], b"x"].concat(), &value).expect("memory takes all");
        }
    }
    store.put(Table::Meta, b"fence", b"1").expect("memory takes all");
    store.put(Table::Meta, b"raft.applied", b"not the state machine's").expect("memory takes all");
    store
}

fn head() -> BackupIndexHeader {
    BackupIndexHeader::new("c".to_owned(), "test".to_owned(), 7, 1, 0)
}

fn bytes() -> Vec<u8> {
    let mut bytes = Vec::new();
    write_index(&store(), &head(), &mut |piece| {
        bytes.extend(piece);
        Ok(())
    })
    .expect("memory can be read");
    bytes
}

fn all(store: &dyn ReadStore, table: Table) -> Vec<(Vec<u8>, Vec<u8>)> {
    let rows = store.scan(table, &[], None, usize::MAX).expect("it can be read");
    rows.into_iter().filter(|(key, _)| !key.starts_with(b"raft.")).collect()
}

#[test]
fn index_matches_its_source_store() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("7.idx");
    fs::write(&path, bytes()).expect("it is written");
    let (index, store) = (BackupIndex::open(&path).expect("it is whole"), store());
    assert_eq!(index.head, head());
    for table in Table::KNOWN {
        assert_eq!(all(&index, table), all(&store, table), "{table:?}");
    }
    for key in [0_u32, 1, 2_500, 4_999, 5_000, u32::MAX] {
        let key = key.to_be_bytes();
        assert_eq!(index.get(Table::Names, &key), store.get(Table::Names, &key));
        for limit in [1, 700] {
            let to = 4_000_u32.to_be_bytes();
            let scan = |store: &dyn ReadStore| store.scan(Table::Names, &key, Some(&to), limit);
            assert_eq!(scan(&index), scan(&store));
        }
    }
    assert_eq!(index.get(Table::Meta, b"raft.applied"), Ok(None));
    assert_eq!(index.get(Table::Grants, b"x"), Ok(None));
}

#[test]
fn detects_any_flipped_bit_or_truncation() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("7.idx");
    let good = bytes();
    let step = good.len() / 150;
    let places = (0..64).chain((64..good.len()).step_by(step)).chain(good.len() - 64..good.len());
    for at in places {
        let mut bad = good.clone();
        bad[at] ^= 1 << (at % 8);
        fs::write(&path, &bad).expect("it is written");
        let error =
            BackupIndex::open(&path).err().unwrap_or_else(|| panic!("a bit at {at} went unnoticed")).to_string();
        assert!(error.contains("7.idx") && error.contains("damaged"), "{error}");
        fs::write(&path, &good[..at]).expect("it is written");
        assert!(BackupIndex::open(&path).is_err(), "a cut at {at} went unnoticed");
    }
    fs::write(&path, [&good[..], b"x"].concat()).expect("it is written");
    assert!(BackupIndex::open(&path).is_err(), "what follows went unnoticed");
}

#[test]
fn folder_belongs_to_one_cluster_and_has_one_writer() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = BackupFolder::create(dir.path()).expect("it is made");
    folder.claim(&head()).expect("it is free");
    folder.claim(&head()).expect("it is ours");
    let other = BackupIndexHeader { cluster_id: "d".to_owned(), ..head() };
    assert!(folder.claim(&other).is_err());
    assert!(BackupFolder::create(dir.path()).is_err(), "two writers");
    assert!(folder.latest().is_err(), "nothing is finished");
    for index in [9, 10] {
        let temporary = folder.temporary_index();
        fs::write(&temporary, bytes()).expect("it is written");
        folder.land_index(&temporary, index).expect("it lands");
    }
    assert!(folder.latest().expect("a backup").ends_with("00000000000000000010.idx"));
    fs::write(dir.path().join("latest"), "00000000000000000011.idx\n").expect("it is written");
    let error = folder.latest().expect_err("latest names what is not there").to_string();
    assert!(error.contains("--index 10"), "{error}");
    assert!(folder.of_entry(9).is_ok());
    assert!(folder.of_entry(8).expect_err("there is none").to_string().contains("9, 10"));
}

#[test]
fn a_folder_with_other_things_in_it_is_left_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::create_dir(dir.path().join("tmp")).expect("it is made");
    fs::write(dir.path().join("tmp/precious"), "x").expect("it is written");
    let folder = BackupFolder::create(dir.path()).expect("a folder called tmp may be a backup's");
    drop(folder);
    assert!(dir.path().join("tmp/precious").is_file());
    fs::write(dir.path().join("photo.jpg"), "x").expect("it is written");
    let error = BackupFolder::create(dir.path()).err().expect("it is not empty").to_string();
    assert!(error.contains("photo.jpg") && error.contains("empty or new folder"), "{error}");
}

#[test]
fn tolerates_lost_and_found_and_stray_files() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::create_dir(dir.path().join("lost+found")).expect("it is made");
    let folder = BackupFolder::create(dir.path()).expect("every new disk has one");
    folder.claim(&head()).expect("it is free");
    let blobs = dir.path().join("blobs");
    for dir in ["lost+found", "ab"] {
        fs::create_dir(blobs.join(dir)).expect("it is made");
    }
    let strays = [blobs.join("notes.txt"), blobs.join("cd"), blobs.join("ab/notes.txt")];
    for stray in &strays {
        fs::write(stray, "x").expect("it is written");
    }
    let temporary = folder.temporary_index();
    fs::write(&temporary, bytes()).expect("it is written");
    folder.land_index(&temporary, 7).expect("it lands");
    fs::write(blobs.join("ab").join("ab".repeat(16)), "x").expect("it is written");
    assert_eq!(folder.sweep(1).expect("it sweeps").blobs, 1);
    assert!(strays.iter().all(|stray| stray.is_file()));
    drop(folder);

    fs::remove_dir(dir.path().join("lost+found")).expect("it is empty");
    fs::write(dir.path().join("lost+found"), "x").expect("it is written");
    assert!(BackupFolder::create(dir.path()).is_err(), "a file of that name is somebody's");
}

#[test]
fn backup_being_read_is_not_pruned() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = BackupFolder::create(dir.path()).expect("it is made");
    folder.claim(&head()).expect("it is free");
    let temporary = folder.temporary_index();
    fs::write(&temporary, bytes()).expect("it is written");
    folder.land_index(&temporary, 7).expect("it lands");
    let reader = BackupFolder::open(dir.path()).expect("it is a backup");
    let second = BackupFolder::open(dir.path()).expect("readers share");
    let error = folder.sweep(1).expect_err("it is read").to_string();
    assert!(error.contains("is reading"), "{error}");
    drop((reader, second));
    folder.sweep(1).expect("nobody reads any more");
}

#[test]
fn an_index_of_a_newer_schema_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("7.idx");
    let mut bytes = Vec::new();
    let newer = BackupIndexHeader { schema_version: ringmaster_domain::Schema::NEWEST.0 + 1, ..head() };
    write_index(&store(), &newer, &mut |piece| {
        bytes.extend(piece);
        Ok(())
    })
    .expect("memory can be read");
    fs::write(&path, bytes).expect("it is written");
    let error = BackupIndex::open(&path).err().expect("it is not understood").to_string();
    assert!(error.contains("use release"), "{error}");
}

/// The input of a restore is untrusted.
#[test]
fn fuzz_index() {
    let mut store = MemoryStore::new();
    for at in 0_u8..20 {
        store.put(Table::Names, &[at], &vec![at; usize::from(at)]).expect("memory takes all");
    }
    let mut valid = Vec::new();
    write_index(&store, &head(), &mut |piece| {
        valid.extend(piece);
        Ok(())
    })
    .expect("memory can be read");
    let read = |frame: &BackupFrame| {
        drop(read_head(frame));
        drop(read_trailer(frame));
        if let Ok((_, rows)) = read_block(&frame.payload) {
            assert!(rows.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() <= frame.payload.len());
        }
    };
    let mut payloads = Vec::new();
    let mut frames = BackupFrameReader::open(&valid[..]).expect("it is an index");
    while let Ok(frame) = frames.next() {
        payloads.push((frame.kind, frame.payload));
    }
    assert!(payloads.len() >= 3, "a head, a block and a trailer");
    try_bytes(&[&valid], |bytes| {
        let Ok(mut frames) = BackupFrameReader::open(bytes) else { return };
        while let Ok(frame) = frames.next() {
            read(&frame);
        }
    });
    // Also try malformed payloads as if their checksums were valid.
    let kinds: Vec<u8> = payloads.iter().map(|(kind, _)| *kind).collect();
    let payloads: Vec<Vec<u8>> = payloads.into_iter().map(|(_, payload)| payload).collect();
    try_bytes(&payloads, |bytes| {
        for kind in &kinds {
            read(&BackupFrame { kind: *kind, payload: bytes.to_vec(), sha256_before: Sha256([0; 32]) });
        }
    });
}

/// Writes a backup of `store` at log entry `entry`.
fn write_backup(folder: &BackupFolder, store: &MemoryStore, entry: u64) -> anyhow::Result<std::path::PathBuf> {
    let mut bytes = Vec::new();
    write_index(store, &BackupIndexHeader { applied_index: entry, ..head() }, &mut |piece| {
        bytes.extend(piece);
        Ok(())
    })?;
    fs::write(folder.temporary_index(), bytes)?;
    folder.land_index(&folder.temporary_index(), entry)
}

#[test]
fn a_cluster_that_was_rolled_back_displaces_no_backup() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = BackupFolder::create(dir.path()).expect("it is made");
    folder.claim(&head()).expect("it is free");
    let files = || fs::read_dir(dir.path().join("indexes")).expect("it is there").flatten().map(|entry| entry.path());
    let first = fs::read(write_backup(&folder, &store(), 9).expect("it lands")).expect("it is there");
    let error = write_backup(&folder, &store(), 8).expect_err("it is older").to_string();
    assert!(error.contains("another one"), "{error}");
    write_backup(&folder, &store(), 9).expect("an idle cluster is backed up again");
    assert_eq!(files().count(), 1);
    write_backup(&folder, &MemoryStore::new(), 9).expect("another history has reached the same entry");
    assert!(files().count() == 2 && files().any(|path| fs::read(path).is_ok_and(|bytes| bytes == first)));
}

#[test]
fn a_sweep_neither_counts_nor_removes_an_index_that_was_copied() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = BackupFolder::create(dir.path()).expect("it is made");
    folder.claim(&head()).expect("it is free");
    let [old, new] = [7, 8].map(|entry| write_backup(&folder, &store(), entry).expect("it lands"));
    let copies = ["0-yearly.idx", "yearly.idx"].map(|name| old.with_file_name(name));
    for copy in &copies {
        fs::copy(&old, copy).expect("it is copied");
    }
    folder.sweep(1).expect("it sweeps");
    assert!(new.exists() && !old.exists() && copies.iter().all(|copy| copy.exists()));
}

#[test]
fn a_folder_keeps_its_cluster_and_kind_even_without_its_label() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = BackupFolder::create(dir.path()).expect("it is made");
    folder.claim(&head()).expect("it is free");
    write_backup(&folder, &store(), 7).expect("it lands");
    assert!(folder.claim_index_only(&head()).is_err());
    fs::remove_file(dir.path().join("backup.json")).expect("it is lost");
    assert!(folder.claim(&BackupIndexHeader { cluster_id: "d".to_owned(), ..head() }).is_err());
    assert!(folder.claim_index_only(&head()).is_err());
    folder.claim(&head()).expect("its own cluster labels it again");
}
