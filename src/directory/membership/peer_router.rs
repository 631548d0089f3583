//! Dispatches calls from other directory nodes to the responsible component.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};

use super::peers::{PeerCall, PeerReply, decode, encode};
use crate::health::monitor::HealthMonitor;
use crate::health::timekeeping;
use crate::placement::allocator::PlacementAllocator;
use crate::repair::deletion;
use crate::repair::progress::RepairProgress;
use crate::security::secrets::ClusterSecrets;
use crate::transfer::active_reads::ActiveReads;
use ringmaster_consensus::{ConsensusHandle, PeerService};
use ringmaster_domain::NodeId;
use ringmaster_platform::clock::SharedClock;

pub(crate) struct PeerRouter {
    allocator: Arc<PlacementAllocator>,
    health_monitor: Arc<HealthMonitor>,
    progress: Arc<RepairProgress>,
    reads: ActiveReads,
    clock: SharedClock,
    secrets: Arc<ClusterSecrets>,
    handle: Mutex<Option<ConsensusHandle>>,
}

impl PeerRouter {
    pub(crate) fn new(
        allocator: Arc<PlacementAllocator>,
        health_monitor: Arc<HealthMonitor>,
        (progress, reads): (Arc<RepairProgress>, ActiveReads),
        (clock, secrets): (SharedClock, Arc<ClusterSecrets>),
    ) -> Self {
        Self { allocator, health_monitor, progress, reads, clock, secrets, handle: Mutex::new(None) }
    }

    /// Starts serving calls. The handle is set late because consensus needs the router in order to start.
    pub(crate) fn open(&self, handle: ConsensusHandle) {
        *self.slot() = Some(handle);
    }

    /// Stops serving calls. This breaks the reference cycle with consensus, which would otherwise keep the databases
    /// open.
    pub(crate) fn close(&self) {
        let handle = self.slot().take();
        drop(handle); // Outside the lock, because dropping the last handle can be slow.
    }

    fn slot(&self) -> MutexGuard<'_, Option<ConsensusHandle>> {
        self.handle.lock()
    }

    async fn dispatch(&self, call: PeerCall) -> Result<PeerReply, String> {
        let handle = self.slot().clone();
        let handle = handle.ok_or_else(|| "the node is starting or stopping: try again".to_owned())?;
        Ok(match call {
            PeerCall::Placer(call) => PeerReply::Placer(self.allocator.handle_call(&handle, call).await),
            PeerCall::JobStatus => PeerReply::JobStatus(self.progress.status()),
            PeerCall::Time => timekeeping::time_reply(&self.clock),
            PeerCall::OldestRead => PeerReply::OldestRead { seen_at: self.reads.oldest().map(|seen_at| seen_at.0) },
            PeerCall::RoomWanted => {
                self.health_monitor.servers.record_space_pressure();
                PeerReply::Noted
            }
            PeerCall::Secrets(call) => {
                PeerReply::Secrets(self.secrets.clone().handle_call(call, handle.status().term).await)
            }
            PeerCall::ConfirmDeletion(intended) => PeerReply::Verdict(deletion::judge(&handle, intended).await),
            PeerCall::Reach(call) => PeerReply::Reach(self.health_monitor.check_reachability(&handle, call).await),
        })
    }
}

/// Adapts the router to the service interface of consensus.
pub(crate) struct PeerRouterService(pub(crate) Arc<PeerRouter>);

impl PeerService for PeerRouterService {
    fn serve(&self, _from: NodeId, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let router = self.0.clone();
        Box::pin(async move {
            let call = decode(&request).map_err(|error| error.to_string())?;
            Ok(encode(&router.dispatch(call).await?))
        })
    }
}
