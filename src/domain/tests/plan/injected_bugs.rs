//! Injected bugs that the planner's tests must catch. `docs/develop/testing.md` lists all injected bugs.

use ringmaster_types::injected_bug::InjectedBug;

use ringmaster_testkit::rerun::expect_caught;

#[test]
fn no_epoch_check() {
    expect_caught(
        InjectedBug::NoEpochCheck,
        "plan::all_that_can_be_is_whole_when_trouble_ends",
        &["could be made sound"],
    );
}

#[test]
fn no_placement_rev_check() {
    let message = "took effect on another state of its record";
    expect_caught(InjectedBug::NoPlacementRevCheck, "plan::no_entry_of_the_log_breaks_a_promise", &[message]);
}

#[test]
fn early_dequeue() {
    expect_caught(
        InjectedBug::EarlyDequeue,
        "plan::late::a_repair_that_came_too_late_is_still_owed",
        &["has 1 of 2 copies"],
    );
}
