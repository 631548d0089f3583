mod evidence;

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use ringmaster_protocol::batch::BatchedCopy;

const CHUNK: usize = trailer::CHUNK_BYTES as usize;
const BLOB: BlobId = BlobId(0xabcd_0000_0000_0000_0000_0000_0000_0001);
const COPY: CopyId = CopyId(7);

/// Values of `pack_below`: one packs nothing, and the other packs every copy that can be packed.
const PACK_THRESHOLDS: [u64; 2] = [0, 1 << 20];

pub(super) fn open_packing(dir: &Path, pack_below: u64) -> Arc<BlobStore> {
    BlobStore::open(dir, BlobStoreOptions { capacity: None, pack_below }, SharedClock::system())
        .expect("the store opens")
}

fn open(dir: &Path) -> Arc<BlobStore> {
    open_packing(dir, 0)
}

pub(super) fn packing(pack_below: u64) -> (TempDir, Arc<BlobStore>) {
    let dir = TempDir::new().expect("a temporary directory");
    let store = open_packing(dir.path(), pack_below);
    (dir, store)
}

fn fresh() -> (TempDir, Arc<BlobStore>) {
    packing(0)
}

/// Bytes without any regularity that a mistaken offset could hide in.
pub(super) fn content(size: usize) -> Vec<u8> {
    ringmaster_testkit::random::noise(1, size)
}

pub(super) fn put(
    store: &Arc<BlobStore>,
    blob_id: BlobId,
    copy_id: CopyId,
    bytes: &[u8],
) -> Result<DurableCopy, BlobStoreError> {
    let mut writer = store.begin(NewCopy { blob_id, copy_id, length: None, replaces: None })?;
    for piece in bytes.chunks(100_003) {
        writer.write(piece)?;
    }
    writer.commit()
}

fn read(store: &Arc<BlobStore>, blob_id: BlobId, range: &Range<u64>) -> Result<Vec<u8>, BlobStoreError> {
    store.read(blob_id)?.select(range).read_to_end().map(Vec::from)
}

pub(super) fn read_all(store: &Arc<BlobStore>, blob_id: BlobId) -> Result<Vec<u8>, BlobStoreError> {
    read(store, blob_id, &(0..u64::MAX))
}

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).expect("the directory is there").next().is_none()
}

pub(super) fn flip(path: &Path, byte: usize, bit: u8) {
    let mut bytes = fs::read(path).expect("the file is there");
    bytes[byte] ^= 1 << bit;
    fs::write(path, bytes).expect("the file is written");
}

pub(super) fn resize(path: &Path, length: u64) {
    fs::File::options().write(true).open(path).expect("opens").set_len(length).expect("resized");
}

/// An offset in the data or the trailer of the file of a blob of `size` bytes.
fn byte_of(size: usize, in_trailer: bool, at: prop::sample::Index) -> usize {
    if in_trailer { size + at.index(trailer::length_for(size as u64) as usize) } else { at.index(size) }
}

#[test]
fn blobs_of_all_sizes_round_trip() {
    // The last threshold puts some copies in packs and some in files.
    [0, 1 << 20, CHUNK as u64].into_iter().for_each(check_round_trip);
}

