//! Limits background reads that timed out in a batch and are retried individually. Each occupies a file server thread,
//! which user requests need too.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use ringmaster_types::ServerId;

/// An estimate of a disk's queue depth.
const MAX_READS_PER_SERVER: usize = 32;

/// One semaphore per server, so that a hung disk does not block reads from others.
#[derive(Default)]
pub(super) struct UnbatchedReadLimiter(Mutex<HashMap<ServerId, Arc<Semaphore>>>);

impl UnbatchedReadLimiter {
    pub(super) async fn acquire(&self, server_id: ServerId) -> Option<OwnedSemaphorePermit> {
        self.semaphore(server_id).acquire_owned().await.ok()
    }

    fn semaphore(&self, server_id: ServerId) -> Arc<Semaphore> {
        let mut servers = self.0.lock();
        servers.retain(|_, limiter| Arc::strong_count(limiter) > 1);
        Arc::clone(servers.entry(server_id).or_insert_with(|| Arc::new(Semaphore::new(MAX_READS_PER_SERVER))))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn saturated_server_does_not_block_others() {
        let limiter = UnbatchedReadLimiter::default();
        let take = |id| limiter.acquire(ServerId(id)).now_or_never();
        let mut held: Vec<_> = (0..2 * MAX_READS_PER_SERVER).map_while(|_| take(1)).collect();
        assert_eq!(held.len(), MAX_READS_PER_SERVER);
        assert!(take(2).is_some() && take(1).is_none());
        held.pop();
        assert!(take(1).is_some());
    }
}
