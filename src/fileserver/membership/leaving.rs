//! Graceful shutdown of a file server.
//!
//! Heartbeats announce the shutdown until the port is closed. The directory then does not consider the server dead
//! during its last requests, sends it no new work, and waits for its copies to return.

use std::time::Duration;

use futures_util::StreamExt;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::{Event, Membership};

/// How long the server keeps trying to notify an unresponsive node after its port is closed.
const LAST_WORD: Duration = Duration::from_secs(2);

impl Membership {
    /// Returns once the port is `closed`, and each node is notified or unreachable.
    pub(super) async fn leave(&mut self, closed: &CancellationToken) {
        // A server that was never admitted has nothing to announce.
        if self.own().is_none() {
            return closed.cancelled().await;
        }
        self.stops = true;
        let given_up = async {
            closed.cancelled().await;
            tokio::time::sleep(LAST_WORD).await;
        };
        tokio::select! {
            () = self.say_so(closed) => {}
            () = given_up => {}
        }
    }

    async fn say_so(&mut self, closed: &CancellationToken) {
        let mut ticks = tokio::time::interval(self.heartbeat);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_told = self.nodes.iter().all(|node| node.knows);
            tokio::select! {
                () = closed.cancelled(), if is_told => return,
                _ = ticks.tick() => self.measure(),
                Some(event) = self.pending.next(), if !self.pending.is_empty() => match event {
                    Event::Measured(measured) => self.measured(measured),
                    Event::Beat { url, last, .. } => {
                        if let Some(node) = self.nodes.iter_mut().find(|node| node.url == url) {
                            (node.waiting, node.knows) = (false, last);
                            // This heartbeat predates the shutdown, so the node needs another.
                            if !last {
                                self.measure();
                            }
                        }
                    }
                    // Registration is irrelevant during shutdown.
                    Event::Prepared(_) | Event::Registered { .. } | Event::Kept { .. } => {}
                },
            }
        }
    }
}
