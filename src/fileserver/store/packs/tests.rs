mod examination;
pub(super) mod faults;
mod restored;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use tempfile::TempDir;

use super::super::disk::UsableDiskSpace;
use super::segments::segment_bytes;
use super::*;
use ringmaster_types::CopyId;

/// Copies by the number of their blob.
type Copies = BTreeMap<u32, Vec<u8>>;

fn open(dir: &Path) -> PackStore {
    PackStore::open(dir, [7; 16], &crate::store::SyncFence::default()).expect("they open")
}

fn blob(number: u32) -> BlobId {
    BlobId(u128::from(number) << 100 | 1)
}

fn content(number: u32, size: usize) -> Vec<u8> {
    (0..size).map(|at| (at as u32).wrapping_mul(0x9E37_79B9).wrapping_add(number) as u8).collect()
}

fn put(packs: &PackStore, number: u32, bytes: &[u8]) {
    put_as(packs, number, u128::from(number) + 1, bytes);
}

fn put_as(packs: &PackStore, number: u32, copy_id: u128, bytes: &[u8]) {
    let copy = CopyRecord {
        blob_id: blob(number),
        copy_id: CopyId(copy_id),
        size: bytes.len() as u64,
        sha256: ringmaster_platform::hashing::sha256(bytes),
        stored_at_wall_ms: 5,
    };
    let outcome = packs.put(&copy, bytes).expect("it is written");
    packs.wait_durable(&outcome).expect("it is durable");
}

fn delete(packs: &PackStore, number: u32) -> bool {
    let outcome = packs.delete(blob(number)).expect("the index answers");
    outcome.is_some_and(|outcome| packs.wait_durable(&outcome).is_ok())
}

fn compact(packs: &PackStore, mut damaged: impl FnMut(&CopyRecord)) {
    while packs.compact(&disk_with(DISK), |_| (), &mut damaged).expect("cleared up") {}
}

const DISK: u64 = 1 << 30;

const fn disk_with(free: u64) -> UsableDiskSpace {
    UsableDiskSpace { total: DISK, free, read_only: false }
}

fn read(packs: &PackStore, number: u32) -> Option<Result<Vec<u8>, String>> {
    let found = packs.find(blob(number)).expect("the index answers")?;
    Some(found.read(false).map(|bytes| bytes.to_vec()))
}

#[track_caller]
fn assert_holds(packs: &PackStore, copies: &Copies) {
    for (number, bytes) in copies {
        assert!(read(packs, *number) == Some(Ok(bytes.clone())), "copy {number}");
    }
    let ids: Vec<_> = copies.keys().map(|number| blob(*number)).collect();
    let listed = packs.copies(&(0..=u128::MAX)).expect("listed");
    assert_eq!(listed.into_iter().map(|(id, _)| id).collect::<Vec<_>>(), ids);
    let bytes = copies.values().map(|bytes| bytes.len() as u64).sum();
    assert_eq!(packs.totals(), (bytes, copies.len() as u64));
}

fn put_range(packs: &PackStore, numbers: std::ops::Range<u32>) -> Copies {
    let mut copies = Copies::new();
    for number in numbers {
        let bytes = content(number, number as usize * 37 % 3000);
        put(packs, number, &bytes);
        copies.insert(number, bytes);
    }
    copies
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(dir.join(hex::encode([7; 16])))
        .expect("they are there")
        .map(|entry| entry.expect("listed").path())
        .collect();
    files.sort();
    files
}

fn copy_all(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("made");
    for entry in fs::read_dir(from).expect("listed") {
        let entry = entry.expect("listed");
        fs::copy(entry.path(), to.join(entry.file_name())).expect("copied");
    }
}

fn flip(file: &Path, byte: usize) {
    let mut bytes = fs::read(file).expect("read");
    bytes[byte] ^= 0x10;
    fs::write(file, bytes).expect("written");
}

/// The end of a segment's last record. No record in these tests ends with a zero byte.
fn end(segment: &[u8]) -> usize {
    segment.len() - segment.iter().rev().take_while(|byte| **byte == 0).count()
}

