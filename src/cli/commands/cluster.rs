use std::time::{Duration, Instant};

use crate::error::{CliError, CliExitCode};
use crate::output::Output;
use crate::session::CliSession;
use crate::table::{TextTable, human_size, or_dash};
use ringmaster_client::ClientError;
use ringmaster_protocol::admin::{
    AddMemberRequest, MemberProgress, MemberStage, RemoveMemberRequest, ReplicaCheckResponse, SetAddressRequest,
};
use ringmaster_protocol::api::{ClusterResponse, NodeInfo, NodeRole, NodeSpaceLevel, SecretRotationInfo};

/// The same threshold at which a node logs a clock warning.
const MAX_CLOCK_SKEW_MS: u64 = ringmaster_platform::clock::CLOCK_SKEW_WARNING_MS;

/// Interval between polls of a long-running change.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// A node that has just started counts as unreachable until the others have contacted it, which they try once per
/// second.
const RECONNECT_GRACE: Duration = Duration::from_secs(4);

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the directory nodes and the leader
    ///
    /// Exits with 3 if the responding node knows no leader.
    #[command(visible_aliases = ["show", "list", "ls"])]
    Status,
    /// Add a directory node and wait until it has joined
    ///
    /// Start the node first, with an id that this cluster has never used, an empty data_dir, join = true under
    /// `[cluster]`, and the existing members listed. If this command is interrupted, run it again.
    #[command(visible_alias = "create")]
    Add {
        /// The id of the new node
        node: u64,
        /// Its client URL (node.advertise): http://HOST:PORT
        #[arg(long)]
        url: String,
        /// Its peer URL (node.peer_advertise): https://HOST:PORT
        #[arg(long)]
        peer: String,
    },
    /// Remove a directory node permanently, whether it is running or not
    ///
    /// The node stops when it learns of its removal. Its id is never reused.
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// The id of the node
        node: u64,
        /// Proceed even if no quorum of the remaining nodes is reachable; the cluster is unavailable until one is
        #[arg(long)]
        force: bool,
    },
    /// Change the recorded address of a directory node
    ///
    /// This is rarely needed: a node that restarts with a new address in its configuration (node.advertise,
    /// node.peer_advertise and its [[cluster.members]] block) reports it to the cluster. If all nodes have moved at
    /// once, list all new addresses under [[cluster.members]] on every node before starting them.
    SetAddress {
        /// The id of the node
        node: u64,
        /// Its new client URL: http://HOST:PORT
        #[arg(long)]
        url: String,
        /// Its new peer URL: https://HOST:PORT
        #[arg(long)]
        peer: String,
    },
    /// Transfer leadership to another node
    Transfer {
        /// The id of the new leader; by default the most up-to-date follower
        node: Option<u64>,
    },
    /// Compare the complete state of all directory nodes
    ///
    /// Every node hashes its state at the same log entry while it keeps serving, at up to 32 MiB/s. The command waits
    /// for the results, and fails unless all nodes agree. The cluster also runs this check once a day.
    Check,
    Recover(super::recover::RecoverArgs),
}

