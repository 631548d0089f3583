//! Sends inventory and damage reports to any directory node that accepts them.

use std::time::Duration;

use tokio::sync::watch;

use super::calls::{DirectoryCallError, DirectoryPeerClient};
use super::view::MembershipView;
use ringmaster_protocol::inventory::{InventoryReport, InventoryResponse, InventorySum};
use ringmaster_types::{Epoch, ServerId};

const FIRST_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

pub(super) struct InventoryReportSender {
    /// Names the kind of report in log messages.
    description: &'static str,
    calls: DirectoryPeerClient,
    view: watch::Receiver<MembershipView>,
    /// A wrapping counter that selects the node. It advances only after a failure.
    node_index: usize,
    /// Failures since a report was last accepted.
    failures: usize,
    last_failure: Option<String>,
}

impl InventoryReportSender {
    pub(super) fn new(
        description: &'static str,
        calls: DirectoryPeerClient,
        view: watch::Receiver<MembershipView>,
    ) -> Self {
        Self { description, calls, view, node_index: 0, failures: 0, last_failure: None }
    }

    /// Returns this server's id and epoch, waiting for its admission, possibly forever.
    pub(super) async fn admitted(&mut self) -> (ServerId, Epoch) {
        let own = |view: &MembershipView| Some((view.bound?.1, view.epoch?));
        let seen = self.view.wait_for(|view| own(view).is_some()).await.ok().and_then(|view| own(&view));
        match seen {
            Some(own) => own,
            None => std::future::pending().await,
        }
    }

    pub(super) fn is_admitted_as(&self, server_id: ServerId, epoch: Epoch) -> bool {
        let view = self.view.borrow();
        view.epoch == Some(epoch) && view.bound.is_some_and(|(_, id)| id == server_id)
    }

    /// How often the whole inventory is to be reported.
    pub(super) fn interval(&self) -> Duration {
        self.view.borrow().inventory
    }

    pub(super) async fn view_changed(&mut self) {
        if self.view.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Sends a report to one node. Returns `None` on failure, after a backoff if every node has failed. The caller then
    /// rebuilds the report, which may be outdated, and retries.
    pub(super) async fn send(&mut self, report: &InventoryReport) -> Option<InventoryResponse> {
        let node = self.next_node().await?;
        let response = self.calls.inventory(&node, report).await;
        self.handle_result(&node, response).await
    }

    /// Whether the directory's records match `sum`. Fails as [`Self::send`] does.
    pub(super) async fn compare(&mut self, sum: &InventorySum) -> Option<bool> {
        let node = self.next_node().await?;
        let response = self.calls.compare(&node, sum).await;
        Some(self.handle_result(&node, response).await?.agrees)
    }

    async fn next_node(&self) -> Option<String> {
        let nodes = self.view.borrow().nodes.clone();
        let node = nodes.get(self.node_index % nodes.len().max(1)).cloned();
        if node.is_none() {
            tokio::time::sleep(MAX_BACKOFF).await;
        }
        node
    }

    async fn handle_result<T>(&mut self, node: &str, response: Result<T, DirectoryCallError>) -> Option<T> {
        match response {
            Ok(response) => {
                self.failures = 0;
                if self.last_failure.take().is_some() {
                    tracing::info!(node, "{} was accepted after a retry", self.description);
                }
                Some(response)
            }
            Err(error) => {
                self.node_index = self.node_index.wrapping_add(1);
                self.failures += 1;
                let failure = error.to_string();
                if self.last_failure.as_ref() != Some(&failure) {
                    tracing::warn!(node, failure, "{} was not accepted; retrying", self.description);
                    self.last_failure = Some(failure);
                }
                let nodes = self.view.borrow().nodes.len();
                tokio::time::sleep(self.backoff(nodes)).await;
                None
            }
        }
    }

    /// No delay until every node has been tried; then an exponential delay per round.
    fn backoff(&self, nodes: usize) -> Duration {
        let nodes = nodes.max(1);
        if !self.failures.is_multiple_of(nodes) {
            return Duration::ZERO;
        }
        let rounds = u32::try_from(self.failures / nodes).unwrap_or(u32::MAX).saturating_sub(1).min(10);
        (FIRST_BACKOFF * 2_u32.pow(rounds)).min(MAX_BACKOFF)
    }
}
