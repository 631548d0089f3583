//! Graceful shutdown of a file server.
//!
//! Heartbeats announce the shutdown until the port is closed. The directory then does not consider the server dead
//! during its last requests, sends it no new work, and waits for its copies to return.

use std::time::Duration;

use futures_util::StreamExt;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::{FileServerMembership, MembershipEvent};

/// How long the server keeps trying to notify an unresponsive node after its port is closed.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(2);

impl FileServerMembership {
    /// Returns once the port is `closed`, and each node is notified or unreachable.
    pub(super) async fn leave(&mut self, closed: &CancellationToken) {
        // A server that was never admitted has nothing to announce.
        if self.own().is_none() {
            return closed.cancelled().await;
        }
        self.is_stopping = true;
        let deadline = async {
            closed.cancelled().await;
            tokio::time::sleep(ANNOUNCE_TIMEOUT).await;
        };
        tokio::select! {
            () = self.announce_shutdown(closed) => {}
            () = deadline => {}
        }
    }

    async fn announce_shutdown(&mut self, closed: &CancellationToken) {
        let mut ticks = tokio::time::interval(self.heartbeat);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let all_notified = self.nodes.iter().all(|node| node.notified_of_stop);
            tokio::select! {
                () = closed.cancelled(), if all_notified => return,
                _ = ticks.tick() => self.measure(),
                Some(event) = self.pending.next(), if !self.pending.is_empty() => match event {
                    MembershipEvent::Measured(measured) => self.measured(measured),
                    MembershipEvent::Heartbeat { url, last, .. } => {
                        if let Some(node) = self.nodes.iter_mut().find(|node| node.url == url) {
                            (node.waiting, node.notified_of_stop) = (false, last);
                            // This heartbeat predates the shutdown, so the node needs another.
                            if !last {
                                self.measure();
                            }
                        }
                    }
                    // Registration is irrelevant during shutdown.
                    MembershipEvent::Prepared(_) | MembershipEvent::Registered { .. } | MembershipEvent::Persisted { .. } => {}
                },
            }
        }
    }
}
