//! The priority queue of the password hashing threads.
//!
//! Known clients go first, so a user at a familiar address does not wait behind guessers. After a failed attempt by an
//! unknown client, the thread serves only known clients for as long as that attempt took. Guessers thus get at most
//! half of the threads' time.

use std::collections::VecDeque;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::time::Instant;

/// The queue capacity per priority: about a second of work.
pub(super) const MAX_QUEUED: usize = 32;

/// Whether a job is for a known client, which is served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HashPriority {
    /// The client is logged in, or has logged in from this address before.
    Known,
    Unknown,
}

/// The queue that all hashing threads share.
#[derive(Debug)]
pub(super) struct PasswordJobQueue<J> {
    waiting: Mutex<QueuedPasswordJobs<J>>,
    changed: Condvar,
}

#[derive(Debug)]
struct QueuedPasswordJobs<J> {
    known: VecDeque<J>,
    unknown: VecDeque<J>,
    closed: bool,
}

impl<J> PasswordJobQueue<J> {
    pub(super) fn new() -> Self {
        let waiting = QueuedPasswordJobs { known: VecDeque::new(), unknown: VecDeque::new(), closed: false };
        Self { waiting: Mutex::new(waiting), changed: Condvar::new() }
    }

    /// Returns false if the queue is full.
    pub(super) fn try_push(&self, job: J, priority: HashPriority) -> bool {
        let mut waiting = self.lock();
        let queue = match priority {
            HashPriority::Known => &mut waiting.known,
            HashPriority::Unknown => &mut waiting.unknown,
        };
        if queue.len() >= MAX_QUEUED {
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
    pub(super) fn next(&self, paused_until: Instant) -> Option<(J, HashPriority)> {
        let mut waiting = self.lock();
        loop {
            if waiting.closed {
                return None;
            }
            if let Some(job) = waiting.known.pop_front() {
                return Some((job, HashPriority::Known));
            }
            let pause = paused_until.saturating_duration_since(Instant::now());
            if !pause.is_zero() {
                self.changed.wait_for(&mut waiting, pause);
            } else if let Some(job) = waiting.unknown.pop_front() {
                return Some((job, HashPriority::Unknown));
            } else {
                self.changed.wait(&mut waiting);
            }
        }
    }

    /// Stops the threads.
    pub(super) fn close(&self) {
        self.lock().closed = true;
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, QueuedPasswordJobs<J>> {
        self.waiting.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn known_clients_go_first_and_skip_the_pause() {
        let (queue, now) = (PasswordJobQueue::new(), Instant::now());
        for at in 0..MAX_QUEUED {
            assert!(queue.try_push(at, HashPriority::Unknown));
        }
        assert!(!queue.try_push(99, HashPriority::Unknown), "as many as may");
        assert!(queue.try_push(100, HashPriority::Known));
        let rested = now + Duration::from_millis(50);
        assert_eq!(queue.next(now + Duration::from_secs(3600)), Some((100, HashPriority::Known)));
        assert_eq!(queue.next(rested), Some((0, HashPriority::Unknown)));
        assert!(Instant::now() >= rested);
        queue.close();
        assert_eq!(queue.next(now), None);
    }
}
