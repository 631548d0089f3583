//! Checks of the cluster as this machine sees it: every node's client and peer port, every file server, their clocks and
//! certificates, and what the nodes report about each other.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::StreamExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use url::Url;

use super::machine::RENEW;
use super::report::{Check, Report, parts};
use super::servers::{Node, Servers};
use crate::commands::health::amount;
use crate::error::{CliError, Exit};
use crate::session::{Session, operator_credentials};
use ringmaster_client::{Directory, Limits};
use ringmaster_domain::NodeId;
use ringmaster_platform::clock::{SharedClock, WRONG_MS};
use ringmaster_protocol::api::{Cluster, NodeRoom, ServerInfo, ServerState};
use ringmaster_protocol::cluster_health::{ClusterHealth, DataHealth, MEASURING};
use ringmaster_trust::{Credentials, Identity};

/// Timeout for probing one address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// With these two limits, all probes end within 24 s, and use far fewer than the usual 1,024 file descriptors.
const PROBES_AT_ONCE: usize = 128;
const MAX_PROBES: usize = 1024;
/// The default of `raft.election_min`, for a cluster whose configuration is not on this machine.
const DEFAULT_ELECTION_MIN: Duration = Duration::from_millis(300);
const SET_CLOCKS: &str = "synchronize every machine with NTP, for example: timedatectl set-ntp true";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Port {
    /// A node's client port. The node id is unknown if only a URL was given.
    Client(Option<u64>),
    Peer(Option<u64>),
    FileServer(u64),
}

struct Target {
    port: Port,
    url: String,
}

impl Target {
    fn name(&self) -> String {
        let url = &self.url;
        match self.port {
            Port::Client(Some(id)) => format!("the client port of node {id} ({url})"),
            Port::Peer(Some(id)) => format!("the peer port of node {id} ({url})"),
            Port::Client(None) | Port::Peer(None) => url.clone(),
            Port::FileServer(id) => format!("file server {id} ({url})"),
        }
    }
}

/// The addresses to probe, deduplicated by URL.
#[derive(Default)]
struct Targets(Vec<Target>);

impl Targets {
    fn add(&mut self, port: Port, url: &str) {
        let url = url.trim_end_matches('/');
        if self.0.iter().all(|target| target.url != url) {
            self.0.push(Target { port, url: url.to_owned() });
        }
    }

    fn add_node(&mut self, id: u64, url: &str, peer: &str) {
        self.add(Port::Client(Some(id)), url);
        self.add(Port::Peer(Some(id)), peer);
    }
}

pub(super) async fn check(servers: &Servers, session: &Session, report: &mut Report) {
    let own = servers.nodes.first();
    let is_named = session.has_urls();
    if let Some(url) = own.and_then(|node| node.config.node.advertise().as_str().parse().ok()) {
        session.default_to(vec![url]);
    }
    let mut targets = Targets::default();
    let credentials = own.and_then(|node| operator_credentials(node.ring.as_ref()?).ok());
    let has_members = ask_cluster(servers, session, &mut targets, report).await;
    if !has_members {
        for node in &servers.nodes {
            add_members(node, credentials.as_ref(), &mut targets).await;
        }
        for url in servers.file_servers.iter().flat_map(|server| &server.config.cluster.directory) {
            targets.add(Port::Peer(None), url.as_str());
        }
    }
    if is_named || servers.is_empty() {
        match session.anonymous() {
            Ok(_) => session.urls().iter().for_each(|url| targets.add(Port::Client(None), url.as_str())),
            Err(error) => report.error(Check::Network, &error, "check --url and --ca-file"),
        }
    }
    let stopped = stopped_urls(servers);
    targets.0.retain(|target| !stopped.contains(&target.url));
    if targets.0.len() > MAX_PROBES {
        report.skipped(Check::Network, format!("only the first {MAX_PROBES} addresses are checked"));
    }

    let ca_file = session.ca_file().ok().flatten().or_else(|| own.and_then(Node::ca_file));
    let http = match http_client(ca_file.as_deref()) {
        Ok(http) => http,
        Err(error) => return report.failed(Check::Certificates, format!("{error:#}"), "correct --ca-file"),
    };
    let prober = Prober { http, credentials, is_member: !servers.is_empty() };
    let probes = targets.0.iter().take(MAX_PROBES).map(|target| prober.probe(target));
    let results: Vec<Report> = futures_util::stream::iter(probes).buffered(PROBES_AT_ONCE).collect().await;
    results.into_iter().for_each(|result| report.append(result));
    if !report.has(Check::Clocks) {
        report.skipped(Check::Clocks, "no node responded, so there is no clock to compare with");
    }
}

/// The URLs of this machine's stopped servers, which the check of the ports has covered.
fn stopped_urls(servers: &Servers) -> Vec<String> {
    let nodes = servers.nodes.iter().filter(|node| !node.is_running).map(|node| &node.config.node);
    let file_servers = servers.file_servers.iter().filter(|server| !server.is_running);
    nodes
        .flat_map(|node| [node.advertise().to_string(), node.peer_advertise().to_string()])
        .chain(file_servers.map(|server| server.config.server.advertise().to_string()))
        .collect()
}

