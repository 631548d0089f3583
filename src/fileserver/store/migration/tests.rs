//! Copies with sidecars, in each state that an earlier release, a crash or a full disk leaves.

use std::cell::Cell;
use std::fs;
use std::sync::Arc;

use super::trailers::reads_back;
use crate::buffer::POOLED_BYTES;
use crate::store::tests::{content, flip, open_packing, packing, put, read_all, resize};
use crate::store::trailer::{CHUNK_BYTES, RECORD_BYTES};
use crate::store::{BlobStore, BlobStoreError};
use ringmaster_types::{BlobId, CopyId};

const BLOB: BlobId = BlobId(1);
const COPY: CopyId = CopyId(7);
const NEW: CopyId = CopyId(8);
const SIZE: usize = CHUNK_BYTES as usize + 17;

/// Stores a copy with a sidecar in a store that has not counted its copies yet. Returns the bytes that its file must
/// have after the migration.
fn put_old(store: &Arc<BlobStore>, blob_id: BlobId, bytes: &[u8]) -> Vec<u8> {
    put(store, blob_id, COPY, bytes).expect("stored");
    let migrated_file = file(store, blob_id);
    let mut sidecar = migrated_file[bytes.len()..].to_vec();
    sidecar.rotate_right(RECORD_BYTES);
    fs::write(store.sidecar(blob_id), sidecar).expect("written");
    resize(&store.layout.data(blob_id), bytes.len() as u64);
    store.packs.update_file_rows(&[(blob_id, None)]);
    migrated_file
}

fn file(store: &BlobStore, blob_id: BlobId) -> Vec<u8> {
    fs::read(store.layout.data(blob_id)).expect("it is there")
}

fn migrate(store: &Arc<BlobStore>) -> u64 {
    store.count(|| false).expect("counted");
    store.migrate_large(|| false).expect("migrated")
}

/// Checks that the only copy is served before and after the migration, and that its file then equals `migrated_file`.
fn expect_migrated(store: &Arc<BlobStore>, bytes: &[u8], migrated_file: &[u8]) {
    assert!(read_all(store, BLOB).expect("served at once") == bytes);
    let begun = store.read(BLOB).expect("opens");
    assert_eq!(migrate(store), 1);
    assert!(
        file(store, BLOB) == migrated_file && !store.sidecar(BLOB).exists() && !store.sidecar_leaves.contains((0, 0))
    );
    assert!(begun.read_to_end().expect("sound") == bytes && read_all(store, BLOB).expect("sound") == bytes);
    assert_eq!((store.totals(), store.damaged()), ((bytes.len() as u64, 1), 0));
}

#[test]
fn migrates_old_copies_of_all_sizes() {
    for size in [0, 1, SIZE, 257 * CHUNK_BYTES as usize] {
        let ((_dir, store), bytes) = (packing(0), content(size));
        expect_migrated(&store, &bytes, &put_old(&store, BLOB, &bytes));
    }
}

#[test]
fn rewrites_the_trailer_while_a_sidecar_exists() {
    let states: [fn(&mut Vec<u8>); 5] = [
        |file| file.truncate(SIZE + 3),
        |file| file.truncate(file.len() - 1),
        // Three crash states: only the length is durable; the record is too; everything is, but the sidecar remains.
        |file| file[SIZE..].fill(0),
        |file| file[SIZE..SIZE + 12].fill(0),
        |_| {},
    ];
    for state in states {
        let ((_dir, store), bytes) = (packing(0), content(SIZE));
        let migrated_file = put_old(&store, BLOB, &bytes);
        let mut left = migrated_file.clone();
        state(&mut left);
        fs::write(store.layout.data(BLOB), &left).expect("written");
        let old = store.open_file(BLOB).expect("opens");
        assert_eq!(matches!(reads_back(old.data, &old.trailer), Ok(true)), left == migrated_file);
        expect_migrated(&store, &bytes, &migrated_file);
    }
}

#[test]
fn content_is_not_mistaken_for_a_trailer() {
    let (_dir, store) = packing(0);
    let bytes = put_old(&store, BLOB, b"inner");
    assert!(store.delete(BLOB, COPY).expect("deleted") && !store.sidecar(BLOB).exists());
    expect_migrated(&store, &bytes, &put_old(&store, BLOB, &bytes));
}

