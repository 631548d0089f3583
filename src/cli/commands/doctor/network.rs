//! Checks of the cluster as this machine sees it: every node's client and peer port, every file server, their clocks
//! and certificates, and what the nodes report about each other.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::StreamExt as _;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use url::Url;

use super::machine::RENEW_HINT;
use super::report::{DoctorCheck, DoctorReport, parts};
use super::servers::{ConfiguredNode, ConfiguredServers};
use crate::commands::health::amount;
use crate::error::{CliError, CliExitCode};
use crate::session::{CliSession, operator_credentials};
use ringmaster_client::{ClientTimeouts, DirectoryClient};
use ringmaster_domain::NodeId;
use ringmaster_platform::clock::{CLOCK_SKEW_WARNING_MS, SharedClock};
use ringmaster_protocol::api::{ClusterResponse, NodeSpaceLevel, ServerInfo, ServerStateName};
use ringmaster_protocol::cluster_health::{ClusterHealth, DataHealth, MEASURING};
use ringmaster_trust::{MemberCredentials, MemberIdentity};

/// Timeout for probing one address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// With these two limits, all probes end within 24 s, and use far fewer than the usual 1,024 file descriptors.
const MAX_CONCURRENT_PROBES: usize = 128;
const MAX_PROBES: usize = 1024;
/// The default of `raft.election_min`, for a cluster whose configuration is not on this machine.
const DEFAULT_ELECTION_MIN: Duration = Duration::from_millis(300);
/// How long a node may know no leader before that is a fault. It allows for several elections at the default timeouts.
const ELECTION_GRACE: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const NTP_HINT: &str = "synchronize every machine with NTP, for example: timedatectl set-ntp true";

#[derive(Clone, Copy, PartialEq, Eq)]
enum ProbedPort {
    /// A node's client port. The node id is unknown if only a URL was given.
    Client(Option<u64>),
    Peer(Option<u64>),
    FileServer(u64),
}

struct DoctorTarget {
    port: ProbedPort,
    url: String,
}

impl DoctorTarget {
    fn name(&self) -> String {
        let url = &self.url;
        match self.port {
            ProbedPort::Client(Some(id)) => format!("the client port of node {id} ({url})"),
            ProbedPort::Peer(Some(id)) => format!("the peer port of node {id} ({url})"),
            ProbedPort::Client(None) | ProbedPort::Peer(None) => url.clone(),
            ProbedPort::FileServer(id) => format!("file server {id} ({url})"),
        }
    }
}

/// The addresses to probe, deduplicated by URL.
#[derive(Default)]
struct DoctorTargets(Vec<DoctorTarget>);

impl DoctorTargets {
    fn add(&mut self, port: ProbedPort, url: &str) {
        let url = url.trim_end_matches('/');
        if self.0.iter().all(|target| target.url != url) {
            self.0.push(DoctorTarget { port, url: url.to_owned() });
        }
    }

    fn add_node(&mut self, id: u64, url: &str, peer: &str) {
        self.add(ProbedPort::Client(Some(id)), url);
        self.add(ProbedPort::Peer(Some(id)), peer);
    }
}

pub(super) async fn check(servers: &ConfiguredServers, session: &CliSession, report: &mut DoctorReport) {
    let local_node = servers.nodes.first();
    let has_urls = session.has_urls();
    if let Some(url) = local_node.and_then(|node| node.config.node.advertise().as_str().parse().ok()) {
        session.default_to(vec![url]);
    }
    let mut targets = DoctorTargets::default();
    let credentials = local_node.and_then(|node| operator_credentials(node.ring.as_ref()?).ok());
    let has_members = query_cluster(servers, session, &mut targets, report).await;
    if !has_members {
        for node in &servers.nodes {
            add_members(node, credentials.as_ref(), &mut targets).await;
        }
        for url in servers.file_servers.iter().flat_map(|server| &server.config.cluster.directory) {
            targets.add(ProbedPort::Peer(None), url.as_str());
        }
    }
    if has_urls || servers.is_empty() {
        match session.anonymous() {
            Ok(_) => session.urls().iter().for_each(|url| targets.add(ProbedPort::Client(None), url.as_str())),
            Err(error) => report.error(DoctorCheck::Network, &error, "check --url and --ca-file"),
        }
    }
    let stopped = stopped_urls(servers);
    targets.0.retain(|target| !stopped.contains(&target.url));
    if targets.0.len() > MAX_PROBES {
        report.skipped(DoctorCheck::Network, format!("only the first {MAX_PROBES} addresses are checked"));
    }

    let ca_file = session.ca_file().ok().flatten().or_else(|| local_node.and_then(ConfiguredNode::ca_file));
    let http = match http_client(ca_file.as_deref()) {
        Ok(http) => http,
        Err(error) => return report.failed(DoctorCheck::Certificates, format!("{error:#}"), "correct --ca-file"),
    };
    let prober = ReachabilityProber { http, credentials, is_member: !servers.is_empty() };
    let probes = targets.0.iter().take(MAX_PROBES).map(|target| prober.probe(target));
    let results: Vec<DoctorReport> = futures_util::stream::iter(probes).buffered(MAX_CONCURRENT_PROBES).collect().await;
    results.into_iter().for_each(|result| report.append(result));
    if !report.has(DoctorCheck::Clocks) {
        report.skipped(DoctorCheck::Clocks, "no node responded, so there is no clock to compare with");
    }
}