/// A power cut can leave the unsynced index in any earlier state, or corrupt.
#[test]
fn acknowledged_copies_survive_any_index_state() {
    let dir = TempDir::new().expect("a temporary directory");
    let (index, earlier) = (dir.path().join("index"), dir.path().join("earlier"));
    let packs = open(dir.path());
    let mut copies = put_range(&packs, 0..40);
    drop(packs);
    copy_all(&index, &earlier);
    let packs = open(dir.path());
    copies.extend(put_range(&packs, 40..80));
    for number in [3, 50, 79] {
        assert!(delete(&packs, number));
        assert!(!delete(&packs, number));
        copies.remove(&number);
    }
    assert_holds(&packs, &copies);
    drop(packs);

    for what in ["as it was", "an earlier one", ".sst", ".log", "MANIFEST", "none"] {
        match what {
            "an earlier one" => {
                fs::remove_dir_all(&index).expect("removed");
                copy_all(&earlier, &index);
            }
            "none" => fs::remove_dir_all(&index).expect("removed"),
            "as it was" => {}
            damaged => {
                let files = fs::read_dir(&index).expect("listed").map(|entry| entry.expect("listed"));
                let files = files.filter(|file| file.file_name().to_string_lossy().contains(damaged));
                let files = files.map(|file| (file.path(), file.metadata().expect("there").len() as usize));
                let files: Vec<_> = files.filter(|(_, length)| *length > 0).collect();
                assert!(!files.is_empty(), "there is no {damaged}");
                files.iter().for_each(|(path, length)| flip(path, length / 2));
            }
        }
        let packs = open(dir.path());
        assert_holds(&packs, &copies);
        put(&packs, 1000, b"more");
        assert!(delete(&packs, 1000), "{what}");
        compact(&packs, |_| {});
        assert_holds(&packs, &copies);
    }
}

/// The copies in removed segments are reported as gone, and later records must not be attributed to an old segment.
#[test]
fn removed_segments_do_not_affect_later_ones() {
    let dir = TempDir::new().expect("a temporary directory");
    for _ in 0..3 {
        put_range(&open(dir.path()), 0..5);
    }
    segments(dir.path()).iter().for_each(|segment| fs::remove_file(segment).expect("removed"));
    let packs = open(dir.path());
    assert_holds(&packs, &Copies::new());
    put(&packs, 100, b"later");
    assert!(delete(&packs, 100));
    compact(&packs, |_| {});
    put(&packs, 101, b"later still");
    drop(packs);
    assert_eq!(read(&open(dir.path()), 101), Some(Ok(b"later still".to_vec())));
}

/// The segments are missing at one start, as during an incomplete restore.
#[test]
fn segments_that_are_put_back_harm_no_later_copy_and_are_found_by_a_rebuilt_index() {
    let (dir, aside) = (TempDir::new().expect("a temporary directory"), TempDir::new().expect("another"));
    let mut copies = put_range(&open(dir.path()), 0..5);
    let moved = segments(dir.path());
    let aside = |segment: &Path| aside.path().join(segment.file_name().expect("a name"));
    moved.iter().for_each(|segment| fs::rename(segment, aside(segment)).expect("moved"));
    let later = put_range(&open(dir.path()), 100..105);
    for segment in &moved {
        assert!(!segment.exists(), "the number of {} was reused", segment.display());
        fs::rename(aside(segment), segment).expect("moved back");
    }
    let packs = open(dir.path());
    for (number, bytes) in &later {
        assert!(read(&packs, *number) == Some(Ok(bytes.clone())), "copy {number}");
    }
    drop(packs);
    fs::remove_dir_all(dir.path().join("index")).expect("removed");
    copies.extend(later);
    assert_holds(&open(dir.path()), &copies);
}

/// A read or a scrub also detects a segment that is removed while the process runs.
#[test]
fn detects_a_removed_segment() {
    let dir = TempDir::new().expect("a temporary directory");
    let packs = open(dir.path());
    put_range(&packs, 0..5);
    segments(dir.path()).iter().for_each(|segment| fs::remove_file(segment).expect("removed"));
    assert!(matches!(packs.find(blob(1)), Err(BlobStoreError::Damaged { .. })));
    let mut damaged = Vec::new();
    let swept = packs.scrub_segment(None, u32::MAX, |copy| damaged.push(copy.blob_id)).expect("read").expect("one");
    assert_eq!((swept.damaged, damaged.len()), (5, 5));
}

#[test]
fn compacts_more_when_space_is_scarce() {
    const SIZE: usize = 128 << 10;
    let dir = TempDir::new().expect("a temporary directory");
    let packs = open(dir.path());
    (0..600).for_each(|number| put(&packs, number, &content(number, SIZE)));
    assert!((0..600).filter(|number| number % 10 < 3).all(|number| delete(&packs, number)));
    compact(&packs, |_| {});
    let took = || segments(dir.path()).iter().map(|file| fs::metadata(file).expect("there").len()).sum::<u64>();
    let before = took();
    while packs.compact(&disk_with(20 << 20), |_| (), |_| {}).expect("cleared up") {}
    assert_eq!(took(), before, "nothing is moved that might not find room, or take that of deletions");
    while packs.compact(&disk_with(DISK / 12), |_| (), |_| {}).expect("cleared up") {}
    let (after, left) = (took(), 420 * SIZE as u64);
    assert!(before > left * 4 / 3 && after < left * 4 / 3, "{before} and {after} bytes for {left}");
    assert_holds(
        &packs,
        &(0..600).filter(|number| number % 10 >= 3).map(|number| (number, content(number, SIZE))).collect(),
    );
}

