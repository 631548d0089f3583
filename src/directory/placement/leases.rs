//! Requests placements for uploads from the leader's [`PlacementAllocator`], and maintains their leases. A lease makes
//! the leader count an uncommitted upload towards the load of its file servers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio_util::task::AbortOnDropHandle;

use super::allocator::{PlacementAllocator, is_leader};
use super::placer::message::{
    PlacementRequest, PlacementResponse, PlacerCall, PlacerReply, RENEW_EVERY, ReleasePlacement, RenewPlacement,
};
use crate::error::{ApiError, ApiResult};
use crate::health::monitor::address;
use crate::membership::peers::{self, PeerCall, PeerReply};
use crate::node::DirectoryNode;
use ringmaster_client::blobs::ServerAddress;
use ringmaster_consensus::ConsensusHandle;
use ringmaster_domain::placement::{ServerLocation, machines, spread};
use ringmaster_domain::{BlobId, ClusterTime, ServerId, query};
use ringmaster_platform::task;
use ringmaster_protocol::batch::small_copy_bytes;
use ringmaster_protocol::problem::Code;

/// Sends a placement call to the leader.
async fn call_placer(handle: &ConsensusHandle, call: PlacerCall) -> ApiResult<PlacerReply> {
    match peers::call_leader(handle, &PeerCall::Placer(call)).await? {
        PeerReply::Placer(reply) => Ok(reply),
        other => Err(ApiError::internal(format!("unexpected response from the leader to a placement call: {other:?}"))),
    }
}

/// The target servers of one upload, which counts as in flight until this is dropped.
pub(crate) struct UploadPlacement {
    /// The primary first.
    pub(crate) targets: Vec<ServerAddress>,
    /// When the leader chose the targets.
    pub(crate) cluster_time: ClusterTime,
    _lease: PlacementLease,
}

/// Renews an upload's lease at the current leader, and releases it when dropped.
struct PlacementLease {
    blob_id: BlobId,
    handle: ConsensusHandle,
    allocator: Arc<PlacementAllocator>,
    /// `None` for a small file, which barely affects the balance if its lease expires.
    _renewal: Option<AbortOnDropHandle<()>>,
}

impl PlacementLease {
    fn new(node: &DirectoryNode, blob_id: BlobId, size_hint: u64) -> Self {
        let (handle, is_small) = (node.handle().clone(), (1..=small_copy_bytes()).contains(&size_hint));
        let renewal = (!is_small).then(|| AbortOnDropHandle::new(task::spawn(renew(handle.clone(), blob_id))));
        Self { blob_id, handle, allocator: Arc::clone(&node.allocator), _renewal: renewal }
    }
}

async fn renew(handle: ConsensusHandle, blob_id: BlobId) {
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        if let Err(error) = call_placer(&handle, PlacerCall::Renew(RenewPlacement { blob_id })).await {
            tracing::debug!(%blob_id, cause = ?error, "cannot renew the lease of an upload in flight");
        }
    }
}

impl Drop for PlacementLease {
    fn drop(&mut self) {
        if is_leader(&self.handle) {
            self.allocator.release(self.blob_id);
            return;
        }
        let (blob_id, handle) = (self.blob_id, self.handle.clone());
        task::spawn(async move {
            if let Err(error) = call_placer(&handle, PlacerCall::Release(ReleasePlacement { blob_id })).await {
                tracing::debug!(
                    %blob_id,
                    cause = ?error,
                    "cannot release the lease of an upload; it expires automatically"
                );
            }
        });
    }
}

/// The most attempts while the leader is missing or changing, so that placement survives an election as the commit
/// does.
const MAX_ATTEMPTS: u32 = 40;
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl DirectoryNode {
    /// Asks the leader to choose servers outside `excluded` for a new blob.
    pub(crate) async fn place(
        &self,
        blob_id: BlobId,
        size_hint: u64,
        excluded: Vec<ServerId>,
    ) -> ApiResult<UploadPlacement> {
        let request = PlacementRequest { blob_id, size_hint, excluded };
        let call = PlacerCall::Place(request);
        for _ in 0..MAX_ATTEMPTS {
            // Safe to repeat: a blob that is placed twice counts once.
            let (handle, call) = (self.handle(), call.clone());
            let reply = if is_leader(handle) {
                Ok(self.allocator.handle_call(handle, call).await)
            } else {
                call_placer(handle, call).boxed().await
            };
            let response = match reply {
                Ok(PlacerReply::Placement(response)) => response,
                Err(error) if error.code != Code::NoLeader => return Err(error),
                Err(error) if self.handle().has_lost_leader() => return Err(error),
                _ => {
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
            };
            return match response {
                PlacementResponse::Placed { targets, placed_at } => Ok(UploadPlacement {
                    targets: targets.into_iter().map(ServerAddress::from).collect(),
                    cluster_time: ClusterTime(placed_at),
                    _lease: PlacementLease::new(self, blob_id, size_hint),
                }),
                PlacementResponse::Full => Err(self.explain_min_copies(self.storage_full_error().await).await),
                refused => Err(self.explain_min_copies(placement_error(&refused)).await),
            };
        }
        Err(ApiError::no_leader())
    }

    /// Replacement servers for copies that failed during a write: eligible servers without a copy, in ring order after
    /// the first of `holders`, preferring other zones and machines. While `holders` are on fewer machines than
    /// `min_copies` requires, only servers on other machines qualify.
    pub(crate) async fn substitutes(&self, holders: &[ServerId], lost: &[ServerId]) -> ApiResult<Vec<ServerAddress>> {
        let ring = self.handle().read(|store| query::ring(store)).await?;
        let start = ring.order.iter().position(|id| Some(id) == holders.first()).unwrap_or(0);
        let order = ring.order.iter().cycle().skip(start).take(ring.order.len());
        let eligible = order.filter(|id| !holders.contains(id) && !lost.contains(id) && !self.servers.is_unfit(**id));
        let find = |id: &ServerId| ring.servers.iter().find(|server| server.server_id == *id);
        let eligible = eligible.filter_map(find).filter(|server| server.is_eligible());
        let staying = || holders.iter().filter_map(find).filter(|server| !server.is_drained());
        let used = machines(staying());
        let eligible =
            eligible.filter(|server| used.len() >= ring.required_machines || !used.contains(server.machine()));
        let taken = staying().map(ServerLocation::of);
        let order = spread(eligible.map(|server| (server.server_id, ServerLocation::of(server))), taken, usize::MAX);
        Ok(order.iter().filter_map(find).map(address).collect())
    }
}

fn placement_error(response: &PlacementResponse) -> ApiError {
    match response {
        PlacementResponse::Busy => {
            ApiError::new(Code::TooManyRequests, "too many files are being written: try again in a moment")
        }
        PlacementResponse::NoFileServer => ApiError::new(
            Code::NoFileServer,
            "no file server is available to store the file: try again, or ask an admin to start one (`ringmaster \
             fileserver`)",
        ),
        PlacementResponse::Failed => ApiError::no_leader().because("the leader cannot read the file server records"),
        PlacementResponse::Placed { .. } | PlacementResponse::Full => {
            ApiError::internal("a successful placement was reported as a failure")
        }
    }
}
