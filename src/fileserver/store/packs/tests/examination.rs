//! Segments that are missing, unreadable or incomplete for a while.

use std::sync::atomic::Ordering;

use super::faults::Unreadable;
use super::*;

/// Two segments. Returns the folder, the first segment and the copies in each.
fn two_segments() -> (TempDir, PathBuf, Copies, Copies) {
    let root = TempDir::new().expect("a temporary directory");
    let first = put_range(&open(&packs_in(&root)), 1..40);
    let second = put_range(&open(&packs_in(&root)), 100..105);
    let segment = segments(&packs_in(&root)).remove(0);
    (root, segment, first, second)
}

fn packs_in(root: &TempDir) -> PathBuf {
    root.path().join("packs")
}

fn open_without_index(root: &TempDir) -> PackStore {
    fs::remove_dir_all(packs_in(root).join("index")).expect("removed");
    open(&packs_in(root))
}

fn both(first: &Copies, second: &Copies) -> Copies {
    first.clone().into_iter().chain(second.clone()).collect()
}

#[test]
fn a_segment_that_was_missing_at_a_start_counts_again() {
    for is_restarted in [true, false] {
        let (root, segment, first, second) = two_segments();
        let aside = root.path().join("aside");
        fs::rename(&segment, &aside).expect("moved");
        let mut packs = open(&packs_in(&root));
        assert_holds(&packs, &second);
        fs::rename(&aside, &segment).expect("moved back");
        if is_restarted {
            drop(packs);
            packs = open(&packs_in(&root));
            assert_holds(&packs, &both(&first, &second));
        }
        compact(&packs, |copy| panic!("{copy:?} is not damaged"));
        assert_holds(&packs, &both(&first, &second));
        assert!(!segment.exists(), "it is compacted like any other");
    }
}

#[test]
fn a_segment_that_is_put_back_does_not_overrule_newer_copies() {
    let (root, segment, mut first, second) = two_segments();
    let aside = root.path().join("aside");
    fs::rename(&segment, &aside).expect("moved");
    let packs = open(&packs_in(&root));
    put_as(&packs, 5, 777, b"repaired");
    fs::rename(&aside, &segment).expect("moved back");
    compact(&packs, |_| {});
    first.insert(5, b"repaired".to_vec());
    assert_holds(&packs, &both(&first, &second));
}

#[test]
fn a_segment_that_was_unreadable_while_the_index_was_rebuilt_is_retained_and_counts_again() {
    for bytes in [0..u64::MAX, 0..1, 9000..9001, 20_000..u64::MAX] {
        let (root, segment, first, second) = two_segments();
        let fault = Unreadable::new(&segment, bytes.clone());
        let packs = open_without_index(&root);
        compact(&packs, |_| {});
        assert!(segment.exists() && packs.damaged_segments() == 1, "{bytes:?}");
        drop(packs);
        let packs = open(&packs_in(&root));
        compact(&packs, |_| {});
        assert!(segment.exists() && packs.damaged_segments() == 1, "{bytes:?} after a restart");

        drop(fault);
        packs.check_segments().expect("checked");
        compact(&packs, |_| {});
        assert_holds(&packs, &both(&first, &second));
        assert!(!segment.exists() && packs.damaged_segments() == 0, "{bytes:?}");
    }
}

#[test]
fn a_half_restored_segment_counts_in_full_once_it_is_complete() {
    for length in [0, 50, 10_000] {
        let (root, segment, first, second) = two_segments();
        let complete = fs::read(&segment).expect("read");
        fs::write(&segment, &complete[..length]).expect("written");
        let packs = open_without_index(&root);
        compact(&packs, |_| {});
        assert!(segment.exists(), "{length} bytes");
        fs::write(&segment, &complete).expect("written");
        drop(packs);
        let packs = open(&packs_in(&root));
        packs.check_segments().expect("checked");
        compact(&packs, |_| {});
        assert_holds(&packs, &both(&first, &second));
    }
}

