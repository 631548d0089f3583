//! Limits background reads that timed out in a batch and are retried individually. Each occupies a file server thread,
//! which user requests need too.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use ringmaster_types::ServerId;

/// An estimate of a disk's queue depth.
const AT_ONCE: usize = 32;

/// One semaphore per server, so that a hung disk does not block reads from others.
#[derive(Default)]
pub(super) struct Turns(Mutex<HashMap<ServerId, Arc<Semaphore>>>);

impl Turns {
    pub(super) async fn wait(&self, server_id: ServerId) -> Option<OwnedSemaphorePermit> {
        self.of(server_id).acquire_owned().await.ok()
    }

    fn of(&self, server_id: ServerId) -> Arc<Semaphore> {
        let mut servers = self.0.lock();
        servers.retain(|_, turns| Arc::strong_count(turns) > 1);
        Arc::clone(servers.entry(server_id).or_insert_with(|| Arc::new(Semaphore::new(AT_ONCE))))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_server_whose_turns_are_taken_holds_up_no_other_one() {
        let turns = Turns::default();
        let take = |id| turns.wait(ServerId(id)).now_or_never();
        let mut held: Vec<_> = (0..2 * AT_ONCE).map_while(|_| take(1)).collect();
        assert_eq!(held.len(), AT_ONCE);
        assert!(take(2).is_some() && take(1).is_none());
        held.pop();
        assert!(take(1).is_some());
    }
}
