//! The leader logs the head hash of the audit log every hour, so that externally stored logs can reveal tampering.

use std::time::Duration;

use tokio::time::Instant;

use crate::node::SharedNode;
use ringmaster_domain::query;

const TICK: Duration = Duration::from_secs(20);
const LOG_INTERVAL: Duration = Duration::from_secs(3600);

/// Runs until the node is dropped.
pub(crate) async fn run(node: SharedNode) {
    let mut logged_at: Option<Instant> = None;
    while !node.is_stopping() {
        let status = node.handle().status();
        // A new leader logs the head immediately.
        logged_at = logged_at.filter(|_| status.leader == Some(status.node_id));
        if status.leader == Some(status.node_id)
            && logged_at.is_none_or(|logged_at| logged_at.elapsed() >= LOG_INTERVAL)
        {
            match node.handle().read_local(|store| query::audit_head(store)).await {
                Ok(state) => {
                    let (rows, head) = (state.next.saturating_sub(1), state.head.to_string());
                    tracing::info!(rows, head, "audit log head");
                    logged_at = Some(Instant::now());
                }
                Err(error) => tracing::debug!(%error, "cannot read the audit log head"),
            }
        }
        tokio::time::sleep(TICK).await;
    }
}