#[test]
fn a_retained_segment_is_deleted_only_when_it_is_released() {
    let (root, segment, mut first, second) = two_segments();
    flip(&segment, HEADER_BYTES + 5);
    first.remove(&1);
    let packs = open_without_index(&root);
    release_segment(&segment, false).expect("it is a segment");
    compact(&packs, |_| {});
    assert!(segment.exists() && packs.damaged_segments() == 1);

    // The segment that is being written to is never compacted, so only a release could remove it.
    first.extend(put_range(&packs, 200..201));
    let sound = segments(&packs_in(&root)).pop().expect("the newest");
    for file in [&segment, &sound] {
        release_segment(file, true).expect("requested");
    }
    compact(&packs, |_| {});
    assert!(!segment.exists() && sound.exists() && packs.damaged_segments() == 0);
    assert_holds(&packs, &both(&first, &second));
    assert!(release_segment(&segment, true).expect_err("it is gone").to_string().contains("does not exist"));
    let error = release_segment(&packs_in(&root).join("reserve"), true).expect_err("another file");
    assert!(error.to_string().contains("is not a pack segment"), "{error}");
}

#[test]
fn a_record_torn_by_a_crash_does_not_retain_its_segment() {
    let dir = TempDir::new().expect("a temporary directory");
    let mut copies = put_range(&open(dir.path()), 1..10);
    let segment = segments(dir.path()).remove(0);
    let mut bytes = fs::read(&segment).expect("read");
    let behind = copies.values().map(|copy| HEADER_BYTES + copy.len()).sum();
    bytes.copy_within(..40, behind);
    fs::write(&segment, bytes).expect("written");
    let packs = open(dir.path());
    copies.extend(put_range(&packs, 20..22));
    compact(&packs, |_| {});
    assert!(!segment.exists() && packs.damaged_segments() == 0);
    assert_holds(&packs, &copies);
}

#[test]
fn an_older_version_of_a_segment_is_noticed_without_a_scrub() {
    let dir = TempDir::new().expect("a temporary directory");
    let packs = open(dir.path());
    put_range(&packs, 1..5);
    let segment = segments(dir.path()).remove(0);
    let older = fs::read(&segment).expect("read");
    put_range(&packs, 5..7);
    drop(packs);
    fs::write(&segment, older).expect("written");
    let mut damaged = Vec::new();
    compact(&open(dir.path()), |copy| damaged.push(copy.blob_id));
    assert_eq!(damaged, [blob(5), blob(6)]);
}

#[test]
fn the_rows_of_an_earlier_release_are_counted_down_as_before() {
    let (root, segment, first, second) = two_segments();
    open(&packs_in(&root)).index.change_row(1, |live| SegmentUsage { coverage: None, ..live });
    let packs = open(&packs_in(&root));
    assert_eq!(packs.index.live(1).coverage, None);
    compact(&packs, |_| {});
    assert!(!segment.exists());
    assert_holds(&packs, &both(&first, &second));
}

#[test]
fn a_count_that_is_too_low_unlinks_nothing() {
    let (root, _, first, second) = two_segments();
    open(&packs_in(&root)).index.change_row(1, |live| SegmentUsage { copies: 0, bytes: 0, length: 0, ..live });
    let packs = open(&packs_in(&root));
    compact(&packs, |_| {});
    assert_holds(&packs, &both(&first, &second));
}

#[test]
fn no_copy_is_acknowledged_into_an_unlinked_segment() {
    let dir = TempDir::new().expect("a temporary directory");
    let packs = open(dir.path());
    put(&packs, 1, b"first");
    fs::remove_file(segments(dir.path()).remove(0)).expect("removed");
    let copy = CopyRecord { blob_id: blob(2), ..packs.head(blob(1)).expect("known").expect("it is there") };
    let outcome = packs.put(&copy, b"first").expect("written");
    packs.wait_durable(&outcome).expect_err("the file has no name");
    put(&packs, 3, b"in a new segment");
    assert_eq!(read(&packs, 3), Some(Ok(b"in a new segment".to_vec())));
}