#[test]
fn ignores_a_torn_last_record() {
    let dir = TempDir::new().expect("a temporary directory");
    let packs = open(dir.path());
    let copies = put_range(&packs, 1..20);
    put(&packs, 20, &content(20, 500));
    drop(packs);
    let segment = segments(dir.path()).pop().expect("one");
    let whole = fs::read(&segment).expect("read");
    let end = end(&whole);
    for cut in [1, 400, 500, 550] {
        let mut zeros = whole.clone();
        zeros[end - cut..].fill(0);
        for left in [&zeros[..], &whole[..end - cut]] {
            fs::write(&segment, left).expect("written");
            fs::remove_dir_all(dir.path().join("index")).expect("removed");
            assert_holds(&open(dir.path()), &copies);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn corrupt_byte_damages_only_one_copy(position in any::<prop::sample::Index>(), without_index in any::<bool>()) {
        let dir = TempDir::new().expect("a temporary directory");
        let packs = open(dir.path());
        let copies = put_range(&packs, 1..30);
        drop(packs);
        let segment = segments(dir.path()).pop().expect("one");
        flip(&segment, position.index(end(&fs::read(&segment).expect("read"))));
        if without_index {
            fs::remove_dir_all(dir.path().join("index")).expect("removed");
        }
        let packs = open(dir.path());
        let bad = copies.iter().filter(|(number, bytes)| read(&packs, **number) != Some(Ok(bytes.to_vec())));
        prop_assert_eq!(bad.count(), 1);
    }
}

/// A user uploads the bytes of a record, and the header that precedes them is damaged.
#[test]
fn content_is_not_mistaken_for_a_record() {
    let dir = TempDir::new().expect("a temporary directory");
    let packs = open(dir.path());
    put(&packs, 1, b"deleted");
    assert!(delete(&packs, 1));
    let record = fs::read(&segments(dir.path())[0]).expect("read")[..HEADER_BYTES + 7].to_vec();
    put(&packs, 2, &record);
    drop(packs);
    flip(&segments(dir.path())[0], 2 * HEADER_BYTES + 7 + 20);
    fs::remove_dir_all(dir.path().join("index")).expect("removed");
    assert_holds(&open(dir.path()), &Copies::new());
}

#[test]
fn reclaims_the_space_of_deleted_copies() {
    const SIZE: usize = 128 << 10;
    let dir = TempDir::new().expect("a temporary directory");
    let packs = open(dir.path());
    let mut copies = Copies::new();
    for number in 0..600 {
        let bytes = content(number, SIZE);
        put(&packs, number, &bytes);
        copies.insert(number, bytes);
    }
    assert!(segments(dir.path()).len() >= 3);
    let bad = 5;
    for number in (0..600).filter(|number| number % 10 != 0 && *number != bad) {
        assert!(delete(&packs, number));
        copies.remove(&number);
    }
    flip(&segments(dir.path())[0], HEADER_BYTES * 6 + SIZE * 5 + 1000);
    let mut damaged = Vec::new();
    compact(&packs, |copy| damaged.push(copy.blob_id));
    assert_eq!(damaged, [blob(bad)], "it stays where it is, and is told of");
    assert!(matches!(read(&packs, bad), Some(Err(_))));
    assert!(delete(&packs, bad));
    copies.remove(&bad);
    compact(&packs, |copy| damaged.push(copy.blob_id));
    let left: u64 = segments(dir.path()).iter().map(|file| fs::metadata(file).expect("there").len()).sum();
    assert!(left < 2 * segment_bytes(), "{left} bytes for {}", copies.len() * SIZE);
    assert_holds(&packs, &copies);
    drop(packs);
    assert_holds(&open(dir.path()), &copies);
    fs::remove_dir_all(dir.path().join("index")).expect("removed");
    assert_holds(&open(dir.path()), &copies);
}

#[test]
fn stores_all_concurrent_puts() {
    let dir = TempDir::new().expect("a temporary directory");
    let packs = open(dir.path());
    std::thread::scope(|scope| {
        for thread in 0..16 {
            let packs = &packs;
            scope.spawn(move || {
                for number in (thread * 40)..(thread * 40 + 40) {
                    put(packs, number, &content(number, 2000));
                    if number % 4 == 0 {
                        assert!(delete(packs, number));
                    }
                }
            });
        }
    });
    let copies = (0..640).filter(|number| number % 4 != 0).map(|number| (number, content(number, 2000))).collect();
    assert_holds(&packs, &copies);
    drop(packs);
    fs::remove_dir_all(dir.path().join("index")).expect("removed");
    assert_holds(&open(dir.path()), &copies);
}

/// A blob is deleted and stored again as another copy. Compaction moves that copy and drops the deletion record of the
/// first.
#[test]
fn a_copy_that_came_back_and_was_moved_outlives_the_index() {
    let dir = TempDir::new().expect("a temporary directory");
    // Each opening begins a segment.
    let packs = open(dir.path());
    put_as(&packs, 50, 1, b"the first copy");
    put(&packs, 7, b"it is damaged, and keeps its segment from being cleared away");
    drop(packs);
    flip(&segments(dir.path())[0], 2 * HEADER_BYTES + 20);
    let packs = open(dir.path());
    assert!(delete(&packs, 50));
    put_as(&packs, 50, 2, b"the second copy");
    drop(packs);
    let packs = open(dir.path());
    put(&packs, 51, b"behind it all");
    compact(&packs, |_| {});
    assert_eq!(segments(dir.path()).len(), 2, "the first and the last are left");
    drop(packs);
    fs::remove_dir_all(dir.path().join("index")).expect("removed");
    let packs = open(dir.path());
    assert_holds(&packs, &Copies::from([(50, b"the second copy".to_vec()), (51, b"behind it all".to_vec())]));
    assert_eq!(packs.head(blob(50)).expect("known").map(|copy| copy.copy_id), Some(CopyId(2)));
}

#[test]
fn rebuilds_a_large_index_in_the_background() {
    let dir = TempDir::new().expect("a temporary directory");
    let mut copies = Copies::new();
    for round in 0..10 {
        copies.extend(put_range(&open(dir.path()), round * 10..round * 10 + 10));
    }
    fs::remove_dir_all(dir.path().join("index")).expect("removed");
    let packs = open(dir.path());
    assert!(packs.is_index_lost());
    assert!(matches!(packs.find(blob(1)), Err(BlobStoreError::Unready)));
    assert!(matches!(packs.copies(&(0..=u128::MAX)), Err(BlobStoreError::Unready)), "no copy is said to be missing");
    compact(&packs, |_| {});
    assert_holds(&packs, &copies);
    drop(packs);
    assert_holds(&open(dir.path()), &copies);
}

#[test]
fn scrub_finds_damage_in_unread_copies() {
    let dir = TempDir::new().expect("a temporary directory");
    let packs = open(dir.path());
    let copies = put_range(&packs, 1..40);
    assert!(delete(&packs, 39));
    let segment = segments(dir.path()).pop().expect("one");
    let at = |number: u32| {
        HEADER_BYTES * number as usize + (1..=number).map(|before| before as usize * 37 % 3000).sum::<usize>()
    };
    // Damage the data of one copy and the header of another.
    flip(&segment, at(10) - 1);
    flip(&segment, at(20) + 5);
    let mut damaged = Vec::new();
    let swept = packs.scrub_segment(None, u32::MAX, |copy| damaged.push(copy.blob_id)).expect("read").expect("one");
    damaged.sort_unstable();
    assert_eq!(damaged, [blob(10), blob(21)]);
    assert_eq!((swept.copies, swept.damaged), (copies.len() as u64 - 1, 2));
    assert_eq!(packs.scrub_segment(Some(swept.segment), u32::MAX, |_| ()).expect("read"), None);
}

/// A copy is invisible until it is durable, and an operation on its blob can wait for that.
#[test]
fn operations_wait_for_a_pending_write() {
    let dir = TempDir::new().expect("a temporary directory");
    let packs = open(dir.path());
    let copy = CopyRecord {
        blob_id: blob(7),
        copy_id: CopyId(1),
        size: 5,
        sha256: ringmaster_platform::hashing::sha256(b"bytes"),
        stored_at_wall_ms: 5,
    };
    packs.put(&copy, b"bytes").expect("written");
    assert_eq!(packs.head(blob(7)).expect("known"), None, "not before it is durable");
    packs.wait_for_blob(blob(7));
    assert_eq!(packs.head(blob(7)).expect("known"), Some(copy));
}

#[test]
fn a_segment_of_a_newer_format_is_refused_and_nothing_is_lost() {
    let dir = TempDir::new().expect("a temporary directory");
    let copies = put_range(&open(dir.path()), 0..10);
    let newer = segments(dir.path())[0].with_file_name("00000002.2");
    std::fs::write(&newer, "whatever it has").expect("written");
    let refused = PackStore::open(dir.path(), [0; 16], &crate::store::SyncFence::default())
        .err()
        .expect("it is refused")
        .to_string();
    assert!(refused.contains("00000002.2") && refused.contains("start the release that wrote it"), "{refused}");
    std::fs::remove_file(newer).expect("it is still there");
    assert_holds(&open(dir.path()), &copies);
}
