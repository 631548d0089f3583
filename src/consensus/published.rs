//! A value that one task publishes and other tasks read or wait on.
//!
//! Unlike tokio's `watch`, it hands out the value without holding a lock, and wakes waiters in the order of their
//! arrival.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// A shared value whose changes can be awaited.
#[derive(Debug, Default)]
pub(crate) struct WatchedValue<T> {
    value: Mutex<Arc<T>>,
    notify: Notify,
}

impl<T: PartialEq> WatchedValue<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { value: Mutex::new(Arc::new(value)), notify: Notify::new() }
    }

    /// Returns the current value.
    pub(crate) fn get(&self) -> Arc<T> {
        Arc::clone(&self.lock())
    }

    /// Replaces the value, and wakes the waiters if it has changed.
    pub(crate) fn publish(&self, value: T) {
        let changed = {
            let mut current = self.lock();
            let changed = **current != value;
            if changed {
                *current = Arc::new(value);
            }
            changed
        };
        if changed {
            self.notify.notify_waiters();
        }
    }

    /// Waits until `pick` returns a result for the current value. Short-lived values may be missed.
    pub(crate) async fn wait_for<R>(&self, mut pick: impl FnMut(&T) -> Option<R>) -> R {
        let mut notified = std::pin::pin!(self.notify.notified());
        loop {
            // Register before checking, so that no change is missed.
            notified.as_mut().enable();
            if let Some(found) = pick(&self.get()) {
                return found;
            }
            notified.as_mut().await;
            notified.set(self.notify.notified());
        }
    }

    /// Returns when the value differs from `seen`.
    pub(crate) async fn changed_from(&self, seen: &T) {
        self.wait_for(|value| (value != seen).then_some(())).await;
    }

    fn lock(&self) -> MutexGuard<'_, Arc<T>> {
        self.value.lock()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn wakes_waiters_in_order_without_lost_wakeups() {
        let (value, order) = (Arc::new(WatchedValue::new(0)), Arc::new(Mutex::new(Vec::new())));
        let waiters: Vec<_> = (0..20)
            .map(|waiter| {
                let (value, order) = (Arc::clone(&value), Arc::clone(&order));
                tokio::spawn(async move {
                    let found = value.wait_for(|value| (*value >= 2).then_some(*value)).await;
                    order.lock().push(waiter);
                    found
                })
            })
            .collect();
        tokio::task::yield_now().await;
        value.publish(1);
        value.publish(1);
        tokio::task::yield_now().await;
        assert!(order.lock().is_empty());
        value.publish(2);
        for waiter in waiters {
            assert_eq!(waiter.await.unwrap(), 2);
        }
        assert_eq!(*order.lock(), (0..20).collect::<Vec<_>>());
        assert_eq!(value.changed_from(&2).now_or_never(), None);
        assert_eq!(value.changed_from(&1).now_or_never(), Some(()));
    }
}