#[test]
fn two_folders_of_segments_are_refused() {
    let (root, segment, ..) = two_segments();
    let other = packs_in(&root).join(hex::encode([8; 16]));
    fs::create_dir(&other).expect("made");
    assert!(read(&open(&packs_in(&root)), 1).is_some_and(|read| read.is_ok()), "an empty one is ignored");
    fs::copy(segment, other.join("00000001")).expect("copied");
    let error = PackStore::open(&packs_in(&root), [0; 16], &crate::store::SyncFence::default())
        .err()
        .expect("refused")
        .to_string();
    assert!(error.contains("several segment folders"), "{error}");
}

#[test]
fn the_counts_stay_right_when_the_index_is_reopened_during_writes() {
    let dir = TempDir::new().expect("a temporary directory");
    let (packs, is_done) = (open(dir.path()), AtomicBool::new(false));
    let copies = std::thread::scope(|scope| {
        let (packs, is_done) = (&packs, &is_done);
        let write = move |first: u32| {
            let numbers = (first..first + 2000).take_while(|_| !is_done.load(Ordering::Relaxed));
            numbers.flat_map(|number| put_range(packs, number..number + 1)).collect::<Copies>()
        };
        let writers: Vec<_> = (0..4).map(|thread| scope.spawn(move || write(thread * 2000))).collect();
        for _ in 0..20 {
            packs.index.force_reopen(&packs.segments).expect("reopened");
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
        is_done.store(true, Ordering::Relaxed);
        writers.into_iter().flat_map(|writer| writer.join().expect("no panic")).collect::<Copies>()
    });
    assert_holds(&packs, &copies);
}

#[test]
fn an_empty_segment_is_unlinked_durably() {
    let (root, segment, first, _) = two_segments();
    let packs = open(&packs_in(&root));
    first.keys().for_each(|number| assert!(delete(&packs, *number)));
    crate::store::fence::SYNCED.take();
    assert!(packs.remove_empty(&[1]).expect("unlinked") && !segment.exists());
    assert_eq!(crate::store::fence::SYNCED.take(), [segment.parent().expect("its folder")]);
}

#[test]
fn the_newest_segment_counts_again_when_it_is_put_back_after_the_index_was_rebuilt() {
    let (root, _, first, second) = two_segments();
    let (newest, aside) = (segments(&packs_in(&root)).remove(1), root.path().join("aside"));
    fs::rename(&newest, &aside).expect("moved");
    let packs = open_without_index(&root);
    fs::rename(&aside, &newest).expect("moved back");
    compact(&packs, |copy| panic!("{copy:?} is not damaged"));
    assert_holds(&packs, &both(&first, &second));
}

#[test]
fn the_index_takes_writes_again_without_a_small_copy() {
    let root = TempDir::new().expect("a temporary directory");
    let packs = open(&packs_in(&root));
    packs.index.refuse_writes();
    packs.update_file_rows(&[(BlobId(1), None)]);
    assert_eq!(packs.losses(), 1);
    packs.resume_index_writes();
    packs.update_file_rows(&[(BlobId(1), None)]);
    assert_eq!(packs.losses(), 1);
}

#[test]
fn segments_that_were_absent_together_with_the_index_do_not_overrule_newer_copies() {
    let (root, _, first, mut second) = two_segments();
    let absent = segments(&packs_in(&root));
    let contents: Vec<_> = absent.iter().map(|segment| fs::read(segment).expect("read")).collect();
    absent.iter().for_each(|segment| fs::remove_file(segment).expect("removed"));
    let packs = open_without_index(&root);
    put_as(&packs, 100, 777, b"repaired");
    second.insert(100, b"repaired".to_vec());
    absent.iter().zip(contents).for_each(|(segment, bytes)| fs::write(segment, bytes).expect("restored"));
    compact(&packs, |copy| panic!("{copy:?} is not damaged"));
    assert_holds(&packs, &both(&first, &second));
}

#[test]
fn a_damaged_record_of_the_newest_segment_is_ignored() {
    let (root, ..) = two_segments();
    assert_eq!(newest::read(&packs_in(&root)), 2);
    flip(&packs_in(&root).join("newest"), 1);
    assert_eq!(newest::read(&packs_in(&root)), 0);
}

#[test]
fn a_deleted_copy_that_came_back_with_its_segment_survives_a_rebuild_of_the_index() {
    let root = TempDir::new().expect("a temporary directory");
    let packs = open(&packs_in(&root));
    // Too full to be compacted for its space.
    (1..=300).for_each(|number| put(&packs, number, &content(number, 60_000)));
    drop(packs);
    assert!(delete(&open(&packs_in(&root)), 1));
    let (segment, aside) = (segments(&packs_in(&root)).remove(0), root.path().join("aside"));
    fs::rename(&segment, &aside).expect("moved");
    let packs = open_without_index(&root);
    fs::rename(&aside, &segment).expect("moved back");
    compact(&packs, |copy| panic!("{copy:?} is not damaged"));
    assert!(read(&packs, 1).is_some());
    drop(packs);
    let packs = open_without_index(&root);
    compact(&packs, |copy| panic!("{copy:?} is not damaged"));
    assert!(read(&packs, 1).is_some());
}

/// Blob 5 has an old copy in segment 1 and a newer one in segment 2, which is unreadable while the index is rebuilt.
fn newer_copy_unreadable() -> (TempDir, PackStore, Unreadable) {
    let root = TempDir::new().expect("a temporary directory");
    put_as(&open(&packs_in(&root)), 5, 1, b"old");
    put_as(&open(&packs_in(&root)), 5, 2, b"new");
    let fault = Unreadable::new(&segments(&packs_in(&root))[1], 0..u64::MAX);
    let packs = open_without_index(&root);
    put(&packs, 6, b"in segment 3");
    (root, packs, fault)
}

#[test]
fn compaction_moves_no_copy_past_an_unreadable_segment() {
    let (_root, packs, fault) = newer_copy_unreadable();
    compact(&packs, |_| {});
    drop(fault);
    packs.check_segments().expect("checked");
    compact(&packs, |_| {});
    assert_eq!(read(&packs, 5), Some(Ok(b"new".to_vec())));
}

#[test]
fn unreadable_segment_does_not_block_compaction_when_space_is_scarce() {
    let (root, packs, _fault) = newer_copy_unreadable();
    let oldest = segments(&packs_in(&root)).remove(0);
    while packs.compact(&disk_with(DISK / 20), |_| (), |_| {}).expect("cleared up") {}
    assert!(!oldest.exists());
}

#[test]
fn a_verified_copy_outlives_a_deletion_that_was_unreadable() {
    verify_before_an_unreadable_deletion(true);
}

#[test]
fn a_verified_copy_outlives_an_unreadable_deletion_whose_segment_was_not_examined_yet() {
    verify_before_an_unreadable_deletion(false);
}

fn verify_before_an_unreadable_deletion(is_examined: bool) {
    use crate::store::tests::{open_packing, put};
    let root = TempDir::new().unwrap();
    let (blob, copy, packs) = (BlobId(5), ringmaster_types::CopyId(1), packs_in(&root));
    // Creates the folder of the segments under the name that `segments` expects.
    drop(open(&packs));
    let store = open_packing(root.path(), 100);
    put(&store, blob, copy, b"revived").unwrap();
    store.close();
    let store = open_packing(root.path(), 100);
    assert!(store.delete(blob, copy).unwrap());
    store.close();
    let without_index = |is_examined| {
        fs::remove_dir_all(packs.join("index")).unwrap();
        let store = open_packing(root.path(), 100);
        if is_examined {
            store.finish_recovery().unwrap();
        } else {
            while store.packs.index.rebuild(&store.packs.segments).unwrap() {}
        }
        store
    };
    let fault = Unreadable::new(segments(&packs).last().unwrap(), 0..u64::MAX);
    let store = without_index(is_examined);
    store.rewrite_if_at_risk(&store.head(blob).unwrap()).unwrap();
    store.close();
    drop(fault);
    assert_eq!(without_index(true).read(blob).unwrap().read_to_end().unwrap(), &b"revived"[..]);
}
