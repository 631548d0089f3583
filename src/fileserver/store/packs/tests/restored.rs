//! A single fault: one segment is missing at a start and is restored later, while the index stays intact.

use std::io::Write as _;

use super::*;

/// Removes the first segment, and returns its path and content.
fn take_first_segment(dir: &Path) -> (PathBuf, Vec<u8>) {
    let segment = segments(dir).remove(0);
    let bytes = fs::read(&segment).expect("read");
    fs::remove_file(&segment).expect("removed");
    (segment, bytes)
}

#[test]
fn a_deleted_copy_that_returns_is_rewritten_even_after_a_restart() {
    let root = TempDir::new().expect("a temporary directory");
    let dir = root.path();
    let packs = open(dir);
    // Too full to be compacted for its space.
    let bytes = content(0, 120_000);
    (1..=150).for_each(|number| put(&packs, number, &bytes));
    drop(packs);
    assert!(delete(&open(dir), 1));
    let (segment, complete) = take_first_segment(dir);
    drop(open(dir));
    fs::write(&segment, complete).expect("restored");
    open(dir).finish_recovery().expect("examined");

    let packs = open(dir);
    assert!(packs.may_be_overruled(blob(1)).expect("known"), "a verification would not rewrite it");
    compact(&packs, |copy| panic!("{copy:?} is not damaged"));
    assert!(!segment.exists() && !packs.may_be_overruled(blob(1)).expect("known"));
    drop(packs);
    fs::remove_dir_all(dir.join("index")).expect("removed");
    assert!(read(&open(dir), 1) == Some(Ok(bytes)));
}

/// Compaction runs, also after a restart, when only the first `length` bytes are restored. They hold a replaced copy.
fn restore_slowly(length: usize, free: u64) {
    let root = TempDir::new().expect("a temporary directory");
    let dir = root.path();
    let packs = open(dir);
    put_as(&packs, 5, 1, b"old");
    put_as(&packs, 5, 2, b"new");
    let mut copies = put_range(&packs, 6..9);
    copies.insert(5, b"new".to_vec());
    drop(packs);
    let (segment, complete) = take_first_segment(dir);
    copies.extend(put_range(&open(dir), 20..21));

    let mut file = fs::File::create(&segment).expect("created");
    file.write_all(&complete[..length]).expect("written");
    let compacted = || {
        let packs = open(dir);
        while packs.compact(&disk_with(free), |_| (), |_| {}).expect("cleared up") {}
        packs
    };
    drop(compacted());
    let packs = compacted();
    file.write_all(&complete[length..]).expect("written");
    compact(&packs, |copy| panic!("{copy:?} is not damaged"));
    assert_holds(&packs, &copies);
    assert!(!segment.exists() && packs.damaged_segments() == 0);
}

#[test]
fn a_segment_that_is_restored_up_to_the_end_of_a_record_is_not_unlinked() {
    restore_slowly(HEADER_BYTES + 3, DISK);
}

#[test]
fn scarce_space_moves_no_replaced_copy_out_of_a_partly_restored_segment() {
    restore_slowly(HEADER_BYTES + 50, DISK / 20);
}
