//! Node 1's verdicts. Its running hash at each entry is the entry's index, and its full check at entry 5 gave "ours".

use super::*;

fn check(digest: &str) -> Option<FullCheckResult> {
    Some(FullCheckResult { index: 5, digest: Some(digest.to_owned()), rows: 1 })
}

fn receive(verdicts: &mut ReplicaVerdicts, applied: u64, id: u64, report: ReplicaReport) -> Option<ReplicaMismatch> {
    let (hash_at, ours) = (|index| (index <= applied).then_some(index), check("ours"));
    verdicts.compare(id, report, &LocalReplica { applied: Some(applied), hash_at: &hash_at, check: ours.as_ref() })
}

fn hashed(index: u64, hash: u64) -> ReplicaReport {
    ReplicaReport { hash: Some((index, hash)), ..ReplicaReport::default() }
}

fn checked(digest: &str) -> ReplicaReport {
    ReplicaReport { check: check(digest), ..ReplicaReport::default() }
}

fn voters(count: u64) -> [BTreeSet<u64>; 1] {
    [(1..=count).collect()]
}

#[test]
fn a_node_that_always_lags_compares_once_it_has_applied_the_entry() {
    let mut verdicts = ReplicaVerdicts::default();
    assert_eq!(receive(&mut verdicts, 10, 2, hashed(20, 99)), None);
    assert_eq!(receive(&mut verdicts, 15, 2, hashed(30, 99)), None);
    assert!(!verdicts.is_disputed(1, &voters(3)));
    assert_eq!(receive(&mut verdicts, 25, 2, hashed(40, 99)), Some(ReplicaMismatch::RunningHash(20)));
    assert_eq!(receive(&mut verdicts, 50, 2, hashed(50, 99)), None, "it is reported once");
    assert!(verdicts.is_disputed(1, &voters(3)));
    receive(&mut verdicts, 60, 2, ReplicaReport { lineage: 1, ..hashed(60, 60) });
    assert!(!verdicts.any_mismatch(), "the other node has replaced its state");
}

#[test]
fn an_agreement_from_before_the_mismatch_outvotes_nobody() {
    let mut verdicts = ReplicaVerdicts::default();
    receive(&mut verdicts, 20, 2, ReplicaReport { agrees: vec![(3, 10)], ..hashed(20, 98) });
    receive(&mut verdicts, 20, 3, ReplicaReport { agrees: vec![(2, 10)], ..hashed(20, 99) });
    assert_eq!(verdicts.outvoted_by(&voters(3)), None);
    receive(&mut verdicts, 20, 2, ReplicaReport { agrees: vec![(3, 20)], ..hashed(20, 98) });
    assert_eq!(verdicts.outvoted_by(&voters(3)), Some(([2, 3].into(), ReplicaMismatch::RunningHash(20))));
    assert_eq!(verdicts.outvoted_by(&voters(5)), None);
    assert_eq!(verdicts.outvoted_by(&[[1, 2, 3].into(), [1, 2, 4].into()]), None);
}

#[test]
fn a_copy_of_a_damaged_state_does_not_outvote_a_sound_one() {
    let mut verdicts = ReplicaVerdicts::default();
    assert_eq!(receive(&mut verdicts, 9, 2, checked("theirs")), Some(ReplicaMismatch::FullCheck(5)));
    receive(&mut verdicts, 9, 3, ReplicaReport { unverified: true, ..checked("theirs") });
    assert_eq!(verdicts.outvoted_by(&voters(3)), None);
    receive(&mut verdicts, 9, 3, checked("a third"));
    assert_eq!(verdicts.outvoted_by(&voters(3)), None);
    receive(&mut verdicts, 9, 3, checked("theirs"));
    assert_eq!(verdicts.outvoted_by(&voters(3)), Some(([2, 3].into(), ReplicaMismatch::FullCheck(5))));
}

#[test]
fn a_single_voter_does_not_outvote_a_learner() {
    let mut verdicts = ReplicaVerdicts::default();
    receive(&mut verdicts, 9, 2, checked("theirs"));
    assert_eq!(verdicts.outvoted_by(&[[2].into()]), None);
    assert!(verdicts.is_disputed(1, &voters(1)));
}

#[test]
fn a_dispute_ends_when_a_quorum_confirms_this_node() {
    let mut verdicts = ReplicaVerdicts::default();
    receive(&mut verdicts, 20, 3, hashed(10, 10));
    receive(&mut verdicts, 20, 2, hashed(20, 99));
    assert!(verdicts.is_disputed(1, &voters(3)));
    receive(&mut verdicts, 20, 3, hashed(20, 20));
    assert!(!verdicts.is_disputed(1, &voters(3)));
    assert_eq!(verdicts.agreements(), [(3, 20)]);
}

#[test]
fn the_sender_of_a_snapshot_verifies_it_only_where_there_is_no_third_node() {
    let mut verdicts = ReplicaVerdicts::default();
    assert!(verdicts.verifies(&[].into(), None) && !verdicts.verifies(&[2].into(), Some(2)));
    receive(&mut verdicts, 9, 2, checked("ours"));
    assert!(verdicts.verifies(&[2].into(), Some(2)) && !verdicts.verifies(&[2, 3].into(), Some(2)));
    receive(&mut verdicts, 9, 3, checked("ours"));
    assert!(verdicts.verifies(&[2, 3].into(), Some(2)));
}

#[test]
fn two_states_from_snapshots_do_not_verify_each_other_while_an_independent_one_is_absent() {
    let mut verdicts = ReplicaVerdicts::default();
    receive(&mut verdicts, 9, 2, checked("ours"));
    receive(&mut verdicts, 9, 3, ReplicaReport { unverified: true, ..checked("ours") });
    assert!(!verdicts.verifies(&[2, 3, 4, 5].into(), Some(2)));
    assert!(verdicts.verifies(&[2, 3].into(), Some(2)));
}
