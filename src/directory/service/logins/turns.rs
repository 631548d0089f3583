//! The priority queue of the password hashing threads.
//!
//! Known clients go first, so a user at a familiar address does not wait behind guessers. After a failed attempt by an
//! unknown client, the thread serves only known clients for as long as that attempt took. Guessers thus get at most
//! half of the threads' time.

use std::collections::VecDeque;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::time::Instant;

/// The queue capacity per priority: about a second of work.
pub(super) const WAITING: usize = 32;

/// Whether a job is for a known client, which is served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The client is logged in, or has logged in from this address before.
    Known,
    Stranger,
}

/// The queue that all hashing threads share.
#[derive(Debug)]
pub(super) struct Turns<J> {
    waiting: Mutex<Waiting<J>>,
    changed: Condvar,
}

#[derive(Debug)]
struct Waiting<J> {
    known: VecDeque<J>,
    strangers: VecDeque<J>,
    ended: bool,
}

impl<J> Turns<J> {
    pub(super) fn new() -> Self {
        let waiting = Waiting { known: VecDeque::new(), strangers: VecDeque::new(), ended: false };
        Self { waiting: Mutex::new(waiting), changed: Condvar::new() }
    }

    /// Returns false if the queue is full.
    pub(super) fn give(&self, job: J, standing: Standing) -> bool {
        let mut waiting = self.lock();
        let queue = match standing {
            Standing::Known => &mut waiting.known,
            Standing::Stranger => &mut waiting.strangers,
        };
        if queue.len() >= WAITING {
            return false;
        }
        queue.push_back(job);
        drop(waiting);
        // Wake all threads, because a paused thread leaves an unknown client's job to another.
        self.changed.notify_all();
        true
    }

    /// Blocks until a job is available, skipping unknown clients before `paused_until`. `None` once the queue is
    /// closed.
    pub(super) fn next(&self, rests_until: Instant) -> Option<(J, Standing)> {
        let mut waiting = self.lock();
        loop {
            if waiting.ended {
                return None;
            }
            if let Some(job) = waiting.known.pop_front() {
                return Some((job, Standing::Known));
            }
            let rest = rests_until.saturating_duration_since(Instant::now());
            if !rest.is_zero() {
                self.changed.wait_for(&mut waiting, rest);
            } else if let Some(job) = waiting.strangers.pop_front() {
                return Some((job, Standing::Stranger));
            } else {
                self.changed.wait(&mut waiting);
            }
        }
    }

    /// Stops the threads.
    pub(super) fn end(&self) {
        self.lock().ended = true;
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, Waiting<J>> {
        self.waiting.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn who_is_known_goes_first_and_waits_for_no_rest() {
        let (turns, now) = (Turns::new(), Instant::now());
        for at in 0..WAITING {
            assert!(turns.give(at, Standing::Stranger));
        }
        assert!(!turns.give(99, Standing::Stranger), "as many as may");
        assert!(turns.give(100, Standing::Known));
        let rested = now + Duration::from_millis(50);
        assert_eq!(turns.next(now + Duration::from_secs(3600)), Some((100, Standing::Known)));
        assert_eq!(turns.next(rested), Some((0, Standing::Stranger)));
        assert!(Instant::now() >= rested);
        turns.end();
        assert_eq!(turns.next(now), None);
    }
}
