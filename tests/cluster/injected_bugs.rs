//! Injected bugs that these tests must catch. `docs/develop/testing.md` lists them all.

use ringmaster::domain::plant::Plant;

use crate::strace::Trace;

const BLOB_TEST: &str = "syncs::a_blob_file_and_its_directory_are_synced_before_the_write_is_acknowledged";

/// Without strace the test is skipped, and would pass with the bug.
fn expect_caught_by_strace(bug: Plant, test: &str, message: &str) {
    if Trace::is_available() {
        ringmaster_testkit::rerun::expect_caught(bug, test, &[message]);
    }
}

#[test]
fn no_log_sync() {
    let test = "group_commit::one_writer_waits_for_two_syncs_in_parallel";
    expect_caught_by_strace(Plant::NoLogSync, test, "a write was acknowledged before its sync");
}

#[test]
fn no_blob_sync() {
    expect_caught_by_strace(Plant::NoBlobSync, BLOB_TEST, "the blob file was not synced");
}

#[test]
fn no_blob_directory_sync() {
    expect_caught_by_strace(Plant::NoBlobDirectorySync, BLOB_TEST, "the directory was not synced");
}

#[test]
fn no_pack_sync() {
    let test = "syncs::a_pack_is_synced_before_the_write_is_acknowledged";
    expect_caught_by_strace(Plant::NoPackSync, test, "the pack was not synced");
}