/// Checks the status that the cluster reports to a logged-in user, and adds its members to `targets`. Returns whether
/// it responded.
async fn ask_cluster(servers: &Servers, session: &Session, targets: &mut Targets, report: &mut Report) -> bool {
    let mut skip = |why: &str| {
        report.skipped(Check::Network, format!("file servers and the cluster's own reports are not checked: {why}"));
        false
    };
    // The last login may be for a different cluster than the local file server's.
    if !session.has_urls() && !servers.is_empty() {
        return skip("name a directory node with --url");
    }
    let Ok(directory) = session.directory() else { return skip("log in with `ringmaster login USERNAME`") };
    let cluster = match directory.cluster().await.map_err(CliError::from) {
        Ok(cluster) => cluster,
        Err(error) if error.exit == Exit::Unavailable => return skip("no node responds"),
        Err(error) => return skip(&parts(&error).0),
    };
    cluster.nodes.iter().for_each(|node| targets.add_node(node.node_id, &node.url, &node.peer));
    let election_min = servers.nodes.first().map(|node| node.config.raft.election_min);
    judge_nodes(&cluster, election_min, report);
    let (ring, health) =
        tokio::join!(timeout(PROBE_TIMEOUT, directory.ring()), timeout(PROBE_TIMEOUT, directory.health()));
    match health {
        Ok(Ok(ClusterHealth { data: Some(data), stale: false, .. })) => judge_data(&data, report),
        _ => report.skipped(Check::Data, "the copies of files are not checked: the node has no current report"),
    }
    match ring {
        Ok(Ok(ring)) => ring.servers.iter().for_each(|server| {
            targets.add(Port::FileServer(server.server_id), &server.url);
            judge_file_server(server, report);
        }),
        _ => report.skipped(Check::Network, "file servers are not checked: the cluster did not list them in time"),
    }
    true
}

fn judge_data(data: &DataHealth, report: &mut Report) {
    if data.unreadable_files > 0 {
        let message = format!("unreadable: {}", amount(data.unreadable_files, data.unreadable_bytes));
        report.failed(Check::Data, message, "start the file servers that are down, or see `ringmaster lost list`");
    }
    if data.endangered_files > 0 {
        let message = format!("under-replicated: {}", amount(data.endangered_files, data.endangered_bytes));
        report.warning(Check::Data, message, "`ringmaster replication status` shows the repairs and what blocks them");
    }
    if data.written_off_files > 0 {
        let message = format!("written off as lost: {}", amount(data.written_off_files, data.written_off_bytes));
        report.warning(Check::Data, message, "restore them with `ringmaster lost refill`, or delete them permanently");
    }
    if data.measuring {
        report.warning(Check::Data, MEASURING, "check again in a minute");
    }
    if !report.has(Check::Data) {
        report.ok(Check::Data, "all files are fully replicated");
    }
}

/// Adds the members that a running node knows, or else the initial members from its configuration.
async fn add_members(node: &Node, credentials: Option<&Credentials>, targets: &mut Targets) {
    let (own, config) = (&node.config.node, &node.config.cluster);
    targets.add_node(own.id, own.advertise().as_str(), own.peer_advertise().as_str());
    let current = async {
        let limits = Limits { retry_for: PROBE_TIMEOUT, ..Limits::default() };
        let (peer, credentials) =
            (own.peer_advertise().as_str().parse().ok()?, credentials.filter(|_| node.is_running)?);
        Directory::of_member(vec![peer], credentials.clone(), limits).ok()?.members().await.ok()
    };
    match current.await {
        Some(found) => found.members.iter().for_each(|node| targets.add_node(node.node_id, &node.url, &node.peer)),
        None => config.members.iter().for_each(|node| targets.add_node(node.id, node.url.as_str(), node.peer.as_str())),
    }
}

fn judge_nodes(cluster: &Cluster, election_min: Option<Duration>, report: &mut Report) {
    let asked = cluster.node_id;
    match cluster.leader_id {
        Some(leader) => report.ok(Check::Network, format!("node {leader} is the leader")),
        None => report.failed(
            Check::Network,
            format!("node {asked} knows no leader"),
            "start a quorum of the directory nodes; if most are lost, see `ringmaster cluster recover --help`",
        ),
    }
    for node in &cluster.nodes {
        let id = node.node_id;
        if !node.reachable {
            let fix = format!("start node {id}, or let the other nodes reach {} through the firewall", node.peer);
            report.failed(Check::Network, format!("node {asked} cannot reach node {id}"), fix);
            continue;
        }
        if let Some(trouble) = &node.trouble {
            report.failed(Check::Network, format!("node {id} does not take part in the cluster"), trouble);
        }
        if let Some(offset_ms) = node.clock_off_ms.filter(|offset_ms| offset_ms.unsigned_abs() > WRONG_MS) {
            report.failed(
                Check::Clocks,
                format!("the clock of node {id} is {} the cluster's", off(offset_ms)),
                SET_CLOCKS,
            );
        }
        let fix = format!("free space on the disk of node {id}");
        match node.room {
            NodeRoom::Ample => {}
            NodeRoom::Low => report.warning(Check::Disk, format!("the disk of node {id} is nearly full"), fix),
            NodeRoom::Full => report.failed(Check::Disk, format!("the disk of node {id} is full"), fix),
        }
        let Some(median) = node.sync_ms.map(Duration::from_millis) else { continue };
        match election_min {
            Some(election_min) => report.sync(&format!("on node {id}"), median, election_min),
            // The operator may have raised the timeout already.
            None if median > DEFAULT_ELECTION_MIN * 2 / 5 => report.warning(
                Check::Sync,
                format!("a sync on node {id} takes {} ms, too long for the default timeouts", median.as_millis()),
                "run `ringmaster doctor` with that node's configuration",
            ),
            None => report.ok(Check::Sync, format!("a sync on node {id} takes {} ms", median.as_millis())),
        }
    }
}