/// The URLs of this machine's stopped servers. They are not probed, because the port check has already reported on
/// them.
fn stopped_urls(servers: &ConfiguredServers) -> Vec<String> {
    let nodes = servers.nodes.iter().filter(|node| !node.is_running).map(|node| &node.config.node);
    let file_servers = servers.file_servers.iter().filter(|server| !server.is_running);
    nodes
        .flat_map(|node| [node.advertise().to_string(), node.peer_advertise().to_string()])
        .chain(file_servers.map(|server| server.config.server.advertise().to_string()))
        .collect()
}

/// Checks the status that the cluster reports to a logged-in user, and adds its members to `targets`. Returns whether
/// it responded.
async fn query_cluster(
    servers: &ConfiguredServers,
    session: &CliSession,
    targets: &mut DoctorTargets,
    report: &mut DoctorReport,
) -> bool {
    let mut skip = |reason: &str| {
        report.skipped(
            DoctorCheck::Network,
            format!("file servers and the cluster's own reports are not checked: {reason}"),
        );
        false
    };
    // The last login may be for a different cluster than the local file server's.
    if !session.has_urls() && !servers.is_empty() {
        return skip("name a directory node with --url");
    }
    let Ok(directory) = session.directory() else { return skip("log in with `ringmaster login USERNAME`") };
    let polled = poll_until(|| directory.cluster(), |cluster: &ClusterResponse| cluster.leader_id.is_some()).await;
    let cluster = match polled.map_err(CliError::from) {
        Ok(cluster) => cluster,
        Err(error) if error.exit == CliExitCode::Unavailable => return skip("no node responds"),
        Err(error) => return skip(&parts(&error).0),
    };
    cluster.nodes.iter().for_each(|node| targets.add_node(node.node_id, &node.url, &node.peer));
    let election_min = servers.nodes.first().map(|node| node.config.raft.election_min);
    check_nodes(&cluster, election_min, report);
    let (ring, health) =
        tokio::join!(timeout(PROBE_TIMEOUT, directory.ring()), timeout(PROBE_TIMEOUT, directory.health()));
    match health {
        Ok(Ok(ClusterHealth { data: Some(data), stale: false, .. })) => check_data(&data, report),
        _ => report.skipped(DoctorCheck::Data, "the copies of files are not checked: the node has no current report"),
    }
    match ring {
        Ok(Ok(ring)) => ring.servers.iter().for_each(|server| {
            targets.add(ProbedPort::FileServer(server.server_id), &server.url);
            check_file_server(server, report);
        }),
        _ => {
            report.skipped(DoctorCheck::Network, "file servers are not checked: the cluster did not list them in time")
        }
    }
    true
}

