//! Requests placements for uploads from the leader's [`PlacementAllocator`], and maintains their leases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio_util::task::AbortOnDropHandle;

use super::allocator::{Allocator, leads};
use super::placer::message::{PlacementAnswer, PlacementRequest, PlacerCall, PlacerReply, RENEW_EVERY, Release, Renew};
use crate::error::{ApiError, ApiResult};
use crate::health::monitor::address;
use crate::membership::peers::{self, PeerCall, PeerReply};
use crate::node::Node;
use ringmaster_client::blobs::ServerAddress;
use ringmaster_consensus::Handle;
use ringmaster_domain::placement::{Location, machines, spread};
use ringmaster_domain::{BlobId, ClusterTime, ServerId, query};
use ringmaster_platform::task;
use ringmaster_protocol::batch::small_copy_bytes;
use ringmaster_protocol::problem::Code;

/// Sends a placement call to the leader.
async fn ask(handle: &Handle, call: PlacerCall) -> ApiResult<PlacerReply> {
    match peers::ask_leader(handle, &PeerCall::Placer(call)).await? {
        PeerReply::Placer(reply) => Ok(reply),
        other => Err(ApiError::internal(format!("unexpected response from the leader to a placement call: {other:?}"))),
    }
}

/// The target servers of one upload, which counts as in flight until this is dropped.
pub(crate) struct Placed {
    /// The primary first.
    pub(crate) targets: Vec<ServerAddress>,
    /// When the leader chose the targets.
    pub(crate) cluster_time: ClusterTime,
    _in_flight: InFlight,
}

/// Renews an upload's lease at the current leader, and releases it when dropped.
struct InFlight {
    blob_id: BlobId,
    handle: Handle,
    allocator: Arc<Allocator>,
    /// `None` for a small file, which barely affects the balance if its lease expires.
    _renewal: Option<AbortOnDropHandle<()>>,
}

impl InFlight {
    fn new(node: &Node, blob_id: BlobId, size_hint: u64) -> Self {
        let (handle, is_small) = (node.handle().clone(), (1..=small_copy_bytes()).contains(&size_hint));
        let renewal = (!is_small).then(|| AbortOnDropHandle::new(task::spawn(renew(handle.clone(), blob_id))));
        Self { blob_id, handle, allocator: Arc::clone(&node.allocator), _renewal: renewal }
    }
}

async fn renew(handle: Handle, blob_id: BlobId) {
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        if let Err(error) = ask(&handle, PlacerCall::Renew(Renew { blob_id })).await {
            tracing::debug!(%blob_id, cause = ?error, "cannot renew the lease of an upload in flight");
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if leads(&self.handle) {
            self.allocator.release(self.blob_id);
            return;
        }
        let (blob_id, handle) = (self.blob_id, self.handle.clone());
        task::spawn(async move {
            if let Err(error) = ask(&handle, PlacerCall::Release(Release { blob_id })).await {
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
const ASKS: u32 = 40;
const ASK_AGAIN: Duration = Duration::from_millis(100);

impl Node {
    /// Asks the leader to choose servers outside `excluded` for a new blob.
    pub(crate) async fn place(&self, blob_id: BlobId, size_hint: u64, excluded: Vec<ServerId>) -> ApiResult<Placed> {
        let request = PlacementRequest { blob_id, size_hint, excluded };
        let call = PlacerCall::Place(request);
        for _ in 0..ASKS {
            // Safe to repeat: a blob that is placed twice counts once.
            let (handle, call) = (self.handle(), call.clone());
            let reply = if leads(handle) {
                Ok(self.allocator.answer(handle, call).await)
            } else {
                ask(handle, call).boxed().await
            };
            let answer = match reply {
                Ok(PlacerReply::Placement(answer)) => answer,
                Err(error) if error.code != Code::NoLeader => return Err(error),
                Err(error) if self.handle().has_lost_leader() => return Err(error),
                _ => {
                    tokio::time::sleep(ASK_AGAIN).await;
                    continue;
                }
            };
            return match answer {
                PlacementAnswer::Placed { targets, placed_at } => Ok(Placed {
                    targets: targets.into_iter().map(ServerAddress::from).collect(),
                    cluster_time: ClusterTime(placed_at),
                    _in_flight: InFlight::new(self, blob_id, size_hint),
                }),
                PlacementAnswer::Full => Err(self.explain_min_copies(self.no_room().await).await),
                refused => Err(self.explain_min_copies(nowhere(&refused)).await),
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
        let fit = order.filter(|id| !holders.contains(id) && !lost.contains(id) && !self.servers.is_unfit(**id));
        let find = |id: &ServerId| ring.servers.iter().find(|server| server.server_id == *id);
        let fit = fit.filter_map(find).filter(|server| server.is_eligible());
        let staying = || holders.iter().filter_map(find).filter(|server| !server.is_drained());
        let used = machines(staying());
        let fit = fit.filter(|server| used.len() >= ring.required_machines || !used.contains(server.machine()));
        let taken = staying().map(Location::of);
        let order = spread(fit.map(|server| (server.server_id, Location::of(server))), taken, usize::MAX);
        Ok(order.iter().filter_map(find).map(address).collect())
    }
}

fn nowhere(answer: &PlacementAnswer) -> ApiError {
    match answer {
        PlacementAnswer::Busy => {
            ApiError::new(Code::TooManyRequests, "too many files are being written: try again in a moment")
        }
        PlacementAnswer::NoFileServer => ApiError::new(
            Code::NoFileServer,
            "no file server is available to store the file: try again, or ask an admin to start one (`ringmaster \
             fileserver`)",
        ),
        PlacementAnswer::Failed => ApiError::no_leader().because("the leader cannot read the file server records"),
        PlacementAnswer::Placed { .. } | PlacementAnswer::Full => {
            ApiError::internal("a successful placement was reported as a failure")
        }
    }
}
