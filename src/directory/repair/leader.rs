//! The leader's loop for background maintenance. Time-based expiry is handled by `expiry`.
//!
//! ```text
//! forever: wait for a tick or a finished task
//!          if this node leads: plan(state) → tasks → propose their results
//! ```
//!
//! `plan` is pure and reads only the replicated state, so a new leader resumes without a handover. Every node runs the
//! loop, but only the leader acts. Its work in flight belongs to a `RepairScheduler`, which is dropped when the node
//! notices that it has lost leadership. Late proposals are safe because `apply` validates them against the current
//! state.

use std::time::Duration;

use super::scheduler::RepairScheduler;
use crate::node::SharedNode;
use crate::placement::allocator::is_leader;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::query;
use ringmaster_domain::rows::ServerState;
use ringmaster_domain::{Command, Proposal, ServerId, command};

/// How often the state is checked.
const TICK: Duration = Duration::from_millis(250);
/// A full server accepts data again when its usage is this many percentage points below the high-water mark.
const HYSTERESIS_PERCENT: u64 = 2;

/// Runs until the node is dropped.
pub(crate) async fn run(node: SharedNode) {
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut stopped = node.handle().stopped();
    let mut scheduler: Option<RepairScheduler> = None;
    loop {
        let mut ticked = true;
        tokio::select! {
            _ = ticks.tick() => {}
            () = wait_for_task(&mut scheduler) => ticked = false,
            changed = stopped.changed() => {
                if changed.is_err() || stopped.borrow().is_some() { return; }
            }
        }
        if node.is_stopping() {
            return;
        }
        if !is_leader(node.handle()) {
            scheduler = None;
            continue;
        }
        if scheduler.as_ref().is_some_and(RepairScheduler::is_broken) {
            scheduler = None;
        }
        let scheduler = scheduler.get_or_insert_with(|| RepairScheduler::new(node.clone()));
        if let Err(error) = step(&node, scheduler, ticked).await {
            tracing::warn!(%error, "the leader loop failed; retrying");
            tokio::time::sleep(TICK).await;
        }
    }
}

async fn wait_for_task(scheduler: &mut Option<RepairScheduler>) {
    match scheduler {
        Some(scheduler) => scheduler.join_task().await,
        None => std::future::pending().await,
    }
}

async fn step(node: &SharedNode, scheduler: &mut RepairScheduler, ticked: bool) -> anyhow::Result<()> {
    if ticked {
        record_full_servers(node).await?;
    }
    scheduler.step().await
}

/// Proposes a change when a server becomes full or stops being full. Heartbeats themselves are not replicated.
async fn record_full_servers(node: &SharedNode) -> anyhow::Result<()> {
    let servers = node.handle().read_local_as(QueryKind::Job, |store| query::servers(store)).await?;
    for server in servers.iter().filter(|server| server.state == ServerState::Up) {
        let Some(full) = node.is_server_full(server.server_id, server.full) else { continue };
        if full != server.full {
            let command =
                Command::ServerFull(command::ServerFull { server_id: server.server_id, epoch: server.epoch, full });
            let refusal = node.servers.write_error(server.server_id);
            tracing::info!(
                server_id = %server.server_id,
                full,
                refusal,
                "a file server became full, or is no longer full"
            );
            if let Err(rejection) = node.handle().propose(Proposal::new(command)).await? {
                tracing::debug!(
                    server_id = %server.server_id,
                    reason = rejection.detail,
                    "the file server record changed concurrently"
                );
            }
        }
    }
    Ok(())
}

impl crate::node::DirectoryNode {
    /// Whether a server is full according to its last heartbeat, with hysteresis so that the state does not flap. A
    /// server whose disk refuses writes counts as full.
    fn is_server_full(&self, server_id: ServerId, was_full: bool) -> Option<bool> {
        let heartbeat = self.servers.last_heartbeat(server_id)?;
        let percent = 100 - self.settings.high_water + if was_full { HYSTERESIS_PERCENT } else { 0 };
        Some(heartbeat.refusal.is_some() || heartbeat.free < heartbeat.capacity / 100 * percent)
    }
}