fn check_round_trip(pack_below: u64) {
    let (dir, store) = packing(pack_below);
    let sizes = [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 16 * CHUNK, 256 * CHUNK, 256 * CHUNK + 1, 300 * CHUNK + 17];
    for (number, size) in sizes.into_iter().enumerate() {
        let blob_id = BlobId(number as u128);
        let bytes = content(size);
        let stored = put(&store, blob_id, COPY, &bytes).expect("stored");
        assert_eq!(stored.record.size, size as u64);
        assert_eq!(stored.record.sha256, ringmaster_platform::hashing::sha256(&bytes));
        assert!(!stored.existed);
        assert_eq!(read_all(&store, blob_id).expect("read"), bytes);
        assert_eq!(store.head(blob_id).expect("there"), stored.record);
    }
    assert!(is_empty(&dir.path().join("tmp")));
    drop(store);
    let reopened = open_packing(dir.path(), pack_below);
    for (number, size) in sizes.into_iter().enumerate() {
        assert_eq!(read_all(&reopened, BlobId(number as u128)).expect("read"), content(size));
    }
    reopened.count(|| false).expect("counted");
    let usage = reopened.usage().expect("measured");
    assert_eq!((usage.blobs, usage.used), (sizes.len() as u64, sizes.iter().sum::<usize>() as u64));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn range_reads_match_the_content(
        size in prop_oneof![0..3 * CHUNK, 16 * CHUNK - 2..16 * CHUNK + 2, 30 * CHUNK..40 * CHUNK],
        ranges in prop::collection::vec((any::<prop::sample::Index>(), any::<prop::sample::Index>()), 8),
        pack_below in prop::sample::select(&PACK_THRESHOLDS[..]),
    ) {
        let (_dir, store) = packing(pack_below);
        let bytes = content(size);
        put(&store, BLOB, COPY, &bytes).expect("stored");
        for (one, other) in ranges {
            let (one, other) = (one.index(size + 1), other.index(size + 1));
            let (start, end) = (one.min(other), one.max(other));
            let part = read(&store, BLOB, &(start as u64..end as u64)).expect("read");
            prop_assert!(part == bytes[start..end], "{start}..{end} of {size}");
        }
    }

    #[test]
    fn no_flipped_bit_is_served(
        size in 1..5 * CHUNK,
        in_trailer in any::<bool>(),
        position in any::<prop::sample::Index>(),
        bit in 0_u8..8,
    ) {
        let (_dir, store) = fresh();
        let bytes = content(size);
        put(&store, BLOB, COPY, &bytes).expect("stored");
        flip(&store.layout.data(BLOB), byte_of(size, in_trailer, position), bit);
        let failure = read_all(&store, BLOB).expect_err("damaged");
        assert!(matches!(failure, BlobStoreError::Damaged { .. }), "{failure}");
        prop_assert!(store.damaged() > 0);
    }

    #[test]
    fn no_truncated_file_is_served(size in 1..5 * CHUNK, in_trailer in any::<bool>(), cut in any::<prop::sample::Index>()) {
        let (_dir, store) = fresh();
        put(&store, BLOB, COPY, &content(size)).expect("stored");
        resize(&store.layout.data(BLOB), byte_of(size, in_trailer, cut) as u64);
        assert!(matches!(read_all(&store, BLOB), Err(BlobStoreError::Damaged { .. })));
        assert!(matches!(store.head(BLOB), Err(BlobStoreError::Damaged { .. })));
    }
}

#[test]
fn read_stops_at_a_corrupt_chunk() {
    let (_dir, store) = fresh();
    let bytes = content(40 * CHUNK);
    put(&store, BLOB, COPY, &bytes).expect("stored");
    flip(&store.layout.data(BLOB), 20 * CHUNK + 5, 3);
    let mut reader = store.read(BLOB).expect("opens");
    let mut served = Vec::new();
    let failure = loop {
        let block = reader.next_block();
        served.extend_from_slice(&block.bytes);
        if let Some(failure) = block.failure {
            break failure;
        }
    };
    assert!(matches!(failure, BlobStoreError::Damaged { .. }));
    assert!(served == bytes[..20 * CHUNK]);
    let before = 3..20 * CHUNK as u64;
    assert!(read(&store, BLOB, &before).expect("good") == bytes[3..20 * CHUNK]);
    let after = 21 * CHUNK as u64..40 * CHUNK as u64;
    assert!(read(&store, BLOB, &after).expect("good") == bytes[21 * CHUNK..]);
}

#[test]
fn two_swapped_pages_of_checksums_are_noticed() {
    let (_dir, store) = fresh();
    put(&store, BLOB, COPY, &content(512 * CHUNK)).expect("stored");
    let path = store.layout.data(BLOB);
    let mut bytes = fs::read(&path).expect("there");
    let end = bytes.len() - trailer::RECORD_BYTES;
    let pages = &mut bytes[512 * CHUNK..end];
    pages.rotate_left(pages.len() / 2);
    fs::write(&path, bytes).expect("written");
    assert!(matches!(read_all(&store, BLOB), Err(BlobStoreError::Damaged { .. })));
}

