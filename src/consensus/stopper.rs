//! Signals that a node has failed or is shutting down.

use std::sync::Arc;

use tokio::sync::watch;

use super::published::WatchedValue;

/// Holds the first reason why this node must stop. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct NodeStopper(Arc<NodeStopperInner>);

#[derive(Debug)]
struct NodeStopperInner {
    /// Why the process must end.
    stopped: watch::Sender<Option<String>>,
    /// Whether the node's owner has requested a shutdown.
    closing: WatchedValue<bool>,
}

impl NodeStopper {
    pub(crate) fn new() -> Self {
        Self(Arc::new(NodeStopperInner { stopped: watch::Sender::new(None), closing: WatchedValue::new(false) }))
    }

    /// Only the first message is kept, because later failures are its consequences.
    pub(crate) fn stop(&self, message: impl Into<String>) {
        self.0.stopped.send_if_modified(|slot| {
            let first = slot.is_none();
            if first {
                *slot = Some(message.into());
            }
            first
        });
    }

    pub(crate) fn message(&self) -> Option<String> {
        self.0.stopped.borrow().clone()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Option<String>> {
        self.0.stopped.subscribe()
    }

    /// Starts a clean shutdown: the node accepts no more calls.
    pub(crate) fn close(&self) {
        self.0.closing.publish(true);
    }

    pub(crate) fn is_closing(&self) -> bool {
        *self.0.closing.get()
    }

    /// Returns when this node takes no more calls, for whatever reason.
    pub(crate) async fn wait(&self) {
        let mut stopped = self.watch();
        tokio::select! {
            biased;
            // This cannot fail, because `self` owns the sender.
            _ = stopped.wait_for(Option::is_some) => {}
            () = self.0.closing.wait_for(|closing| closing.then_some(())) => {}
        }
    }
}
