//! The lease under which a mount holds its locks. The cluster releases the locks if the lease is not renewed. It is
//! opened when the first lock is taken.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use fuser::Errno;
use ringmaster_protocol::fs::LEASE_SECS;
use tokio::sync::Mutex;

use crate::Result;
use crate::remote::RetryingClient;

/// The lease is renewed after a sixth of its lifetime, so that it survives an outage that lasts for most of the
/// lifetime.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(LEASE_SECS / 6);

#[derive(Default)]
pub(crate) struct MountLease {
    /// 0 if no lease is open.
    id: AtomicU64,
    opening: Mutex<()>,
}

impl MountLease {
    pub(crate) fn current(&self) -> Option<u64> {
        Some(self.id.load(SeqCst)).filter(|id| *id != 0)
    }

    pub(crate) async fn open(&self, remote: &RetryingClient) -> Result<u64> {
        let _opening = self.opening.lock().await;
        if let Some(id) = self.current() {
            return Ok(id);
        }
        let lease = remote.call(|it| async move { it.renew_lease(None).await }).await?;
        self.id.store(lease.id, SeqCst);
        Ok(lease.id)
    }

    /// Stops renewing a lease, so that the cluster releases whichever locks it still has.
    pub(crate) fn abandon(&self, id: u64) {
        if self.id.compare_exchange(id, 0, SeqCst, SeqCst).is_ok() {
            tracing::warn!("the lease was lost with its locks: files that were locked must be opened again");
        }
    }

    pub(crate) async fn renew(&self, remote: &RetryingClient) {
        if let Some(id) = self.current()
            && remote.call(|it| async move { it.renew_lease(Some(id)).await }).await == Err(Errno::ESTALE)
        {
            self.abandon(id);
        }
    }

    pub(crate) async fn keep_alive(&self, remote: &RetryingClient) {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            self.renew(remote).await;
        }
    }

    pub(crate) async fn end(&self, remote: &RetryingClient) {
        if let id @ 1.. = self.id.swap(0, SeqCst) {
            remote.call(|it| async move { it.end_lease(id).await }).await.ok();
        }
    }
}