/// Repeats `request` until it fails, its response is settled, or [`ELECTION_GRACE`] ends. Returns the last result.
async fn poll_until<T, E, F>(mut request: impl FnMut() -> F, is_settled: fn(&T) -> bool) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    let deadline = Instant::now() + ELECTION_GRACE;
    loop {
        let response = request().await?;
        if is_settled(&response) || Instant::now() >= deadline {
            return Ok(response);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn check_data(data: &DataHealth, report: &mut DoctorReport) {
    if data.unreadable_files > 0 {
        let message = format!("unreadable: {}", amount(data.unreadable_files, data.unreadable_bytes));
        report.failed(
            DoctorCheck::Data,
            message,
            "start the file servers that are down, or see `ringmaster lost list`",
        );
    }
    if data.endangered_files > 0 {
        let message = format!("under-replicated: {}", amount(data.endangered_files, data.endangered_bytes));
        report.warning(
            DoctorCheck::Data,
            message,
            "`ringmaster replication status` shows the repairs and what blocks them",
        );
    }
    if data.written_off_files > 0 {
        let message = format!("written off as lost: {}", amount(data.written_off_files, data.written_off_bytes));
        report.warning(
            DoctorCheck::Data,
            message,
            "restore them with `ringmaster lost refill`, or delete them permanently",
        );
    }
    if data.measuring {
        report.warning(DoctorCheck::Data, MEASURING, "check again in a minute");
    }
    if !report.has(DoctorCheck::Data) {
        report.ok(DoctorCheck::Data, "all files are fully replicated");
    }
}

/// Adds the members that a running node knows, or else the initial members from its configuration.
async fn add_members(node: &ConfiguredNode, credentials: Option<&MemberCredentials>, targets: &mut DoctorTargets) {
    let (local_node, config) = (&node.config.node, &node.config.cluster);
    targets.add_node(local_node.id, local_node.advertise().as_str(), local_node.peer_advertise().as_str());
    let current = async {
        let limits = ClientTimeouts { retry_for: PROBE_TIMEOUT, ..ClientTimeouts::default() };
        let (peer, credentials) =
            (local_node.peer_advertise().as_str().parse().ok()?, credentials.filter(|_| node.is_running)?);
        DirectoryClient::of_member(vec![peer], credentials.clone(), limits).ok()?.members().await.ok()
    };
    match current.await {
        Some(found) => found.members.iter().for_each(|node| targets.add_node(node.node_id, &node.url, &node.peer)),
        None => config.members.iter().for_each(|node| targets.add_node(node.id, node.url.as_str(), node.peer.as_str())),
    }
}

fn check_nodes(cluster: &ClusterResponse, election_min: Option<Duration>, report: &mut DoctorReport) {
    let responder = cluster.node_id;
    match cluster.leader_id {
        Some(leader) => report.ok(DoctorCheck::Network, format!("node {leader} is the leader")),
        None => report.failed(
            DoctorCheck::Network,
            format!("node {responder} knows no leader"),
            "start a quorum of the directory nodes; if most are lost, see `ringmaster cluster recover --help`",
        ),
    }
    for node in &cluster.nodes {
        let id = node.node_id;
        if !node.reachable {
            let fix = format!("start node {id}, or let the other nodes reach {} through the firewall", node.peer);
            report.failed(DoctorCheck::Network, format!("node {responder} cannot reach node {id}"), fix);
            continue;
        }
        if let Some(error) = &node.trouble {
            report.failed(DoctorCheck::Network, format!("node {id} does not take part in the cluster"), error);
        }
        if let Some(offset_ms) = node.clock_off_ms.filter(|offset_ms| offset_ms.unsigned_abs() > CLOCK_SKEW_WARNING_MS)
        {
            report.failed(
                DoctorCheck::Clocks,
                format!("the clock of node {id} is {} the cluster's", describe_offset(offset_ms)),
                NTP_HINT,
            );
        }
        let fix = format!("free space on the disk of node {id}");
        match node.room {
            NodeSpaceLevel::Ample => {}
            NodeSpaceLevel::Low => {
                report.warning(DoctorCheck::Disk, format!("the disk of node {id} is nearly full"), fix)
            }
            NodeSpaceLevel::Full => report.failed(DoctorCheck::Disk, format!("the disk of node {id} is full"), fix),
        }
        let Some(median) = node.sync_ms.map(Duration::from_millis) else { continue };
        match election_min {
            Some(election_min) => report.sync(&format!("on node {id}"), median, election_min),
            // Only warn: the node's configuration is not available here, and may already have a longer election
            // timeout.
            None if median > DEFAULT_ELECTION_MIN * 2 / 5 => report.warning(
                DoctorCheck::Sync,
                format!("a sync on node {id} takes {} ms, too long for the default timeouts", median.as_millis()),
                "run `ringmaster doctor` with that node's configuration",
            ),
            None => report.ok(DoctorCheck::Sync, format!("a sync on node {id} takes {} ms", median.as_millis())),
        }
    }
}

fn check_file_server(server: &ServerInfo, report: &mut DoctorReport) {
    let id = server.server_id;
    if matches!(server.state, ServerStateName::Down | ServerStateName::Suspect) {
        let fix = format!(
            "start it, and let it and the nodes reach each other; if it is permanently lost: ringmaster ring remove {id}"
        );
        report.failed(
            DoctorCheck::Network,
            format!("the directory nodes receive no heartbeats from file server {id}"),
            fix,
        );
    } else if let Some(cause) = &server.cannot_write {
        report.failed(
            DoctorCheck::Disk,
            format!("file server {id} cannot write: {cause}"),
            "repair or replace its disk",
        );
    } else if server.full {
        report.failed(
            DoctorCheck::Disk,
            format!("file server {id} is full"),
            "free space on its disk, or add a file server",
        );
    }
}

/// "90 s ahead of" or "90 s behind".
fn describe_offset(ahead_ms: i64) -> String {
    format!("{} s {}", ahead_ms.unsigned_abs() / 1000, if ahead_ms > 0 { "ahead of" } else { "behind" })
}

fn http_client(ca_file: Option<&Path>) -> anyhow::Result<reqwest::Client> {
    Ok(ringmaster_trust::user_client_builder(ca_file)?.tls_info(true).timeout(PROBE_TIMEOUT).build()?)
}

struct ReachabilityProber {
    http: reqwest::Client,
    /// Credentials for the peer ports, if the cluster secret is on this machine.
    credentials: Option<MemberCredentials>,
    /// Whether this machine belongs to the cluster. A client needs only the client ports.
    is_member: bool,
}

impl ReachabilityProber {
    async fn probe(&self, target: &DoctorTarget) -> DoctorReport {
        let (mut report, name) = (DoctorReport::default(), target.name());
        let reached = match target.port {
            ProbedPort::Client(_) => self.client_port(target, &mut report).await,
            _ => connect(&target.url).await,
        };
        if let Err(cause) = reached {
            let message = format!("cannot reach {name}: {cause}");
            let fix = "start the server there, check its address, and open the port in the firewall";
            if self.is_member || matches!(target.port, ProbedPort::Client(_)) {
                report.failed(DoctorCheck::Network, message, fix);
            } else {
                report.warning(
                    DoctorCheck::Network,
                    message,
                    format!("ignore this on a client machine; otherwise {fix}"),
                );
            }
            return report;
        }
        if let (ProbedPort::Peer(Some(id)), Some(credentials)) = (target.port, &self.credentials)
            && let Err(cause) =
                ringmaster_trust::dial(credentials, MemberIdentity::Directory(NodeId(id)), &target.url).await
        {
            let fix = "check the address, and that all directory nodes have the same cluster secret";
            report.failed(DoctorCheck::Network, format!("the TLS handshake with {name} failed: {cause}"), fix);
            return report;
        }
        report.ok(DoctorCheck::Network, format!("{name} is reachable"));
        report
    }

    /// Probes a node's client port, and checks the node's certificate and clock.
    async fn client_port(&self, target: &DoctorTarget, report: &mut DoctorReport) -> Result<(), String> {
        let (url, clock) = (&target.url, SharedClock::system());
        let response = match self.http.get(format!("{url}/healthz")).send().await {
            Ok(response) => response,
            Err(error) => {
                let reason = ringmaster_trust::describe_tls_error(&error)
                    .ok_or_else(|| ringmaster_trust::describe_http_error(&error))?;
                let (problem, fix) = reason.rsplit_once(": ").unwrap_or((&reason, RENEW_HINT));
                report.failed(DoctorCheck::Certificates, format!("{url}: {problem}"), fix);
                return Ok(());
            }
        };
        if !response.status().is_success() {
            return Err(format!("GET /healthz returns {}, so this may not be a directory node", response.status()));
        }
        let now_ms = clock.wall_ms();
        let tls = response.extensions().get::<reqwest::tls::TlsInfo>();
        if let Some(certificate) = tls.and_then(reqwest::tls::TlsInfo::peer_certificate) {
            let expiry_ms = ringmaster_trust::certificate_expiry_ms(certificate);
            report.expiry(&format!("the certificate of {url}"), expiry_ms, now_ms, RENEW_HINT);
        }
        let date = response.headers().get("date").and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        if let Some(since) = date.and_then(|date| date.duration_since(UNIX_EPOCH).ok()) {
            let ahead_ms = i64::try_from(since.as_millis()).unwrap_or(i64::MAX).saturating_sub_unsigned(now_ms);
            if ahead_ms.unsigned_abs() > CLOCK_SKEW_WARNING_MS {
                let message = format!("the clock of {url} is {} this machine's", describe_offset(ahead_ms));
                report.failed(DoctorCheck::Clocks, message, NTP_HINT);
            } else {
                report.ok(DoctorCheck::Clocks, format!("the clock of {url} agrees with this machine's"));
            }
        }
        Ok(())
    }
}

async fn connect(url: &str) -> Result<(), String> {
    let url: Url = url.parse().map_err(|error: url::ParseError| error.to_string())?;
    let address = format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default());
    match timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await {
        Ok(connected) => connected.map(drop).map_err(|error| error.to_string()),
        Err(_) => Err("the connection timed out".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waits_for_an_election_but_not_for_a_lost_quorum() {
        for (leaderless_for, expected) in [(ELECTION_GRACE / 2, true), (ELECTION_GRACE * 2, false)] {
            let elected_at = Instant::now() + leaderless_for;
            let request = || std::future::ready(Ok::<bool, ()>(Instant::now() >= elected_at));
            assert_eq!(poll_until(request, |has_leader: &bool| *has_leader).await, Ok(expected));
        }
    }
}
