//! A watch channel for openraft that wakes waiters in order of arrival.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use openraft::async_runtime::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use openraft::{OptionalSend, OptionalSync};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::Notify;

pub(crate) enum OrderedWatch {}

pub(crate) struct OrderedWatchSender<T>(Arc<OrderedWatchState<T>>);

pub(crate) struct OrderedWatchReceiver<T> {
    shared: Arc<OrderedWatchState<T>>,
    /// The version that was seen last.
    seen: u64,
}

struct OrderedWatchState<T> {
    value: RwLock<VersionedValue<T>>,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    /// Notified for each new version, and when the last sender is dropped.
    notify: Notify,
}

struct VersionedValue<T> {
    version: u64,
    value: T,
}

/// Holds the value's lock.
pub(crate) struct OrderedWatchRef<'a, T>(RwLockReadGuard<'a, VersionedValue<T>>);

impl<T> Deref for OrderedWatchRef<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl Watch for OrderedWatch {
    type Sender<T: OptionalSend + OptionalSync> = OrderedWatchSender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = OrderedWatchReceiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = OrderedWatchRef<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (OrderedWatchSender<T>, OrderedWatchReceiver<T>) {
        let shared = Arc::new(OrderedWatchState {
            value: RwLock::new(VersionedValue { version: 0, value: init }),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(0),
            notify: Notify::new(),
        });
        let receiver = shared.receiver(0);
        (OrderedWatchSender(shared), receiver)
    }
}

impl<T> OrderedWatchState<T> {
    fn receiver(self: &Arc<Self>, seen: u64) -> OrderedWatchReceiver<T> {
        self.receivers.fetch_add(1, Ordering::Relaxed);
        OrderedWatchReceiver { shared: Arc::clone(self), seen }
    }

    fn read(&self) -> RwLockReadGuard<'_, VersionedValue<T>> {
        self.value.read()
    }

    fn modify(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
        let modified = {
            let mut current = self.value.write();
            let modified = modify(&mut current.value);
            current.version += u64::from(modified);
            modified
        };
        if modified {
            self.notify.notify_waiters();
        }
        modified
    }
}

impl<T> Clone for OrderedWatchSender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for OrderedWatchSender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.notify.notify_waiters();
        }
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<OrderedWatch, T> for OrderedWatchSender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(Ordering::Acquire) == 0 {
            return Err(SendError(value));
        }
        self.0.modify(|current| {
            *current = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        self.0.modify(modify)
    }

    fn borrow_watched(&self) -> OrderedWatchRef<'_, T> {
        OrderedWatchRef(self.0.read())
    }

    fn subscribe(&self) -> OrderedWatchReceiver<T> {
        let seen = self.0.read().version;
        self.0.receiver(seen)
    }
}

impl<T> Clone for OrderedWatchReceiver<T> {
    fn clone(&self) -> Self {
        self.shared.receiver(self.seen)
    }
}

impl<T> Drop for OrderedWatchReceiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, Ordering::AcqRel);
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<OrderedWatch, T> for OrderedWatchReceiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        let mut notified = std::pin::pin!(self.shared.notify.notified());
        loop {
            // Register before checking, so that no change is missed.
            notified.as_mut().enable();
            let version = self.shared.read().version;
            if version != self.seen {
                self.seen = version;
                return Ok(());
            }
            if self.shared.senders.load(Ordering::Acquire) == 0 {
                return Err(RecvError(()));
            }
            notified.as_mut().await;
            notified.set(self.shared.notify.notified());
        }
    }

    fn borrow_watched(&self) -> OrderedWatchRef<'_, T> {
        OrderedWatchRef(self.shared.read())
    }

    fn borrow_and_update(&mut self) -> OrderedWatchRef<'_, T> {
        let current = self.shared.read();
        self.seen = current.version;
        OrderedWatchRef(current)
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn wakes_waiters_in_order() {
        let (sender, receiver) = OrderedWatch::channel(0);
        let order = Arc::new(Mutex::new(Vec::new()));
        let waiters: Vec<_> = (0..20)
            .map(|waiter| {
                let (mut receiver, order) = (receiver.clone(), Arc::clone(&order));
                tokio::spawn(async move {
                    receiver.changed().await.unwrap();
                    order.lock().push(waiter);
                    *receiver.borrow_watched()
                })
            })
            .collect();
        tokio::task::yield_now().await;
        sender.send(7).unwrap();
        for waiter in waiters {
            assert_eq!(waiter.await.unwrap(), 7);
        }
        assert_eq!(*order.lock(), (0..20).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn reports_each_change_once_and_closure() {
        let (sender, mut receiver) = OrderedWatch::channel(0);
        assert!(receiver.changed().now_or_never().is_none());
        assert!(!sender.send_if_modified(|value| {
            *value = 1;
            false
        }));
        assert!(receiver.changed().now_or_never().is_none(), "a silent change");
        assert_eq!(*receiver.borrow_watched(), 1);
        sender.send(2).unwrap();
        assert!(sender.subscribe().changed().now_or_never().is_none(), "it begins with what is there");
        assert_eq!(receiver.changed().now_or_never().unwrap(), Ok(()));
        sender.send(3).unwrap();
        assert_eq!(*receiver.borrow_and_update(), 3);
        assert!(receiver.changed().now_or_never().is_none());
        let second = sender.clone();
        drop(sender);
        second.send(4).unwrap();
        drop(second);
        assert_eq!(receiver.changed().now_or_never().unwrap(), Ok(()), "the last value comes before the end");
        assert!(receiver.changed().now_or_never().unwrap().is_err());
        let (sender, receiver) = OrderedWatch::channel(0);
        drop(receiver);
        assert!(sender.send(1).is_err());
    }
}
