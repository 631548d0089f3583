//! Calls between directory nodes outside consensus, such as placement requests and reachability polls.
//!
//! A message is a version byte followed by MessagePack. Never change a variant's meaning; add a new variant. An older
//! node rejects an unknown call, which the caller treats as no response.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{ApiError, ApiResult};
use crate::health::monitor::{ReachCall, ReachReply};
use crate::placement::placer::message::{PlacerCall, PlacerReply};
use crate::repair::deletion::{DeletionIntent, DeletionVerdict};
use crate::repair::progress::RepairJobStatus;
use crate::security::secrets::{SecretsCall, SecretsReply};
use ringmaster_consensus::{ConsensusHandle, PeerRequestError};
use ringmaster_domain::NodeId;

/// The largest message, in bytes.
const MAX_BYTES: usize = 64 * 1024;
/// Raised when the envelope itself changes. Nodes of two versions refuse one another's calls.
const VERSION: u8 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerCall {
    /// Asks the leader to place an upload, or to renew or release its lease.
    Placer(PlacerCall),
    Reach(ReachCall),
    /// Asks the leader for the progress of its repair job.
    JobStatus,
    /// Asks for the node's wall clock.
    Time,
    /// Asks for the cluster time of the state that the node's oldest running read uses.
    OldestRead,
    /// Notifies the leader that a file was rejected for lack of space.
    RoomWanted,
    Secrets(SecretsCall),
    /// Asks whether the node's own state allows a deletion.
    ConfirmDeletion(DeletionIntent),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerReply {
    Placer(PlacerReply),
    Reach(ReachReply),
    JobStatus(RepairJobStatus),
    Time {
        wall_ms: u64,
    },
    OldestRead {
        /// In cluster time; `None` if no read is running.
        seen_at: Option<u64>,
    },
    Noted,
    Secrets(SecretsReply),
    Verdict(DeletionVerdict),
}

/// A message from a peer cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerMessageError {
    #[error("a message of {0} bytes is too large")]
    TooLarge(usize),
    #[error("the other node uses a different protocol version: run the same release on both")]
    Version,
    #[error("the message is invalid, or from a newer release: {0}")]
    Malformed(#[from] rmp_serde::decode::Error),
}

pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    let mut bytes = vec![VERSION];
    rmp_serde::encode::write_named(&mut bytes, message).expect("numbers and strings have a form in MessagePack");
    Bytes::from(bytes)
}

/// # Errors
/// When the message is too large, of another version, or malformed.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, PeerMessageError> {
    if bytes.len() > MAX_BYTES {
        return Err(PeerMessageError::TooLarge(bytes.len()));
    }
    let (version, message) = bytes.split_first().ok_or(PeerMessageError::Version)?;
    if *version != VERSION {
        return Err(PeerMessageError::Version);
    }
    Ok(rmp_serde::from_slice(message)?)
}

/// Sends a call to a node and decodes the reply.
///
/// # Errors
/// When the node is unreachable or rejects the call.
pub(crate) async fn call_node(
    handle: &ConsensusHandle,
    node: NodeId,
    call: &PeerCall,
) -> Result<PeerReply, PeerRequestError> {
    let reply = handle.ask(node, encode(call)).await?;
    decode(&reply).map_err(|error| PeerRequestError::Refused { node, cause: error.to_string() })
}

