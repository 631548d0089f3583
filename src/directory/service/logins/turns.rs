//! Whose password is hashed next.
//!
//! Who is known goes before strangers: somebody who has logged in from his address before does not wait for those who guess.
//! And a stranger's guess is followed by a rest of the thread that worked on it, in which it takes known ones only. So whoever
//! guesses gets half of the threads' time at the most, and the rest of the node keeps its pace.

use std::collections::VecDeque;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::time::Instant;

/// What may wait of each kind: about a second's work.
pub(super) const WAITING: usize = 32;

/// Whose password it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Somebody who is logged in, or has been from where he is.
    Known,
    Stranger,
}

/// The queue of all threads.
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

    /// Whether there was a place.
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
        // All: one that rests leaves a stranger's to another.
        self.changed.notify_all();
        true
    }

    /// The next one for a thread that rests until then. Nothing when there will be no more.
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

    /// Has the threads end.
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
