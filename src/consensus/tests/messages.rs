//! What comes from other nodes meets bytes that none of them should send. They have shown who they are, and may be of another
//! release.

use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::super::acknowledged::Acknowledged;
use super::super::formation::{Form, Hello};
use super::super::snapshot::{Offer, Piece};
use super::super::transport::{Finish, decode, encode};
use super::super::types::{Blob, Entry, LeaderId, LogId, TypeConfig, Vote};
use ringmaster_testkit::fuzz::try_bytes;

/// What is written of a message is read as the same.
fn read<T: Serialize + DeserializeOwned>(bytes: &[u8]) {
    if let Ok(message) = decode::<T>(bytes) {
        let written = encode(&message);
        let again: T = decode(&written).expect("what was written can be read");
        assert_eq!(encode(&again), written);
    }
}

#[test]
fn calls_that_are_bent() {
    let at = |index| LogId::new(LeaderId { term: 3, node_id: 2 }, index);
    let entry = Entry { log_id: at(17), payload: EntryPayload::Normal(Blob::from(b"command".to_vec())) };
    let append: AppendEntriesRequest<TypeConfig> = AppendEntriesRequest {
        vote: Vote::new_committed(3, 2),
        prev_log_id: Some(at(16)),
        entries: vec![entry],
        leader_commit: Some(at(15)),
    };
    let piece = Piece { snapshot: "17-3-2".into(), file: 1, offset: 9, data: Blob::from(vec![7; 40]), crc: 5 };
    let valid = [
        encode(&append),
        encode(&VoteRequest::<TypeConfig>::new(Vote::new(4, 1), Some(at(17)))),
        encode(&piece),
        encode(&Acknowledged { term: 3, leader: 2, index: Some(17) }),
    ];
    try_bytes(&valid, |bytes| {
        read::<AppendEntriesRequest<TypeConfig>>(bytes);
        read::<VoteRequest<TypeConfig>>(bytes);
        read::<Piece>(bytes);
        read::<Offer>(bytes);
        read::<Finish>(bytes);
        read::<Acknowledged>(bytes);
        read::<Hello>(bytes);
        read::<Form>(bytes);
    });
}