/// Sends a call to the leader and decodes the reply.
///
/// # Errors
/// When there is no leader, or the reply cannot be decoded.
pub(crate) async fn call_leader(handle: &ConsensusHandle, call: &PeerCall) -> ApiResult<PeerReply> {
    let reply = handle.ask_leader(encode(call)).await?;
    decode(&reply).map_err(ApiError::internal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::placer::PlacementSpec;
    use crate::placement::placer::message::{
        PlacementRequest, PlacementResponse, PlacementTarget, ReleasePlacement, RenewPlacement,
    };
    use ringmaster_client::blobs::ServerAddress;
    use ringmaster_domain::{BlobId, ClusterTime, Epoch, ServerId, ServerUuid};
    use ringmaster_testkit::fuzz::try_bytes;

    #[test]
    fn messages_round_trip() {
        let spec = PlacementSpec { blob_id: BlobId(u128::MAX), size_hint: 7, excluded: [ServerId(3)].into() };
        for call in [
            PeerCall::Placer(PlacerCall::Place(PlacementRequest::from(spec.clone()))),
            PeerCall::Placer(PlacerCall::Renew(RenewPlacement { blob_id: BlobId(1) })),
            PeerCall::Placer(PlacerCall::Release(ReleasePlacement { blob_id: BlobId(2) })),
            PeerCall::Reach(ReachCall { server_id: ServerId(1), epoch: Epoch(2) }),
            PeerCall::Time,
            PeerCall::OldestRead,
            PeerCall::RoomWanted,
            PeerCall::Secrets(SecretsCall::Tell),
        ] {
            assert_eq!(decode::<PeerCall>(&encode(&call)).expect("a call"), call);
        }
        assert_eq!(PlacementSpec::from(PlacementRequest::from(spec.clone())), spec);

        let at =
            ServerAddress { server_id: ServerId(1), epoch: Epoch(2), uuid: ServerUuid(3), url: "https://a".to_owned() };
        assert_eq!(ServerAddress::from(PlacementTarget::from(&at)), at);
        for reply in [
            PeerReply::Placer(PlacerReply::Placement(PlacementResponse::placed(&[at], ClusterTime(9)))),
            PeerReply::Placer(PlacerReply::Placement(PlacementResponse::Full)),
            PeerReply::Placer(PlacerReply::Known(true)),
            PeerReply::Placer(PlacerReply::NotLeader),
            PeerReply::Reach(ReachReply::Reached),
            PeerReply::Reach(ReachReply::NotReached { cause: "refused".to_owned() }),
            PeerReply::Reach(ReachReply::CannotTell),
            PeerReply::Time { wall_ms: u64::MAX },
            PeerReply::OldestRead { seen_at: None },
            PeerReply::OldestRead { seen_at: Some(7) },
            PeerReply::Noted,
            PeerReply::Secrets(SecretsReply::default()),
        ] {
            assert_eq!(decode::<PeerReply>(&encode(&reply)).expect("a reply"), reply);
        }
    }

    #[test]
    fn rejects_invalid_messages() {
        let call = encode(&PeerCall::Reach(ReachCall { server_id: ServerId(1), epoch: Epoch(2) }));
        let mut newer = call.to_vec();
        newer[0] = VERSION + 1;
        assert!(matches!(decode::<PeerCall>(&newer), Err(PeerMessageError::Version)));
        assert!(matches!(decode::<PeerCall>(b""), Err(PeerMessageError::Version)));
        assert!(matches!(decode::<PeerCall>(&call[..call.len() - 1]), Err(PeerMessageError::Malformed(_))));
        assert!(matches!(decode::<PeerCall>(&vec![VERSION; MAX_BYTES + 1]), Err(PeerMessageError::TooLarge(_))));
    }

    #[test]
    fn fuzz_messages() {
        let placed = PlacementResponse::Full;
        let valid = [
            encode(&PeerCall::Placer(PlacerCall::Release(ReleasePlacement { blob_id: BlobId(2) }))),
            encode(&PeerCall::Reach(ReachCall { server_id: ServerId(1), epoch: Epoch(2) })),
            encode(&PeerReply::Placer(PlacerReply::Placement(placed))),
            encode(&PeerReply::Reach(ReachReply::NotReached { cause: "refused".to_owned() })),
        ];
        try_bytes(&valid, |bytes| {
            if let Ok(call) = decode::<PeerCall>(bytes) {
                assert_eq!(decode::<PeerCall>(&encode(&call)).expect("a call"), call);
            }
            if let Ok(reply) = decode::<PeerReply>(bytes) {
                assert_eq!(decode::<PeerReply>(&encode(&reply)).expect("a reply"), reply);
            }
        });
    }
}