fn judge_file_server(server: &ServerInfo, report: &mut Report) {
    let id = server.server_id;
    if matches!(server.state, ServerState::Down | ServerState::Suspect) {
        let fix = format!(
            "start it, and let it and the nodes reach each other; if it is permanently lost: ringmaster ring remove {id}"
        );
        report.failed(Check::Network, format!("the directory nodes receive no heartbeats from file server {id}"), fix);
    } else if let Some(cause) = &server.cannot_write {
        report.failed(Check::Disk, format!("file server {id} cannot write: {cause}"), "repair or replace its disk");
    } else if server.full {
        report.failed(Check::Disk, format!("file server {id} is full"), "free space on its disk, or add a file server");
    }
}

/// "90 s ahead of" or "90 s behind".
fn off(ahead_ms: i64) -> String {
    format!("{} s {}", ahead_ms.unsigned_abs() / 1000, if ahead_ms > 0 { "ahead of" } else { "behind" })
}

fn http_client(ca_file: Option<&Path>) -> anyhow::Result<reqwest::Client> {
    Ok(ringmaster_trust::for_users(ca_file)?.tls_info(true).timeout(PROBE_TIMEOUT).build()?)
}

struct Prober {
    http: reqwest::Client,
    /// Credentials for the peer ports, if the cluster secret is on this machine.
    credentials: Option<Credentials>,
    /// Whether this machine belongs to the cluster. A client needs only the client ports.
    is_member: bool,
}

impl Prober {
    async fn probe(&self, target: &Target) -> Report {
        let (mut report, name) = (Report::default(), target.name());
        let reached = match target.port {
            Port::Client(_) => self.client_port(target, &mut report).await,
            _ => connect(&target.url).await,
        };
        if let Err(cause) = reached {
            let message = format!("cannot reach {name}: {cause}");
            let fix = "start the server there, check its address, and open the port in the firewall";
            if self.is_member || matches!(target.port, Port::Client(_)) {
                report.failed(Check::Network, message, fix);
            } else {
                report.warning(Check::Network, message, format!("ignore this on a client machine; otherwise {fix}"));
            }
            return report;
        }
        if let (Port::Peer(Some(id)), Some(credentials)) = (target.port, &self.credentials)
            && let Err(cause) = ringmaster_trust::dial(credentials, Identity::Directory(NodeId(id)), &target.url).await
        {
            let fix = "check the address, and that all directory nodes have the same cluster secret";
            report.failed(Check::Network, format!("the TLS handshake with {name} failed: {cause}"), fix);
            return report;
        }
        report.ok(Check::Network, format!("{name} is reachable"));
        report
    }

    /// Also checks the node's certificate and clock.
    async fn client_port(&self, target: &Target, report: &mut Report) -> Result<(), String> {
        let (url, clock) = (&target.url, SharedClock::system());
        let response = match self.http.get(format!("{url}/healthz")).send().await {
            Ok(response) => response,
            Err(error) => {
                let why = ringmaster_trust::distrust(&error).ok_or_else(|| ringmaster_trust::why(&error))?;
                let (problem, fix) = why.rsplit_once(": ").unwrap_or((&why, RENEW));
                report.failed(Check::Certificates, format!("{url}: {problem}"), fix);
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
            report.expiry(&format!("the certificate of {url}"), expiry_ms, now_ms, RENEW);
        }
        let date = response.headers().get("date").and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        if let Some(since) = date.and_then(|date| date.duration_since(UNIX_EPOCH).ok()) {
            let ahead_ms = i64::try_from(since.as_millis()).unwrap_or(i64::MAX).saturating_sub_unsigned(now_ms);
            if ahead_ms.unsigned_abs() > WRONG_MS {
                let message = format!("the clock of {url} is {} this machine's", off(ahead_ms));
                report.failed(Check::Clocks, message, SET_CLOCKS);
            } else {
                report.ok(Check::Clocks, format!("the clock of {url} agrees with this machine's"));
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
