//! Keeps a connection on its thread when it wakes itself.
//!
//! hyper passes each frame of a body through a channel whose two ends are in the same task. Tokio treats a task that
//! wakes itself as one that yields, and wakes another thread to take it over. That costs two context switches per
//! frame.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// After this many polls in a row the task does yield, so that it cannot starve others.
const MAX_POLLS: usize = 8;

const POLLING: u8 = 1;
const WOKEN: u8 = 2;

#[derive(Default)]
struct WakeRelay {
    flags: AtomicU8,
    task: AtomicWaker,
}

impl Wake for WakeRelay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.flags.fetch_or(WOKEN, Ordering::AcqRel) & POLLING == 0 {
            self.task.wake();
        }
    }
}

/// Runs `work`, and polls it again at once if it is woken during a poll.
pub(super) async fn absorb<F: Future>(mut work: Pin<&mut F>) -> F::Output {
    let relay = Arc::new(WakeRelay::default());
    let waker = Waker::from(Arc::clone(&relay));
    poll_fn(|cx| {
        relay.task.register(cx.waker());
        for _ in 0..MAX_POLLS {
            relay.flags.swap(POLLING, Ordering::AcqRel);
            let polled = work.as_mut().poll(&mut Context::from_waker(&waker));
            if relay.flags.swap(0, Ordering::AcqRel) & WOKEN == 0 || polled.is_ready() {
                return polled;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_task_that_keeps_waking_itself_yields_only_at_the_limit() {
        for (self_wakes, is_ready) in [(MAX_POLLS - 1, true), (MAX_POLLS, false)] {
            let (wakes, mut left) = (Arc::new(WakeCounter::default()), 0..self_wakes);
            let work = pin!(poll_fn(|cx| {
                cx.waker().wake_by_ref();
                left.next().map_or(Poll::Ready(()), |_| Poll::Pending)
            }));
            let polled = pin!(absorb(work)).poll(&mut Context::from_waker(&Arc::clone(&wakes).into()));
            assert_eq!((polled.is_ready(), wakes.0.load(Ordering::Relaxed)), (is_ready, usize::from(!is_ready)));
        }
    }

    #[tokio::test]
    async fn no_wake_up_from_another_thread_is_lost() {
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        std::thread::spawn(move || (0..5_000).try_for_each(|number| sender.blocking_send(number)));
        let work = pin!(async {
            for number in 0..5_000 {
                assert_eq!(receiver.recv().await, Some(number));
            }
        });
        tokio::time::timeout(std::time::Duration::from_secs(120), absorb(work)).await.expect("it is woken each time");
    }
}
