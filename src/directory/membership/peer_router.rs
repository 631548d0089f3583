//! Dispatches calls from other directory nodes to the responsible component.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};

use super::peers::{PeerCall, PeerReply, decode, encode};
use crate::health::monitor::HealthMonitor;
use crate::health::timekeeping;
use crate::placement::allocator::Allocator;
use crate::repair::deletion;
use crate::repair::progress::Progress;
use crate::security::secrets::Secrets;
use crate::transfer::active_reads::Reads;
use ringmaster_consensus::{Handle, PeerService};
use ringmaster_domain::NodeId;
use ringmaster_platform::clock::SharedClock;

pub(crate) struct PeerRouter {
    allocator: Arc<Allocator>,
    lookout: Arc<HealthMonitor>,
    progress: Arc<Progress>,
    reads: Reads,
    clock: SharedClock,
    secrets: Arc<Secrets>,
    handle: Mutex<Option<Handle>>,
}

impl PeerRouter {
    pub(crate) fn new(
        allocator: Arc<Allocator>,
        lookout: Arc<HealthMonitor>,
        (progress, reads): (Arc<Progress>, Reads),
        (clock, secrets): (SharedClock, Arc<Secrets>),
    ) -> Self {
        Self { allocator, lookout, progress, reads, clock, secrets, handle: Mutex::new(None) }
    }

    /// Starts serving calls. The handle is set late because consensus needs the router in order to start.
    pub(crate) fn open(&self, handle: Handle) {
        *self.slot() = Some(handle);
    }

    /// Stops serving calls. This breaks the reference cycle with consensus, which would otherwise keep the databases
    /// open.
    pub(crate) fn close(&self) {
        let handle = self.slot().take();
        drop(handle); // After the slot is free again: this may be the last one, and take its time.
    }

    fn slot(&self) -> MutexGuard<'_, Option<Handle>> {
        self.handle.lock()
    }

    async fn answer(&self, call: PeerCall) -> Result<PeerReply, String> {
        let handle = self.slot().clone();
        let handle = handle.ok_or_else(|| "the node is starting or stopping: try again".to_owned())?;
        Ok(match call {
            PeerCall::Placer(call) => PeerReply::Placer(self.allocator.answer(&handle, call).await),
            PeerCall::JobStatus => PeerReply::JobStatus(self.progress.status()),
            PeerCall::Time => timekeeping::told(&self.clock),
            PeerCall::OldestRead => PeerReply::OldestRead { seen_at: self.reads.oldest().map(|seen_at| seen_at.0) },
            PeerCall::RoomWanted => {
                self.lookout.servers.room_is_wanted();
                PeerReply::Noted
            }
            PeerCall::Secrets(call) => {
                PeerReply::Secrets(self.secrets.clone().answer(call, handle.status().term).await)
            }
            PeerCall::ConfirmDeletion(intended) => PeerReply::Verdict(deletion::judge(&handle, intended).await),
            PeerCall::Reach(call) => PeerReply::Reach(self.lookout.answer(&handle, call).await),
        })
    }
}

/// Adapts the router to the service interface of consensus.
pub(crate) struct PeerCalls(pub(crate) Arc<PeerRouter>);

impl PeerService for PeerCalls {
    fn serve(&self, _from: NodeId, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let board = self.0.clone();
        Box::pin(async move {
            let call = decode(&request).map_err(|error| error.to_string())?;
            Ok(encode(&board.answer(call).await?))
        })
    }
}
