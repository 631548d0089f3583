//! Histories that must be accepted or rejected. Times are in seconds.

use std::time::Duration;

use super::operation::{
    CallOutcome, Content, EventTime, ModelCall, ModelETag, ModelPath, ModelPermission, ModelReply, ModelWriteMode,
    ObservedItem, RecordedOperation,
};
use super::operation::{ModelTarget, Session, Token, User};
use super::{LinearizabilityVerdict, ModelRetention, OperationHistory, TreeRules};
use ringmaster_protocol::problem::Code;

const A: ModelPath = ModelPath { folder: None, file: Some(0) };
const B: ModelPath = ModelPath { folder: None, file: Some(1) };
const D: ModelPath = ModelPath { folder: Some(0), file: None };
const E: ModelPath = ModelPath { folder: Some(1), file: None };
const D_A: ModelPath = ModelPath { folder: Some(0), file: Some(0) };
const E_A: ModelPath = ModelPath { folder: Some(1), file: Some(0) };
const DONE: CallOutcome = CallOutcome::Success(ModelReply::Done);
const NOT_FOUND: CallOutcome = CallOutcome::Refused(Code::NotFound);
const LOCKED: CallOutcome = CallOutcome::Refused(Code::Locked);
/// How long locks, versions and the trash last.
const PERIOD: Duration = Duration::from_secs(100);

fn at(invoked: u64, returned: u64, call: ModelCall, outcome: CallOutcome) -> RecordedOperation {
    let [invoked, returned] = [invoked, returned].map(|it| EventTime { time: Duration::from_secs(it), order: 1 });
    RecordedOperation { client: 0, user: User(0), session: None, call, invoked, returned, outcome }
}

fn by_grantee(operation: RecordedOperation) -> RecordedOperation {
    RecordedOperation { user: User(1), ..operation }
}

fn write(target: impl Into<ModelTarget>, content: u32) -> ModelCall {
    ModelCall::Write(target.into(), ModelWriteMode::CreateOrUpdate, Content(content))
}

fn read(path: ModelPath) -> ModelCall {
    ModelCall::Read(path, None)
}

fn lock(path: ModelPath) -> ModelCall {
    ModelCall::Lock { path, token: Token(1), ttl: PERIOD, deep: true }
}

fn with_token(path: ModelPath) -> ModelTarget {
    ModelTarget { token: Some(Token(1)), ..path.into() }
}

/// The file with the id 7.
fn file(path: ModelPath, version: u64, content: u32) -> CallOutcome {
    CallOutcome::Success(ModelReply::Item(ObservedItem {
        path,
        id: 7,
        version: Some((version, Content(content))),
        locked_by: None,
        fence: None,
    }))
}

/// Begins with the creation of a file at `path`, with content 1.
fn history(path: ModelPath, operations: &[RecordedOperation]) -> OperationHistory {
    let retention = ModelRetention { versions_keep: 1, versions: PERIOD, trash: PERIOD };
    let operations = [&[at(0, 1, write(path, 1), file(path, 1, 1))], operations].concat();
    OperationHistory { rules: TreeRules { owner: User(0), retention, refusal_order: &[] }, operations }
}

/// Checks that `prefix` may be followed by each of `accepted`, and by none of `rejected`.
#[track_caller]
fn check(
    path: ModelPath,
    prefix: &[RecordedOperation],
    accepted: &[RecordedOperation],
    rejected: &[RecordedOperation],
) {
    let verdict = |last: &RecordedOperation| history(path, &[prefix, std::slice::from_ref(last)].concat()).check();
    for last in accepted {
        assert_eq!(verdict(last), LinearizabilityVerdict::Linearizable, "{last}");
    }
    for last in rejected {
        assert!(matches!(verdict(last), LinearizabilityVerdict::Violated(_)), "{last}");
    }
}

#[test]
fn only_a_concurrent_read_may_see_the_old_version() {
    let accepted = [at(3, 6, read(A), file(A, 1, 1)), at(3, 6, read(A), file(A, 2, 2))];
    let rejected = [at(5, 6, read(A), file(A, 1, 1)), at(5, 6, read(A), file(A, 2, 1)), at(5, 6, read(A), NOT_FOUND)];
    check(A, &[at(2, 4, write(A, 2), file(A, 2, 2))], &accepted, &rejected);
}

#[test]
fn reads_do_not_go_back_during_a_write() {
    let prefix = [at(2, 9, write(A, 2), file(A, 2, 2)), at(3, 4, read(A), file(A, 2, 2))];
    check(A, &prefix, &[], &[at(5, 6, read(A), file(A, 1, 1))]);
}

