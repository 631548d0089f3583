//! Parts that a disk did not give in time are asked for again, one by one. Each takes a thread there, which users need too.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use ringmaster_types::ServerId;

/// Eyeballed: the length of a disk's queue.
const AT_ONCE: usize = 32;

/// Each server has its own: a disk that hangs holds up no other one.
#[derive(Default)]
pub(super) struct Turns(Mutex<HashMap<ServerId, Arc<Semaphore>>>);

impl Turns {
    /// The turn lasts until the answer is dropped.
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
