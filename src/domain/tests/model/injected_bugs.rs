//! Injected bugs that the model must catch. `docs/develop/testing.md` lists all injected bugs.

use ringmaster_types::injected_bug::InjectedBug;

use ringmaster_testkit::rerun::expect_caught;

const MODEL_TEST: &str = "model::the_model_agrees_and_no_invariant_breaks";

#[test]
fn lost_operation_record() {
    expect_caught(InjectedBug::LostOperationRecord, MODEL_TEST, &["an operation was answered otherwise"]);
}

#[test]
fn lock_expired_by_the_clock() {
    // The bug accepts a change without the lock's token, and rejects a change with it.
    let messages = ["the model Err(Locked)", "the state machine says Err(Rejection { kind: Locked"];
    expect_caught(InjectedBug::LockExpiredByTheClock, MODEL_TEST, &messages);
}