#[test]
fn repeated_put_is_idempotent_and_another_copy_conflicts() {
    PACK_THRESHOLDS.into_iter().for_each(check_repeated_put);
}

fn check_repeated_put(pack_below: u64) {
    let (_dir, store) = packing(pack_below);
    store.count(|| false).expect("counted");
    let first = put(&store, BLOB, COPY, b"bytes").expect("stored");
    let again = put(&store, BLOB, COPY, b"bytes").expect("the same");
    assert!(again.existed);
    assert_eq!(again.record, first.record);
    assert!(matches!(put(&store, BLOB, COPY, b"other"), Err(BlobStoreError::Conflict(COPY))));
    assert!(matches!(put(&store, BLOB, CopyId(8), b"bytes"), Err(BlobStoreError::Conflict(COPY))));
    assert!(!store.delete(BLOB, CopyId(8)).expect("no error"), "a late delete hits no other copy");
    assert_eq!(read_all(&store, BLOB).expect("still there"), b"bytes");
    assert!(store.delete(BLOB, COPY).expect("deleted"));
    assert!(!store.delete(BLOB, COPY).expect("no error"));
    assert!(matches!(store.head(BLOB), Err(BlobStoreError::Missing)));
    put(&store, BLOB, CopyId(8), b"other").expect("the first is gone");
    let usage = store.usage().expect("measured");
    assert_eq!((usage.blobs, usage.used), (1, 5));
}

#[test]
fn each_copy_of_a_batch_has_its_own_outcome() {
    // The last threshold puts some copies in packs and some in files.
    for pack_below in [0, 1 << 20, CHUNK as u64] {
        let (_dir, store) = packing(pack_below);
        put(&store, BlobId(3), CopyId(9), b"another").expect("stored");
        let batch: Vec<BatchedCopy> = (0..8)
            .map(|id| (id, content(id as usize * CHUNK / 4)))
            .map(|(id, bytes)| BatchedCopy { blob_id: BlobId(id << 120 | id), copy_id: COPY, bytes: bytes.into() })
            .chain([BatchedCopy { blob_id: BlobId(3), copy_id: COPY, bytes: content(9).into() }])
            .collect();
        for existed in [false, true] {
            let packed = store.store_packed(&batch).into_iter().zip(&batch);
            let mut outcomes: Vec<_> =
                packed.map(|(packed, copy)| packed.unwrap_or_else(|| store.store_unpacked(copy))).collect();
            assert!(matches!(outcomes.pop(), Some(Err(BlobStoreError::Conflict(CopyId(9))))));
            for (outcome, copy) in outcomes.into_iter().zip(&batch) {
                let stored = outcome.expect("stored");
                assert_eq!((stored.existed, stored.record.copy_id), (existed, COPY));
                assert_eq!(stored.record.sha256, ringmaster_platform::hashing::sha256(&copy.bytes));
                assert_eq!(read_all(&store, copy.blob_id).expect("read"), copy.bytes);
            }
        }
    }
}

/// The batches need the same locks in different orders, and single puts run between them.
#[test]
fn concurrent_batches_do_not_deadlock() {
    let (_dir, store) = packing(1 << 20);
    std::thread::scope(|scope| {
        for thread in 0..6_u128 {
            let store = &store;
            scope.spawn(move || {
                for round in 0..20_u128 {
                    let id =
                        |at: u128| BlobId(((at * 37 + thread * 11) % 256) << 120 | thread << 32 | round << 16 | at);
                    let copy = |at| BatchedCopy { blob_id: id(at), copy_id: COPY, bytes: content(100).into() };
                    let batch: Vec<_> = (0..40).map(copy).collect();
                    assert!(store.store_packed(&batch).iter().all(|outcome| matches!(outcome, Some(Ok(_)))));
                    put(store, id(100), COPY, b"alone").expect("stored");
                }
            });
        }
    });
    assert_eq!(store.totals().1, 6 * 20 * 41);
}

