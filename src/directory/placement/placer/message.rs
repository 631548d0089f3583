//! The messages with which a follower obtains, renews and releases an upload's placement at the leader. They use the
//! envelope of `membership::peers`. A field may be added with a default, but must never change its meaning.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::PlacementSpec;
use ringmaster_client::blobs::ServerAddress;
use ringmaster_domain::{BlobId, ClusterTime, Epoch, ServerId, ServerUuid};

/// How often a follower renews the lease of a running upload: three times per lease period, since renewals may be lost.
pub const RENEW_EVERY: Duration = Duration::from_secs(20);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacerCall {
    Place(PlacementRequest),
    Renew(RenewPlacement),
    Release(ReleasePlacement),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementRequest {
    pub blob_id: BlobId,
    /// Bytes, 0 where the size is not known.
    pub size_hint: u64,
    #[serde(default)]
    pub excluded: Vec<ServerId>,
}

/// The upload is still running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewPlacement {
    pub blob_id: BlobId,
}

/// The outcome of the upload is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasePlacement {
    pub blob_id: BlobId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacerReply {
    Placement(PlacementResponse),
    /// The reply to `Renew` or `Release`: whether the lease existed.
    Known(bool),
    /// The called node is not the leader.
    NotLeader,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementResponse {
    Placed {
        /// The primary first.
        targets: Vec<PlacementTarget>,
        /// The leader's cluster time at placement, in milliseconds. The age of the upload's receipts (the file servers'
        /// confirmations of stored copies) is measured from it.
        placed_at: u64,
    },
    NoFileServer,
    Full,
    Busy,
    /// The leader could not read its own state.
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementTarget {
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub uuid: ServerUuid,
    pub url: String,
}

impl From<PlacementSpec> for PlacementRequest {
    fn from(PlacementSpec { blob_id, size_hint, excluded }: PlacementSpec) -> Self {
        Self { blob_id, size_hint, excluded: excluded.into_iter().collect() }
    }
}

impl From<PlacementRequest> for PlacementSpec {
    fn from(PlacementRequest { blob_id, size_hint, excluded }: PlacementRequest) -> Self {
        Self { blob_id, size_hint, excluded: excluded.into_iter().collect() }
    }
}

impl PlacementResponse {
    pub fn placed(targets: &[ServerAddress], placed_at: ClusterTime) -> Self {
        Self::Placed { targets: targets.iter().map(PlacementTarget::from).collect(), placed_at: placed_at.0 }
    }
}

impl From<&ServerAddress> for PlacementTarget {
    fn from(at: &ServerAddress) -> Self {
        Self { server_id: at.server_id, epoch: at.epoch, uuid: at.uuid, url: at.url.clone() }
    }
}

impl From<PlacementTarget> for ServerAddress {
    fn from(PlacementTarget { server_id, epoch, uuid, url }: PlacementTarget) -> Self {
        Self { server_id, epoch, uuid, url }
    }
}