#[test]
fn an_unknown_outcome_takes_effect_late_or_never_but_not_twice() {
    let mut prefix = vec![at(2, 3, write(A, 2), CallOutcome::Unknown), at(4, 5, read(A), file(A, 1, 1))];
    check(A, &prefix, &[at(6, 7, read(A), file(A, 1, 1)), at(6, 7, read(A), file(A, 2, 2))], &[]);
    prefix.push(at(6, 7, write(A, 3), file(A, 3, 3)));
    check(A, &prefix, &[at(8, 9, read(A), file(A, 3, 3))], &[at(8, 9, read(A), file(A, 4, 2))]);
}

#[test]
fn a_request_that_was_unavailable_has_no_effect() {
    check(A, &[at(2, 3, write(A, 2), CallOutcome::NoEffect)], &[], &[at(4, 5, read(A), file(A, 2, 2))]);
}

#[test]
fn only_one_of_two_conditional_writes_succeeds() {
    let target = ModelTarget { if_match: Some(ModelETag { id: 7, version: 1 }), ..A.into() };
    let second = |outcome| [at(2, 5, write(target, 3), outcome)];
    let conflict = CallOutcome::Refused(Code::VersionConflict);
    check(A, &[at(2, 5, write(target, 2), file(A, 2, 2))], &second(conflict), &second(file(A, 3, 3)));
}

#[test]
fn a_file_id_names_one_file() {
    check(A, &[], &[], &[at(2, 3, write(B, 2), file(B, 1, 2))]);
}

#[test]
fn a_folder_moves_atomically() {
    let prefix =
        [at(2, 9, ModelCall::Move { from: D.into(), to: E }, CallOutcome::Unknown), at(3, 4, read(D_A), NOT_FOUND)];
    check(D_A, &prefix, &[at(5, 6, read(E_A), file(E_A, 1, 1))], &[at(5, 6, read(E_A), NOT_FOUND)]);
}

#[test]
fn a_lock_lasts_for_its_period_and_its_token_not_longer() {
    let mut prefix = vec![at(2, 3, lock(D), CallOutcome::Success(ModelReply::Fence(1)))];
    let written = |time, target: ModelTarget| at(time, time + 1, write(target, 2), file(D_A, 2, 2));
    let accepted = [written(4, with_token(D_A)), written(200, with_token(D_A)), written(200, D_A.into())];
    check(D_A, &prefix, &accepted, &[written(99, D_A.into()), at(4, 5, write(with_token(D_A), 2), LOCKED)]);
    prefix.push(written(200, D_A.into()));
    let late = |outcome| [at(202, 203, write(with_token(D_A), 3), outcome)];
    check(D_A, &prefix, &late(LOCKED), &late(file(D_A, 3, 3)));
}

#[test]
fn a_refusal_may_precede_the_expiry_that_another_file_proves() {
    let prefix = [
        at(2, 3, lock(ModelPath::BASE), CallOutcome::Success(ModelReply::Fence(1))),
        at(200, 201, write(A, 2), file(A, 2, 2)),
    ];
    check(A, &prefix, &[at(4, 300, write(D_A, 3), LOCKED)], &[at(202, 300, write(D_A, 3), LOCKED)]);
}

#[test]
fn the_token_of_an_ended_lock_creates_no_file() {
    let prefix =
        [at(2, 3, lock(A), CallOutcome::Success(ModelReply::Fence(1))), at(4, 5, ModelCall::Unlock(Token(1)), DONE)];
    let create = |outcome| [at(6, 7, ModelCall::Write(with_token(B), ModelWriteMode::Create, Content(2)), outcome)];
    let created = ObservedItem { path: B, id: 8, version: Some((1, Content(2))), locked_by: None, fence: None };
    check(A, &prefix, &create(LOCKED), &create(CallOutcome::Success(ModelReply::Item(created))));
}

#[test]
fn a_revoked_share_ends_access_and_locks() {
    let mut prefix = vec![
        at(2, 3, ModelCall::Share(D, User(1), ModelPermission::Write), DONE),
        by_grantee(at(4, 5, lock(D_A), CallOutcome::Success(ModelReply::Fence(1)))),
    ];
    let by_owner = at(8, 9, write(D_A, 2), file(D_A, 2, 2));
    let reading = by_grantee(at(8, 9, read(D_A), file(D_A, 1, 1)));
    let (by_owner, reading) = ([by_owner], [reading]);
    check(D_A, &prefix, &reading, &by_owner);
    prefix.push(at(6, 7, ModelCall::Unshare(D, User(1)), DONE));
    check(D_A, &prefix, &by_owner, &reading);
}

