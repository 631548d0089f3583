//! The encoding of peer messages: it matches that of earlier releases, and malformed input causes no panic.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::super::acknowledged::AckPosition;
use super::super::formation::{FormRequest, HelloResponse};
use super::super::snapshot::{SnapshotChunk, SnapshotOffer};
use super::super::transport::messages::*;
use super::super::transport::{decode, encode};
use super::super::types::{
    LeaderId, LogId, Membership, NodeAddresses, RaftEntry, SnapshotMeta, StoredMembership, TypeConfig as C, Vote,
    WireBytes,
};
use ringmaster_testkit::fuzz::try_bytes;

const LEADER: Vote = Vote { leader_id: LeaderId { term: 3, node_id: 2 }, committed: true };
const CANDIDATE: Vote = Vote { leader_id: LeaderId { term: 4, node_id: 1 }, committed: false };

fn at(index: u64) -> LogId {
    LogId::new(LEADER.leader_id, index)
}

/// A joint membership with a learner.
fn membership() -> Membership {
    let node = |id| (id, NodeAddresses { url: format!("u{id}"), peer: format!("p{id}") });
    Membership::new(vec![BTreeSet::from([1, 2]), BTreeSet::from([2])], BTreeMap::from([1_u64, 2, 3].map(node))).unwrap()
}

fn golden_messages() -> BTreeMap<&'static str, Vec<u8>> {
    let lines = include_str!("messages.hex").lines().skip(1).map(|line| line.split_once(' ').unwrap());
    lines.map(|(name, bytes)| (name, hex::decode(bytes).unwrap())).collect()
}

/// Asserts that `message` encodes to the golden bytes of `name`, and decodes those.
fn golden<W: Serialize + DeserializeOwned>(name: &str, message: &W) -> W {
    let bytes = &golden_messages()[name];
    assert_eq!(encode(message), *bytes, "{name}");
    decode(bytes).unwrap()
}

/// Asserts that `value` and the golden bytes of `name` convert into each other through the message type `W`.
fn assert_golden<W, T>(name: &str, value: &T)
where
    W: Serialize + DeserializeOwned + From<T> + Into<T>,
    T: Clone + Debug + PartialEq,
{
    let decoded: T = golden(name, &W::from(value.clone())).into();
    assert_eq!(decoded, *value, "{name}");
}

#[test]
fn append_messages_keep_their_bytes() {
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(WireBytes::from(b"command".to_vec())),
        EntryPayload::Membership(membership()),
    ];
    let entries =
        payloads.into_iter().zip(17..).map(|(payload, index)| RaftEntry { log_id: at(index), payload }).collect();
    let append =
        AppendEntriesRequest::<C> { vote: LEADER, prev_log_id: Some(at(16)), entries, leader_commit: Some(at(15)) };
    let heartbeat = AppendEntriesRequest { vote: LEADER, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    let fields = |it: AppendEntriesRequest<C>| (it.vote, it.prev_log_id, it.entries, it.leader_commit);
    for (name, request) in [("append", append), ("heartbeat", heartbeat)] {
        assert_eq!(fields(golden(name, &WireAppendRequest::from(request.clone())).into()), fields(request));
    }
    for (name, result) in [
        ("append_success", Ok(Some(at(19)))),
        ("append_conflict", Err(AppendError::<C>::Conflict { log_id: at(16), hint: None })),
        ("append_higher_vote", Err(AppendError::HigherVote(CANDIDATE))),
    ] {
        let response = golden(name, &WireAppendResponse::from(result.clone()));
        assert_eq!(response.into_result(Some(at(16)), Some(at(19))), Ok(result));
    }
}

#[test]
fn vote_messages_keep_their_bytes() {
    let after_transfer =
        VoteRequest::<C> { vote: CANDIDATE, last_log_id: Some(at(u64::MAX)), leadership_transfer_from: Some(LEADER) };
    for (name, request) in [("vote", VoteRequest::new(CANDIDATE, None)), ("vote_after_transfer", after_transfer)] {
        assert_eq!(golden(name, &WireVoteRequest::from(request.clone())).into_request(LEADER), request);
    }
    assert_golden::<WireVoteResponse, _>("vote_granted", &VoteResponse::<C>::new(CANDIDATE, Some(at(17)), true));
    assert_golden::<WireVoteResponse, _>("vote_denied", &VoteResponse::<C>::new(LEADER, None, false));
}

