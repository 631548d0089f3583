use std::time::Duration;

use serde::Serialize;
use tokio::time::timeout;

use super::health::{STALE, data_problems, level_name};
use crate::error::{CliError, CliExitCode};
use crate::session::{CliSession, EXIT_DEGRADED};
use crate::table::{TextTable, human_size, or_dash};
use ringmaster_client::ClientError;
use ringmaster_protocol::admin::RingReport;
use ringmaster_protocol::api::{ClusterResponse, NodeInfo, NodeRole, NodeSpaceLevel, ServerInfo, ServerStateName};
use ringmaster_protocol::cluster_health::{ClusterHealth, HealthLevel};
use ringmaster_protocol::safe_mode::SafeModeResponse;

/// Timeout for each request that follows the health request. Some need a leader, and the health report must not wait
/// for an election.
const DETAIL_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum rows per table, so that a large cluster still fits on a screen.
const MAX_ROWS: usize = 10;

/// Show the cluster's health on one screen
///
/// Shows the verdict, the directory nodes, the file servers, copies, space, safe mode and what to do.
///
/// Exit codes: 0 healthy; 4 degraded (a process is down, files lack copies or are still being counted, writes are
/// refused, or safe mode is on); 3 unavailable (no leader, unreadable files, or no response within 10 s or --timeout);
/// 1 not logged in.
#[derive(Debug, clap::Args)]
pub(crate) struct StatusArgs {}

/// The output of `status`. An optional field is `None` if its request failed or timed out.
#[derive(Serialize)]
struct StatusOutput {
    #[serde(flatten)]
    health: ClusterHealth,
    cluster: Option<ClusterResponse>,
    ring: Option<RingReport>,
    pending_repairs: Option<u64>,
    safe_mode: Option<SafeModeResponse>,
}

pub(super) async fn run(_: StatusArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let mut health = directory.health().await.map_err(|error| match CliError::from(error) {
        error if error.exit == CliExitCode::Unavailable => error.hint("`ringmaster doctor` looks for the cause"),
        error => error,
    })?;
    // An outdated view is no evidence of health.
    if health.stale && health.level == HealthLevel::Healthy {
        (health.level, health.summary) = (HealthLevel::Degraded, "the responding node lags behind".to_owned());
    }
    let (cluster, ring, replication, safe_mode) = tokio::join!(
        detail(directory.cluster()),
        detail(directory.ring_report()),
        detail(directory.replication()),
        detail(directory.safe_mode()),
    );
    session.set_exit_code(match health.level {
        HealthLevel::Healthy => 0,
        HealthLevel::Degraded => EXIT_DEGRADED,
        _ => CliExitCode::Unavailable.code(),
    });
    let pending_repairs = replication.map(|replication| replication.pending);
    session.out.result(&StatusOutput { health, cluster, ring, pending_repairs, safe_mode }, describe);
    Ok(())
}

async fn detail<T>(call: impl Future<Output = Result<T, ClientError>>) -> Option<T> {
    timeout(DETAIL_TIMEOUT, call).await.ok()?.ok()
}

fn describe(status: &StatusOutput) -> String {
    let health = &status.health;
    let (initial, rest) = level_name(health.level).split_at(1);
    let mut text = format!("{}{rest}: {}.\n", initial.to_uppercase(), health.summary);
    if health.stale {
        text += &format!("Note: {STALE}.\n");
    }
    text += &format!("\n{}", overview(status));
    if let Some(cluster) = &status.cluster {
        text += &nodes(&cluster.nodes);
    }
    if let Some(ring) = status.ring.as_ref().filter(|ring| !ring.status.ring.servers.is_empty()) {
        text += &servers(ring);
    }
    if !health.actions.is_empty() {
        text += "\nWhat to do:\n";
    }
    health.actions.iter().fold(text, |text, action| format!("{text}- {action}\n"))
}