#[test]
fn a_dropped_writer_leaves_nothing() {
    let (dir, store) = fresh();
    let mut writer =
        store.begin(NewCopy { blob_id: BLOB, copy_id: COPY, length: Some(9_000_000), replaces: None }).expect("begun");
    writer.write(&content(3_000_000)).expect("written");
    assert!(!is_empty(&dir.path().join("tmp")));
    drop(writer);
    assert!(is_empty(&dir.path().join("tmp")));
    assert!(matches!(store.head(BLOB), Err(BlobStoreError::Missing)));
    assert_eq!(store.in_flight.load(Ordering::Relaxed), 0);
}

/// The file of a finished copy, brought into each state that a crash can leave behind.
#[test]
fn crash_leaves_a_complete_copy_or_none() {
    let states = [
        // Description, whether a copy is in place, and the bytes that the file in `tmp` lacks.
        ("among the bytes", false, 1000),
        ("in the trailer", false, 50),
        ("before the rename", false, 0),
        ("a copy in place and another attempt under way", true, 0),
    ];
    for (what, placed, lacking) in states {
        let (dir, store) = fresh();
        put(&store, BLOB, COPY, &content(CHUNK + 1)).expect("stored");
        let (path, left) = (store.layout.data(BLOB), store.layout.temporary(BLOB, COPY, 5));
        resize(&left, fs::copy(&path, &left).expect("copied") - lacking);
        if !placed {
            fs::remove_file(path).expect("removed");
        }
        drop(store);
        let store = open(dir.path());
        store.count(|| false).expect("counted");
        assert!(is_empty(&dir.path().join("tmp")), "{what}");
        if placed {
            assert_eq!(read_all(&store, BLOB).expect(what).len(), CHUNK + 1);
            continue;
        }
        assert!(matches!(store.head(BLOB), Err(BlobStoreError::Missing)), "{what}");
        assert_eq!(store.usage().expect("measured").blobs, 0, "{what}");
        put(&store, BLOB, CopyId(9), b"anew").expect(what);
        assert_eq!(read_all(&store, BLOB).expect(what), b"anew");
    }
}

#[test]
fn resized_file_is_damaged_retained_and_replaceable() {
    for length in [0, 5, 6 + trailer::length_for(5), 100_000] {
        let (dir, store) = fresh();
        put(&store, BLOB, COPY, b"bytes").expect("stored");
        resize(&store.layout.data(BLOB), length);
        drop(store);
        let store = open(dir.path());
        store.count(|| false).expect("counted");
        assert!(matches!(read_all(&store, BLOB), Err(BlobStoreError::Damaged { .. })));
        assert!(store.layout.data(BLOB).exists(), "what may still be saved is not removed");
        let (listed, _) = store.list(None, 10).expect("listed");
        assert_eq!(listed, [ListedBlob { blob_id: BLOB, size: 5, record: None }]);
        put(&store, BLOB, CopyId(8), b"mended").expect("gives way");
        assert_eq!(read_all(&store, BLOB).expect("read"), b"mended");
        assert_eq!(store.totals(), (6, 1));
    }
}

#[test]
fn deleting_a_grown_unindexed_file_subtracts_only_its_counted_size() {
    let (_dir, store) = fresh();
    put(&store, BLOB, COPY, b"bytes").expect("stored");
    store.packs.update_file_rows(&[(BLOB, None)]);
    store.count(|| false).expect("counted");
    assert_eq!(store.totals(), (5, 1));
    resize(&store.layout.data(BLOB), 100_000);
    assert!(store.delete(BLOB, COPY).expect("deleted"));
    assert_eq!(store.totals(), (0, 0));
}

#[test]
fn a_newer_trailer_is_not_taken_for_damage() {
    let (_dir, store) = fresh();
    put(&store, BLOB, COPY, b"bytes").expect("stored");
    let path = store.layout.data(BLOB);
    let mut bytes = fs::read(&path).expect("there");
    let record = bytes.last_chunk_mut::<{ trailer::RECORD_BYTES }>().expect("a record");
    let (body, crc) = record.split_at_mut(trailer::RECORD_BYTES - 4);
    body[7] = 2;
    crc.copy_from_slice(&crc32c::crc32c(body).to_be_bytes());
    fs::write(&path, bytes).expect("written");
    assert!(matches!(store.head(BLOB), Err(BlobStoreError::Newer(2))));
    assert!(matches!(put(&store, BLOB, CopyId(8), b"other"), Err(BlobStoreError::Newer(2))));
    assert!(matches!(store.delete(BLOB, COPY), Err(BlobStoreError::Newer(2))));
}