pub(super) async fn run(command: ClusterCommand, session: &CliSession) -> Result<(), CliError> {
    // Recovery works offline, without a login.
    if let ClusterCommand::Recover(args) = command {
        return super::recover::run(args, session).await;
    }
    let directory = session.directory()?;
    let done = match command {
        ClusterCommand::Status => {
            let cluster = directory.cluster().await?;
            // Ignore an error, because a node of an earlier release has no health endpoint.
            let health = if session.out.json { None } else { directory.health().await.ok() };
            let health = health.as_ref().map(super::health::describe).unwrap_or_default();
            session.out.result(&cluster, |cluster| describe(cluster) + &health);
            return cluster.leader_id.map(drop).ok_or_else(|| {
                CliError::unavailable("the cluster has no leader")
                    .hint("start the directory nodes that are down; `ringmaster doctor` looks for the cause")
            });
        }
        ClusterCommand::Check => {
            let mut check = directory.start_replica_check().await?;
            let started = Instant::now();
            while !check.done || (started.elapsed() < RECONNECT_GRACE && check.nodes.iter().any(|node| !node.reachable))
            {
                tokio::time::sleep(POLL_INTERVAL).await;
                check = directory.replica_check().await?;
            }
            session.out.result(&check, describe_check);
            return check_result(&check);
        }
        ClusterCommand::Add { node, url, peer } => {
            let member = AddMemberRequest { node_id: node, url, peer };
            poll_until_done(session, node, async || directory.add_member(&member).await).await?
        }
        ClusterCommand::SetAddress { node, url, peer } => {
            let member = SetAddressRequest { node_id: node, url, peer };
            poll_until_done(session, node, async || directory.set_address(&member).await).await?
        }
        ClusterCommand::Remove { node, force } => {
            let member = RemoveMemberRequest { node_id: node, force };
            poll_until_done(session, node, async || directory.remove_member(&member).await).await?
        }
        ClusterCommand::Transfer { node } => directory.transfer(node).await?,
        ClusterCommand::Recover(_) => unreachable!("handled above"),
    };
    session.out.success(&done, |done| describe_progress(done) + "\n");
    Ok(())
}

fn describe_check(check: &ReplicaCheckResponse) -> String {
    let mut table = TextTable::with_titles(&[true, true], &["NODE", "ROWS", "SHA-256"]);
    for node in &check.nodes {
        let result = match (&node.digest, node.damaged) {
            (Some(digest), false) => digest.clone(),
            (Some(digest), true) => format!("{digest} (damaged)"),
            (None, true) => "damaged".to_owned(),
            (None, false) => "unreachable".to_owned(),
        };
        table.row(vec![node.node_id.to_string(), or_dash(node.rows), result]);
    }
    let verdict = if check.agree { ": all nodes agree" } else { "" };
    format!("full check at log entry {}{verdict}\n{}", or_dash(check.index), table.render())
}

fn check_result(check: &ReplicaCheckResponse) -> Result<(), CliError> {
    let digests: std::collections::BTreeSet<_> = check.nodes.iter().filter_map(|node| node.digest.as_ref()).collect();
    if check.agree {
        Ok(())
    } else if digests.len() > 1 || check.nodes.iter().any(|node| node.damaged) {
        Err(CliError::refused("the directory nodes do not have the same state")
            .hint("a node that differs from a quorum rebuilds its state: run this command again in a moment")
            .hint("without such a quorum, stop the wrong node, move its folders `state` and `snapshots` aside, and start it")
            .hint("`ringmaster safe-mode status` shows whether deletions are stopped"))
    } else {
        Err(CliError::unavailable("not every directory node could be checked")
            .hint("start the unreachable nodes, and run this command again"))
    }
}