#[test]
fn transfer_messages_keep_their_bytes() {
    assert_golden::<WireTransferRequest, _>("transfer", &TransferLeaderRequest::<C>::new(LEADER, 1, Some(at(17))));
    for (name, result) in [
        ("transfer_accepted", Ok(())),
        ("transfer_vote_changed", Err(TransferLeaderError::<C>::VoteChanged { expected: LEADER, actual: CANDIDATE })),
        ("transfer_log_not_flushed", Err(TransferLeaderError::LogNotFlushed { expected: Some(at(17)), actual: None })),
    ] {
        let response: WireTransferResponse = result.clone().map_err(Into::into);
        assert_eq!(golden(name, &response).map_err(TransferLeaderError::<C>::from), result);
    }
}

#[test]
fn snapshot_messages_keep_their_bytes() {
    let last_membership = StoredMembership::new(Some(at(9)), membership());
    let meta = SnapshotMeta { last_log_id: Some(at(17)), last_membership };
    let request = WireSnapshotRequest { name: "17-3-2".into(), vote: LEADER.into(), meta: meta.clone().into() };
    assert_eq!(SnapshotMeta::from(golden("snapshot_finish", &request).meta), meta);
    assert!(decode::<WireRebuildRequest>(&encode(&request)).is_err());
    let request = WireRebuildRequest { name: request.name, rebuild: request.meta };
    assert_eq!(SnapshotMeta::from(golden("rebuild_finish", &request).rebuild), meta);
    assert_golden::<WireSnapshotMeta, _>("empty_snapshot_meta", &SnapshotMeta::default());
    assert_eq!(Vote::from(golden("snapshot_installed", &WireSnapshotResponse { vote: LEADER.into() }).vote), LEADER);
}

#[test]
fn rejects_a_voter_without_an_address_and_a_conflict_before_the_first_entry() {
    let meta = serde_json::json!({"last_membership": {"membership": {"configs": [[1]], "nodes": {}}}});
    assert!(decode::<WireSnapshotMeta>(&encode(&meta)).is_err_and(|error| error.contains("membership is invalid")));
    assert!(WireAppendResponse::Conflict.into_result(None, Some(at(0))).is_err());
}

/// If `bytes` decode, checks that the message survives encoding and decoding unchanged.
fn check_round_trip<T: Serialize + DeserializeOwned>(bytes: &[u8]) {
    if let Ok(message) = decode::<T>(bytes) {
        let written = encode(&message);
        let again: T = decode(&written).expect("what was written can be read");
        assert_eq!(encode(&again), written);
    }
}

#[test]
fn fuzz_calls() {
    let piece =
        SnapshotChunk { snapshot: "17-3-2".into(), file: 1, offset: 9, data: WireBytes::from(vec![7; 40]), crc: 5 };
    let mut valid = vec![encode(&piece), encode(&AckPosition { term: 3, leader: 2, index: Some(17) })];
    valid.extend(golden_messages().into_values().map(bytes::Bytes::from));
    try_bytes(&valid, |bytes| {
        check_round_trip::<WireAppendRequest>(bytes);
        check_round_trip::<WireAppendResponse>(bytes);
        check_round_trip::<WireVoteRequest>(bytes);
        check_round_trip::<WireVoteResponse>(bytes);
        check_round_trip::<WireTransferRequest>(bytes);
        check_round_trip::<WireTransferResponse>(bytes);
        check_round_trip::<WireSnapshotRequest>(bytes);
        check_round_trip::<WireSnapshotResponse>(bytes);
        check_round_trip::<SnapshotChunk>(bytes);
        check_round_trip::<SnapshotOffer>(bytes);
        check_round_trip::<WireRebuildRequest>(bytes);
        check_round_trip::<AckPosition>(bytes);
        check_round_trip::<HelloResponse>(bytes);
        check_round_trip::<FormRequest>(bytes);
    });
}
