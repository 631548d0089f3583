//! Limits the number of concurrent queries.
//!
//! Queries run on blocking threads, and can outnumber what the disk and the cores can serve. Each kind of query has its
//! own slots. With shared slots, one user's long listings could block the leader's jobs and every `/stat`.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Selects the slots that a query uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryKind {
    /// Reads a few rows.
    Point,
    /// Reads thousands of rows, such as a page of a listing or the pending repairs.
    Listing,
    /// Belongs to a background job of the leader, such as repair or failure detection.
    Job,
}

const POINT_SLOTS: usize = 64;
/// There are few jobs, and each runs one query at a time.
const JOB_SLOTS: usize = 16;

#[derive(Clone)]
pub(super) struct QuerySlots {
    points: Arc<Semaphore>,
    listings: Arc<Semaphore>,
    jobs: Arc<Semaphore>,
}

impl QuerySlots {
    pub(super) fn new() -> Self {
        let semaphore = |number| Arc::new(Semaphore::new(number));
        Self { points: semaphore(POINT_SLOTS), listings: semaphore(listing_slots()), jobs: semaphore(JOB_SLOTS) }
    }

    /// Waits for a slot, in order of arrival.
    pub(super) async fn acquire(&self, kind: QueryKind) -> Option<OwnedSemaphorePermit> {
        let semaphore = match kind {
            QueryKind::Point => &self.points,
            QueryKind::Listing => &self.listings,
            QueryKind::Job => &self.jobs,
        };
        // The semaphore is never closed.
        Arc::clone(semaphore).acquire_owned().await.ok()
    }
}

/// Listings are CPU-bound, so they get half of the cores and leave the rest to small queries.
fn listing_slots() -> usize {
    if ringmaster_platform::host::is_simulated() {
        return 2;
    }
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1))
}