#[test]
fn orphaned_sidecar_is_ignored_even_for_a_new_copy() {
    let (_dir, store) = packing(0);
    for blob_id in [BLOB, BlobId(2)] {
        put_old(&store, blob_id, b"bytes");
        fs::remove_file(store.layout.data(blob_id)).expect("removed");
        assert!(matches!(store.head(blob_id), Err(BlobStoreError::Missing)));
    }
    put(&store, BLOB, NEW, b"bytes").expect("stored");
    assert_eq!(store.head(BLOB).expect("it is there").copy_id, NEW);
    assert_eq!((migrate(&store), store.totals(), store.damaged()), (0, (5, 1), 0));
    assert!(!store.sidecar(BlobId(2)).exists());
}

#[test]
fn a_damaged_old_copy_is_reported_kept_and_can_be_replaced() {
    let harms: [fn(&BlobStore); 6] = [
        |store| flip(&store.layout.data(BLOB), SIZE - 1, 0),
        |store| resize(&store.layout.data(BLOB), SIZE as u64 - 1),
        |store| resize(&store.layout.data(BLOB), SIZE as u64 * 2),
        |store| flip(&store.sidecar(BLOB), 50, 0),
        |store| flip(&store.sidecar(BLOB), RECORD_BYTES, 0),
        |store| resize(&store.sidecar(BLOB), RECORD_BYTES as u64),
    ];
    for harm in harms {
        let (_dir, store) = packing(0);
        put_old(&store, BLOB, &content(SIZE));
        put_old(&store, BlobId(2), b"sound");
        harm(&store);
        let before = file(&store, BLOB);
        assert_eq!(migrate(&store), 1);
        assert!(store.has_damage_to_report() && file(&store, BLOB) == before && store.sidecar(BLOB).exists());
        assert!(matches!(read_all(&store, BLOB), Err(BlobStoreError::Damaged { .. })));
        assert!(store.delete(BLOB, COPY).expect("deleted"));
        put(&store, BLOB, NEW, b"mended").expect("stored");
        assert_eq!((read_all(&store, BLOB).expect("sound").len(), store.totals()), (6, (11, 2)));
    }
}

/// The migration asks whether to stop before a directory, a copy and each of the two blocks.
#[test]
fn a_stop_or_a_new_copy_may_come_at_any_step() {
    for (step, stops) in (0..4).flat_map(|step| [(step, false), (step, true)]) {
        let ((_dir, store), bytes, polls) = (packing(0), content(POOLED_BYTES + 17), Cell::new(0));
        let migrated_file = put_old(&store, BLOB, &bytes);
        store.count(|| false).expect("counted");
        let stop = || {
            if polls.replace(polls.get() + 1) == step && !stops {
                assert!(store.delete(BLOB, COPY).expect("deleted"));
                put(&store, BLOB, NEW, &bytes).expect("stored");
            }
            stops && polls.get() > step
        };
        store.migrate_large(stop).expect("no error");
        if stops {
            expect_migrated(&store, &bytes, &migrated_file);
        }
        assert_eq!(store.head(BLOB).expect("it is there").copy_id, if stops { COPY } else { NEW });
        assert!(read_all(&store, BLOB).expect("sound") == bytes && store.damaged() == 0);
    }
}

#[test]
fn readers_see_no_damage_while_old_copies_are_packed_and_get_trailers() {
    let (dir, store) = packing(0);
    let bytes = |number: u128| content(number as usize * 100);
    for number in 1..=40 {
        put_old(&store, BlobId(number), &bytes(number));
    }
    store.close();
    let store = open_packing(dir.path(), 1_000);
    store.count(|| false).expect("counted");
    assert!(
        store.sidecar_leaves.contains((0, 0))
            && !store.sidecar_leaves.contains((0, 1))
            && !store.sidecar_leaves.contains((1, 0))
    );
    std::thread::scope(|scope| {
        let migration = scope.spawn(|| store.migrate(|| false));
        while !migration.is_finished() {
            (1..=40).for_each(|number| assert!(read_all(&store, BlobId(number)).expect("sound") == bytes(number)));
        }
    });
    assert_eq!(fs::read_dir(store.layout.leaf(0, 0)).expect("listed").count(), 30);
    assert_eq!((store.totals(), store.damaged()), ((82_000, 40), 0));
}
