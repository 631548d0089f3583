//! Reads the parts of a batch on one thread while that is fast, and in parallel otherwise.
//!
//! Reading from the page cache is faster than waking a thread, so one thread is best for cached data. Reads that go to
//! the disk run in parallel, so that one sector that takes seconds does not hold up the others.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use crate::transfer::blocking;

/// A single thread is used while it reads [`MIN_PARTS_PER_WINDOW`] parts in each such window. An estimate: a fraction
/// of one seek.
const SINGLE_THREAD_WINDOW: Duration = Duration::from_millis(2);
const MIN_PARTS_PER_WINDOW: usize = 16;
/// Bounded because writes need threads from the same pool.
const MAX_EXTRA_THREADS: usize = 16;

struct ParallelReadState<T> {
    /// The index of the first part that no thread has started.
    next: usize,
    found: Vec<Option<T>>,
}

fn lock<T>(state: &Mutex<ParallelReadState<T>>) -> MutexGuard<'_, ParallelReadState<T>> {
    state.lock()
}

/// Calls the blocking `read` for each index below `count`. Results that are not ready at `deadline` are `None`.
pub(super) async fn read_all<T: Send + 'static>(
    count: usize,
    deadline: impl Future<Output = ()>,
    read: impl Fn(usize) -> T + Send + Sync + 'static,
) -> Vec<Option<T>> {
    let shared = Arc::new((Mutex::new(ParallelReadState { next: 0, found: (0..count).map(|_| None).collect() }), read));
    let reader = || {
        let shared = Arc::clone(&shared);
        blocking(move || {
            let mut state = lock(&shared.0);
            while state.next < state.found.len() {
                let index = state.next;
                state.next += 1;
                drop(state);
                let found = shared.1(index);
                state = lock(&shared.0);
                if let Some(slot) = state.found.get_mut(index) {
                    *slot = Some(found);
                }
            }
        })
    };
    let all = async {
        let mut first = pin!(reader());
        let mut next = 0;
        while next + 1 < count {
            if timeout(SINGLE_THREAD_WINDOW, &mut first).await.is_ok() {
                return;
            }
            let before = std::mem::replace(&mut next, lock(&shared.0).next);
            if next - before < MIN_PARTS_PER_WINDOW {
                break;
            }
        }
        drop(join(first, join_all((next.max(1)..count).take(MAX_EXTRA_THREADS).map(|_| reader()))).await);
    };
    tokio::select! {
        biased;
        () = all => {}
        () = deadline => {}
    }
    std::mem::take(&mut lock(&shared.0).found)
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn hung_reads_block_neither_other_reads_nor_the_response() {
        // No read finishes until all have started.
        let all = Barrier::new(9);
        let found = read_all(9, pending(), move |index| (all.wait(), index).1);
        let found = timeout(Duration::from_secs(60), found).await.expect("they are read side by side");
        assert!(found.into_iter().eq((0..9).map(Some)));

        let (_hangs, until) = std::sync::mpsc::channel::<()>();
        let until = Mutex::new(until);
        assert_eq!(read_all(2, ready(()), move |_| until.lock().recv()).await, [None, None]);
    }
}