#[test]
fn a_write_does_not_outlive_its_session() {
    let in_session = |operation| RecordedOperation { session: Some(Session(1)), ..operation };
    let last_byte_at = |time| [in_session(at(time, 9, write(A, 2), file(A, 2, 2)))];
    check(A, &[in_session(at(2, 4, ModelCall::LogOut, DONE))], &last_byte_at(3), &last_byte_at(5));
}

#[test]
fn versions_and_trash_are_kept_for_their_period() {
    let old = |time, outcome| at(time, time + 1, ModelCall::Read(A, Some(1)), outcome);
    let accepted = [old(4, file(A, 1, 1)), old(200, file(A, 1, 1)), old(200, NOT_FOUND)];
    check(A, &[at(2, 3, write(A, 2), file(A, 2, 2))], &accepted, &[old(4, NOT_FOUND)]);

    let deleted = at(2, 3, ModelCall::Delete { target: A.into(), recursive: false, permanently: false }, DONE);
    let empty = |time| at(time, time + 1, ModelCall::ListTrash, CallOutcome::Success(ModelReply::Trash(Vec::new())));
    let restored = at(4, 5, ModelCall::RestoreTrashed { id: 7, to: Some(B) }, file(B, 1, 1));
    check(A, &[deleted], &[restored, empty(200)], &[empty(4)]);
}

#[test]
fn a_rollback_loses_only_a_suffix_of_the_late_changes() {
    let is_accepted = |last: CallOutcome| {
        let writes = [2, 3, 4].map(|it| at(it * 2, it * 2 + 1, write(A, it as u32), file(A, it, it as u32)));
        let mut history = history(A, &[&writes[..], &[at(30, 31, read(A), last)]].concat());
        history.allow_rollback(Duration::from_secs(6), Duration::from_secs(20));
        history.check() == LinearizabilityVerdict::Linearizable
    };
    assert_eq!([1, 2, 3, 4].map(|it| is_accepted(file(A, it, it as u32))), [false, true, true, true]);
    assert!(!is_accepted(file(A, 3, 4)));
}

#[test]
fn a_failure_shows_the_response_and_the_state() {
    let LinearizabilityVerdict::Violated(text) = history(A, &[at(2, 3, read(A), NOT_FOUND)]).check() else {
        panic!("accepted")
    };
    assert!(
        text.contains("Read(/w/a, None) -> Refused(NotFound)") && text.contains("/w/a, id 7, v1 content1"),
        "{text}"
    );
}

#[test]
fn a_lock_shows_one_fence_that_exceeds_earlier_ones() {
    let fence = |fence| CallOutcome::Success(ModelReply::Fence(fence));
    let seen = |fence: Option<u64>| ObservedItem {
        path: A,
        id: 7,
        version: Some((1, Content(1))),
        locked_by: fence.map(|_| User(0)),
        fence,
    };
    let stat =
        |time, fence| at(time, time + 1, ModelCall::Stat(A), CallOutcome::Success(ModelReply::Item(seen(Some(fence)))));
    let list =
        |fence| at(4, 5, ModelCall::List(ModelPath::BASE), CallOutcome::Success(ModelReply::Items(vec![seen(fence)])));
    let renew = |number| at(4, 5, ModelCall::Renew(Token(1), PERIOD), fence(number));
    let mut prefix = vec![at(2, 3, lock(A), fence(4))];
    check(A, &prefix, &[stat(4, 4), list(Some(4)), renew(4)], &[stat(4, 5), list(Some(5)), list(None), renew(3)]);
    prefix.extend([at(4, 5, ModelCall::Unlock(Token(1)), DONE), at(6, 7, lock(A), CallOutcome::Unknown)]);
    check(A, &prefix, &[stat(8, 6)], &[stat(8, 4)]);
    prefix.push(stat(8, 6));
    check(A, &prefix, &[at(200, 201, lock(A), fence(7))], &[stat(10, 7), at(200, 201, lock(A), fence(5))]);
}

#[test]
fn a_read_without_a_version_shows_the_current_content() {
    let reading = |content| [at(4, 5, read(A), CallOutcome::Success(ModelReply::Content(Content(content))))];
    check(A, &[at(2, 3, write(A, 2), DONE)], &reading(2), &reading(1));
}

#[test]
fn ranked_refusals_accept_only_the_first_that_applies() {
    let outdated = ModelTarget { if_match: Some(ModelETag { id: 7, version: 9 }), ..with_token(A) };
    let mut history = history(A, &[at(2, 3, write(outdated, 2), CallOutcome::Refused(Code::VersionConflict))]);
    assert_eq!(history.check(), LinearizabilityVerdict::Linearizable);
    history.rules.refusal_order = &[Code::Locked, Code::VersionConflict];
    assert!(matches!(history.check(), LinearizabilityVerdict::Violated(_)));
}