/// Repeats the request until the change is done, and prints each new progress message.
async fn poll_until_done(
    session: &CliSession,
    node: u64,
    request: impl AsyncFn() -> Result<MemberProgress, ClientError>,
) -> Result<MemberProgress, CliError> {
    let mut last_message = String::new();
    loop {
        let progress = request().await.map_err(|error| {
            let error = CliError::from(error);
            if error.exit == CliExitCode::Unavailable {
                error.hint("the change may have continued: check `ringmaster cluster status`, then run this again")
            } else {
                error.about(format!("node {node}"))
            }
        })?;
        if progress.done {
            return Ok(progress);
        }
        let message = describe_progress(&progress);
        if message != last_message && !session.out.json {
            Output::note(&message);
            last_message = message;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) fn describe_progress(progress: &MemberProgress) -> String {
    let node = progress.node_id;
    match progress.stage {
        MemberStage::Greeting => format!("verifying the identity of node {node}"),
        MemberStage::CatchingUp => match (progress.snapshot_sent, progress.snapshot_bytes, progress.lag) {
            (Some(sent), Some(all), _) => {
                format!("node {node} is catching up: {} of a {} snapshot sent", human_size(sent), human_size(all))
            }
            (_, _, Some(lag)) => format!("node {node} is catching up: {lag} log entries behind"),
            _ => format!("node {node} is catching up"),
        },
        MemberStage::Promoting => format!("node {node} is being promoted to voter"),
        MemberStage::Voter => format!("node {node} has joined the cluster"),
        MemberStage::Removing => format!("node {node} is being removed"),
        MemberStage::Removed => format!("node {node} was removed; its id will not be reused"),
        MemberStage::Moving => format!("contacting node {node} at its new address"),
        MemberStage::Moved => format!("the address of node {node} was updated"),
        MemberStage::HandingOver => "leadership is being transferred".to_owned(),
        MemberStage::Leads => format!("node {node} is the leader"),
        MemberStage::Rising => "the cluster is upgrading to the next schema".to_owned(),
    }
}

fn describe(cluster: &ClusterResponse) -> String {
    let leader = cluster.leader_id.map_or_else(|| "no leader".to_owned(), |id| format!("node {id} is the leader"));
    let mut table = TextTable::with_titles(
        &[true, false, false, true, true, true, true, true, true],
        &[
            "NODE",
            "ROLE",
            "REACHABLE",
            "LOG",
            "APPLIED",
            "LAG",
            "SNAPSHOT",
            "DISK FREE",
            "SYNC",
            "VERSION",
            "URL",
            "PEER URL",
        ],
    );
    for node in &cluster.nodes {
        let role = match node.role {
            NodeRole::Leader => "leader",
            NodeRole::Follower => "follower",
            NodeRole::Learner => "learner",
        };
        table.row(vec![
            node.node_id.to_string(),
            role.to_owned(),
            reachable(node),
            or_dash(node.last_log_index),
            or_dash(node.applied_index),
            or_dash(node.lag),
            or_dash(node.snapshot_index),
            or_dash(node.disk_free.map(|free| disk(free, node.room))),
            or_dash(node.sync_ms.map(|ms| format!("{ms} ms"))),
            if node.version.is_empty() { "-".to_owned() } else { node.version.clone() },
            node.url.clone(),
            node.peer.clone(),
        ]);
    }
    let errors: String = cluster
        .nodes
        .iter()
        .filter_map(|node| Some(format!("\nnode {}: {}", node.node_id, node.trouble.as_ref()?)))
        .collect();
    let skew: String = cluster.nodes.iter().filter_map(describe_clock_skew).collect();
    let full = if cluster.directory_full {
        "\nthe disks of most nodes are nearly full: only deletions are accepted until space is freed"
    } else {
        ""
    };
    let secret = cluster.secret_change.as_ref().map(secret_change).unwrap_or_default();
    format!(
        "cluster {} ({}), term {}, schema {}, {leader}; reported by node {}{full}{errors}{skew}{secret}\n{}",
        cluster.name,
        cluster.cluster_id,
        cluster.term,
        cluster.schema,
        cluster.node_id,
        table.render()
    )
}

fn secret_change(change: &SecretRotationInfo) -> String {
    let manner = if change.under_way { "" } else { " manually" };
    let mut text =
        format!("\nthe cluster secret is being rotated{manner}: this node trusts {}", change.keys.join(", "));
    for condition in &change.waits_for {
        text.push_str(&format!("\n  waiting for {condition}"));
    }
    text
}

/// Warns if the node's clock skew exceeds the drift of several weeks without NTP.
fn describe_clock_skew(node: &NodeInfo) -> Option<String> {
    let offset = node.clock_off_ms.filter(|offset| offset.unsigned_abs() > MAX_CLOCK_SKEW_MS)?;
    let (seconds, direction) = (offset.unsigned_abs() / 1000, if offset > 0 { "ahead" } else { "behind" });
    Some(format!("\nthe clock of node {} is {seconds} s {direction}: synchronize it with NTP", node.node_id))
}

pub(super) fn disk(free: u64, level: NodeSpaceLevel) -> String {
    match level {
        NodeSpaceLevel::Ample => human_size(free),
        NodeSpaceLevel::Low => format!("{} (low)", human_size(free)),
        NodeSpaceLevel::Full => format!("{} (full)", human_size(free)),
    }
}

fn reachable(node: &NodeInfo) -> String {
    match &node.last_seen {
        _ if node.reachable => "yes".to_owned(),
        Some(since) => format!("no, since {since}"),
        None => "no".to_owned(),
    }
}
