//! Removes expired locks, holds, sessions, idempotency records and garbage rows.
//!
//! ```text
//! forever: wait for a tick, or for the next lock expiry if that is sooner
//!          while this node leads and something is due: propose an Expire
//! ```
//!
//! This loop is separate from the leader loop, so that lock expiry never waits for a scan or a repair command. Each
//! `Expire` removes locks first, and the loop continues until nothing is due, so the size and number of batches follow
//! the backlog. Only one batch is in flight, which lets users' commands interleave.

use std::time::Duration;

use crate::node::SharedNode;
use ringmaster_domain::plan::{ExpiryPlan, plan_expiry};
use ringmaster_domain::{Command, Outcome, Proposal};

/// How often the state is checked. Locks last at least a second, so each is seen before it expires.
const TICK: Duration = Duration::from_millis(250);

/// Runs until the node is dropped.
pub(crate) async fn run(node: SharedNode) {
    let mut stopped = node.handle().stopped();
    let mut wait = TICK;
    loop {
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            changed = stopped.changed() => {
                if changed.is_err() || stopped.borrow().is_some() { return; }
            }
        }
        if node.is_stopping() {
            return;
        }
        wait = expire_due(&node).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot remove expired records; retrying");
            TICK
        });
    }
}

/// Removes all expired records, and returns the delay until the next check.
async fn expire_due(node: &SharedNode) -> anyhow::Result<Duration> {
    while is_leader(node) {
        let now = node.handle().cluster_time();
        let ExpiryPlan { due, next_lock } = node.handle().read_local(move |store| plan_expiry(store, now)).await?;
        let Some(expire) = due else {
            let left = next_lock.map(|at| Duration::from_millis(at.0.saturating_sub(now.0)));
            return Ok(left.map_or(TICK, |left| left.min(TICK)));
        };
        let proposal = Proposal::new(Command::Expire(expire));
        match node.handle().propose(proposal).await? {
            Ok(Outcome::Progress { rows, .. }) if rows > 0 => {}
            Ok(_) => break,
            Err(rejection) => {
                tracing::debug!(reason = rejection.detail, "an Expire command was proposed too early");
                break;
            }
        }
    }
    Ok(TICK)
}

fn is_leader(node: &SharedNode) -> bool {
    let status = node.handle().status();
    status.leader == Some(status.node_id)
}