fn overview(status: &StatusOutput) -> String {
    let (health, cluster) = (&status.health, status.cluster.as_ref());
    let ring = status.ring.as_ref().map(|report| &report.status.ring);
    let up = |up: usize, all: usize, tolerated: String| {
        if health.stale { format!("{up} of {all} up") } else { format!("{up} of {all} up; {tolerated} may fail") }
    };
    let name = cluster.map(|cluster| match cluster.leader_id {
        Some(leader) => format!("{}, leader: node {leader}", cluster.name),
        None => format!("{}, no leader", cluster.name),
    });
    let nodes = cluster.map(|cluster| {
        let working = cluster.nodes.iter().filter(|node| node_state(node) == "up").count();
        up(working, cluster.nodes.len(), format!("{} more", health.tolerated_node_failures))
    });
    let servers = ring.map(|ring| {
        let is_up = |server: &&ServerInfo| matches!(server.state, ServerStateName::Up | ServerStateName::Draining);
        let machines = health.tolerated_machine_failures;
        let tolerated = format!("{machines} more machine{}", if machines == 1 { "" } else { "s" });
        up(ring.servers.iter().filter(is_up).count(), ring.servers.len(), tolerated)
    });
    let copies = ring.map(|ring| match status.pending_repairs {
        Some(0) => format!("{} per file; no pending repairs", ring.copies),
        Some(pending) => format!("{} per file; pending repairs: {pending}", ring.copies),
        None => format!("{} per file", ring.copies),
    });
    let space = status.ring.as_ref().map(|report| {
        let stored = report.status.ring.servers.iter().map(|server| server.bytes).fold(0, u64::saturating_add);
        match health.data.and_then(|data| data.usable_free_bytes) {
            Some(free) => {
                format!("{} stored in all copies; {} free for new files", human_size(stored), human_size(free))
            }
            None => format!("{} stored", human_size(stored)),
        }
    });
    let safe_mode = status.safe_mode.as_ref().map(|mode| {
        if mode.on { "on: no stored data is deleted (see `ringmaster safe-mode status`)" } else { "off" }.to_owned()
    });
    let mut table = TextTable::new(&[]);
    for (label, value) in [
        ("Cluster", name),
        ("Directory nodes", nodes),
        ("File servers", servers),
        ("Copies", copies),
        ("Space", space),
        ("Safe mode", safe_mode),
    ] {
        table.row(vec![label.to_owned(), value.unwrap_or_else(|| "unknown".to_owned())]);
    }
    for (label, value) in health.data.iter().flat_map(data_problems) {
        table.row(vec![label.to_owned(), value]);
    }
    table.render()
}

const fn node_state(node: &NodeInfo) -> &'static str {
    match (node.reachable, &node.trouble) {
        (false, _) => "down",
        (true, Some(_)) => "failed",
        (true, None) => "up",
    }
}

fn nodes(nodes: &[NodeInfo]) -> String {
    let row = |node: &NodeInfo| {
        let role = match node.role {
            NodeRole::Leader => "leader",
            NodeRole::Follower => "follower",
            NodeRole::Learner => "learner",
        };
        let free = or_dash(node.disk_free.map(|free| super::cluster::disk(free, node.room)));
        let cells = vec![node.node_id.to_string(), role.into(), node_state(node).into(), free, node.url.clone()];
        (node_state(node) == "up" && node.room == NodeSpaceLevel::Ample, cells)
    };
    let table = TextTable::with_titles(&[true, false, false, true], &["NODE", "ROLE", "STATE", "DISK FREE", "URL"]);
    render_truncated(table, nodes.iter().map(row).collect(), "cluster")
}

fn servers(report: &RingReport) -> String {
    let row = |server: &ServerInfo| {
        let state = match server.state {
            ServerStateName::Down => "down",
            ServerStateName::Suspect => "suspect",
            ServerStateName::Draining => "draining",
            ServerStateName::Up if server.cannot_write.is_some() => "read-only",
            ServerStateName::Up if server.full => "full",
            ServerStateName::Up => "up",
        };
        let id = server.server_id.to_string();
        let free = or_dash(report.free_bytes.get(&id).copied().map(human_size));
        (state == "up", vec![id, state.into(), human_size(server.bytes), free, server.url.clone()])
    };
    let table = TextTable::with_titles(&[true, false, true, true], &["SERVER", "STATE", "STORED", "FREE", "URL"]);
    render_truncated(table, report.status.ring.servers.iter().map(row).collect(), "ring")
}

/// Renders up to [`MAX_ROWS`] rows, each paired with whether it is healthy. If rows are omitted, the unhealthy ones
/// come first.
fn render_truncated(mut table: TextTable, mut rows: Vec<(bool, Vec<String>)>, command: &str) -> String {
    let omitted = rows.len().saturating_sub(MAX_ROWS);
    let mut more = String::new();
    if omitted > 0 {
        rows.sort_by_key(|(is_healthy, _)| *is_healthy);
        more = format!("and {omitted} more: see `ringmaster {command} status`\n");
    }
    rows.into_iter().take(MAX_ROWS).for_each(|(_, cells)| table.row(cells));
    format!("\n{}{more}", table.render())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_table_keeps_the_rows_with_problems() {
        let rows = (1..=40).map(|id| (id != 33, vec![id.to_string()])).collect();
        let text = render_truncated(TextTable::new(&[]), rows, "ring");
        assert!(text.starts_with("\n33\n1\n") && text.ends_with("\n9\nand 30 more: see `ringmaster ring status`\n"));
    }
}