#[test]
fn listings_are_sorted_and_paged() {
    let (_dir, store) = packing(1);
    let mut ids: Vec<BlobId> =
        (0..60_u128).map(|n| BlobId(n.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))).collect();
    ids.extend([BlobId(u128::MAX), BlobId(u128::MAX - 1)]);
    for (number, id) in ids.iter().enumerate() {
        put(&store, *id, COPY, if number % 2 == 0 { b"x" } else { b"in files" }).expect("stored");
    }
    ids.sort_unstable();
    for limit in [1, 7, 62, 1000] {
        let mut seen = Vec::new();
        let mut after = None;
        loop {
            let (page, more) = store.list(after, limit).expect("listed");
            assert!(page.len() <= limit);
            seen.extend(page.iter().map(|listed| listed.blob_id));
            after = page.last().map(|last| last.blob_id);
            if !more {
                break;
            }
        }
        assert_eq!(seen, ids);
    }
}

#[test]
fn enforces_the_configured_capacity() {
    PACK_THRESHOLDS.into_iter().for_each(check_capacity_limit);
}

fn check_capacity_limit(pack_below: u64) {
    let dir = TempDir::new().expect("a temporary directory");
    let space = BlobStoreOptions { capacity: Some(1000), pack_below };
    let store = BlobStore::open(dir.path(), space, SharedClock::system()).expect("opens");
    store.count(|| false).expect("counted");
    assert_eq!(store.usage().expect("measured").capacity, 1000);
    put(&store, BlobId(1), COPY, &[1; 600]).expect("fits");
    assert!(matches!(put(&store, BlobId(2), COPY, &[1; 600]), Err(BlobStoreError::Full)));
    let announced = store.begin(NewCopy { blob_id: BlobId(2), copy_id: COPY, length: Some(600), replaces: None });
    assert!(matches!(announced, Err(BlobStoreError::Full)));
    put(&store, BlobId(3), COPY, &[1; 300]).expect("fits");
    assert!(store.delete(BlobId(1), COPY).expect("deleted"));
    put(&store, BlobId(2), COPY, &[1; 600]).expect("fits now");
    assert!(is_empty(&dir.path().join("tmp")));
    store.close();
    // After a stop, then after a crash; nothing is counted yet.
    for _ in 0..2 {
        let store = BlobStore::open(dir.path(), space, SharedClock::system()).expect("opens");
        assert!(matches!(put(&store, BlobId(4), COPY, &[1; 600]), Err(BlobStoreError::Full)));
    }
}

#[test]
fn reader_sees_complete_copies_during_puts_and_deletes() {
    PACK_THRESHOLDS.into_iter().for_each(check_concurrent_reads);
}

fn check_concurrent_reads(pack_below: u64) {
    let (_dir, store) = packing(pack_below);
    let copies: Vec<Vec<u8>> = (0..2_u8).map(|n| content(2 * CHUNK).iter().map(|byte| byte ^ n).collect()).collect();
    let done = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let mut met = 0;
            while !done.load(Ordering::Relaxed) {
                match read_all(&store, BLOB) {
                    Ok(bytes) => {
                        assert!(copies.contains(&bytes));
                        met += 1;
                    }
                    Err(BlobStoreError::Missing) => {}
                    Err(error) => panic!("{error}"),
                }
            }
            met
        });
        // From 1: the id 0 names no copy.
        for round in 1..=60 {
            let copy_id = CopyId(round);
            put(&store, BLOB, copy_id, &copies[(round % 2) as usize]).expect("stored");
            assert!(store.delete(BLOB, copy_id).expect("deleted"));
        }
        done.store(true, Ordering::Relaxed);
        assert!(reader.join().expect("no panic") > 0);
    });
    assert_eq!(store.damaged(), 0);
}
