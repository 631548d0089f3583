//! Reads the parts of a batch on one thread while that is fast, and in parallel otherwise.
//!
//! Reading from the page cache is faster than waking a thread. Disk reads should wait in the disk's queue, not behind a
//! sector that takes seconds.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use crate::transfer::blocking;

/// A single thread is used while it reads [`MIN_PARTS_PER_WINDOW`] parts in each such window. An estimate: a fraction
/// of one seek.
const ALONE: Duration = Duration::from_millis(2);
const QUICK: usize = 16;
/// Bounded because writes need threads from the same pool.
const HELPERS: usize = 16;

struct Reading<T> {
    /// The index of the first part that no thread has started.
    next: usize,
    found: Vec<Option<T>>,
}

fn lock<T>(reading: &Mutex<Reading<T>>) -> MutexGuard<'_, Reading<T>> {
    reading.lock()
}

/// Calls the blocking `read` for each index below `count`. Results that are not ready at `deadline` are `None`.
pub(super) async fn read_all<T: Send + 'static>(
    count: usize,
    late: impl Future<Output = ()>,
    read: impl Fn(usize) -> T + Send + Sync + 'static,
) -> Vec<Option<T>> {
    let shared = Arc::new((Mutex::new(Reading { next: 0, found: (0..count).map(|_| None).collect() }), read));
    let reader = || {
        let shared = Arc::clone(&shared);
        blocking(move || {
            let mut reading = lock(&shared.0);
            while reading.next < reading.found.len() {
                let at = reading.next;
                reading.next += 1;
                drop(reading);
                let found = shared.1(at);
                reading = lock(&shared.0);
                if let Some(place) = reading.found.get_mut(at) {
                    *place = Some(found);
                }
            }
        })
    };
    let all = async {
        let mut first = pin!(reader());
        let mut next = 0;
        while next + 1 < count {
            if timeout(ALONE, &mut first).await.is_ok() {
                return;
            }
            let before = std::mem::replace(&mut next, lock(&shared.0).next);
            if next - before < QUICK {
                break;
            }
        }
        drop(join(first, join_all((next.max(1)..count).take(HELPERS).map(|_| reader()))).await);
    };
    tokio::select! {
        biased;
        () = all => {}
        () = late => {}
    }
    std::mem::take(&mut lock(&shared.0).found)
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn parts_that_hang_hold_up_neither_the_others_nor_the_answer() {
        // No read finishes until all have started.
        let all = Barrier::new(9);
        let found = read_all(9, pending(), move |at| (all.wait(), at).1);
        let found = timeout(Duration::from_secs(60), found).await.expect("they are read side by side");
        assert!(found.into_iter().eq((0..9).map(Some)));

        let (_hangs, until) = std::sync::mpsc::channel::<()>();
        let until = Mutex::new(until);
        assert_eq!(read_all(2, ready(()), move |_| until.lock().recv()).await, [None, None]);
    }
}
