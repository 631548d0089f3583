//! Queries the rest of the cluster before an offline recovery starts a new generation.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;

use crate::error::CliError;
use crate::session::CliSession;
use ringmaster_config::{DirectoryConfig, FileServerConfig, ProcessRole};
use ringmaster_consensus::ClusterMember;
use ringmaster_directory::membership::generation::survey;
use ringmaster_domain::rows::Server;
use ringmaster_domain::{ClusterId, Generation};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::generation::GenerationStamp;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_trust::{CertificateAuthority, MemberCredentials, MemberIdentity};

/// How long a directory node may take to show that it has a leader.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of directory nodes to query. A cluster has only a handful.
const MAX_NODES: usize = 128;

/// The survey result for one file server in the index.
#[derive(Serialize)]
pub(super) struct SurveyedFileServer {
    pub(super) server_id: u64,
    url: String,
    pub(super) cluster_id: Option<ClusterId>,
    pub(super) generation: Option<Generation>,
    /// The reason why the server's generation is unknown.
    problem: Option<String>,
    /// The directory nodes that the server knows.
    #[serde(skip)]
    nodes: Vec<String>,
}

impl SurveyedFileServer {
    fn new(server: &Server, found: Result<GenerationStamp, String>) -> Self {
        Self {
            server_id: server.server_id.0,
            url: server.url.clone(),
            cluster_id: found.as_ref().ok().and_then(|stamp| stamp.cluster_id),
            generation: found.as_ref().ok().map(|stamp| stamp.generation),
            problem: found.err(),
            nodes: Vec::new(),
        }
    }

    /// The result for a file server that was not contacted, because the cluster secret is unavailable.
    pub(super) fn not_contacted(server: &Server) -> Self {
        Self::new(server, Err("not contacted, because the node's configuration was not found (--config)".to_owned()))
    }

    pub(super) fn line(&self) -> String {
        let state = self.generation.map(|generation| format!("generation {generation}"));
        format!(
            "file server {} at {}: {}\n",
            self.server_id,
            self.url,
            state.or(self.problem.clone()).unwrap_or_default()
        )
    }
}

pub(super) fn load(path: &Path) -> Result<DirectoryConfig, CliError> {
    DirectoryConfig::load(path, ringmaster_config::environment_of(ProcessRole::Directory), &[])
        .map_err(|error| CliError::usage(format!("{} is invalid:\n  {}", path.display(), error.lines().join("\n  "))))
}

/// The node of a configuration as a member of its cluster.
pub(super) fn member(config: &DirectoryConfig) -> ClusterMember {
    let (url, peer) = (config.node.advertise().as_str().to_owned(), config.node.peer_advertise().as_str().to_owned());
    ClusterMember { id: config.node.node_id(), url, peer }
}

/// Issues TLS credentials for `identity`. They trust the CA of each cluster secret in `ring`.
pub(super) fn credentials(ring: &KeyRing, identity: MemberIdentity) -> anyhow::Result<MemberCredentials> {
    let credentials =
        MemberCredentials::issued(&CertificateAuthority::new(ring.first())?, identity, &SharedClock::system())?;
    let authorities = ring.keys().iter().map(|key| Ok(CertificateAuthority::new(key)?.public()));
    credentials.believe(authorities.collect::<anyhow::Result<_>>()?);
    Ok(credentials)
}

/// Asks each file server for its generation. `config` is the path of the node's configuration: in a folder of `serve`,
/// the file server has stopped with the node, so its generation is read from its data directory.
pub(super) async fn file_servers(
    config: &Path,
    ring: &KeyRing,
    servers: &[Server],
) -> Result<Vec<SurveyedFileServer>, CliError> {
    let responses = survey(credentials(ring, MemberIdentity::Operator)?, servers).await;
    let local = local_file_servers(config);
    let surveyed = servers.iter().zip(responses).map(|(server, response)| {
        let nodes = response.iter().flatten().flat_map(|affiliation| affiliation.nodes.clone()).collect();
        let response = response.map(|found| found.map(|affiliation| affiliation.stamp));
        let found = match (response, local.iter().copied().find(|(uuid, _)| *uuid == server.uuid)) {
            (Ok(Some(stamp)), _) | (Err(_), Some((_, stamp))) => Ok(stamp),
            (Ok(None), _) => Err("its release cannot refuse the old directory nodes: upgrade it".to_owned()),
            (Err(reason), None) => Err(format!("unreachable ({reason})")),
        };
        SurveyedFileServer { nodes, ..SurveyedFileServer::new(server, found) }
    });
    Ok(surveyed.collect())
}

/// Returns the UUID and the generation stamp of each readable data directory of the file server whose configuration is
/// in the same folder as the node's.
pub(super) fn local_file_servers(config: &Path) -> Vec<(ringmaster_domain::ServerUuid, GenerationStamp)> {
    let path = config.with_file_name("fileserver.toml");
    let config = FileServerConfig::load(&path, ringmaster_config::environment_of(ProcessRole::FileServer), &[]);
    let folders = config.iter().flat_map(|config| config.server.folders());
    folders
        .filter_map(|dir| ringmaster_fileserver::uuid_of(dir).ok()?.zip(ringmaster_fileserver::stamp_of(dir).ok()?))
        .collect()
}

/// Refuses a recovery while a node that one of `servers` knows, or one at `peers`, has a leader: the recovery would
/// take the file servers away from a working cluster.
pub(super) async fn ensure_no_leader<'a>(
    session: &CliSession,
    ring: &KeyRing,
    cluster_id: ClusterId,
    servers: &'a [SurveyedFileServer],
    peers: impl Iterator<Item = &'a str>,
) -> Result<(), CliError> {
    let known = servers.iter().flat_map(|server| &server.nodes).map(String::as_str);
    let peers: BTreeSet<&str> = peers.chain(known).collect();
    let probes = peers.into_iter().take(MAX_NODES).map(async |peer| {
        let node = session.operator(vec![peer.parse().ok()?], ring).ok()?;
        // A linearizable read, which needs a quorum.
        let status = tokio::time::timeout(NODE_TIMEOUT, node.restore_status()).await.ok()?.ok()?;
        (status.cluster_id == cluster_id.to_string()).then_some(peer)
    });
    match join_all(probes.collect::<Vec<_>>()).await.into_iter().flatten().next() {
        None => Ok(()),
        Some(peer) => Err(CliError::refused(format!("the cluster is running and has a leader, as {peer} reports"))
            .hint("nothing was changed; replace single nodes with `ringmaster cluster remove` and `cluster add`")
            .hint("to abandon the running cluster and its latest changes, stop all of its directory nodes first")),
    }
}

/// A generation above `counter` and above that of every file server of the cluster that responded.
pub(super) fn next_generation(
    counter: u32,
    cluster: ClusterId,
    servers: &[SurveyedFileServer],
) -> Result<Generation, CliError> {
    let ours = servers.iter().filter(|server| server.cluster_id == Some(cluster));
    let highest = ours.filter_map(|server| server.generation).map(Generation::counter).fold(counter, u32::max);
    Generation::after(highest, SharedClock::system().random_u128())
        .ok_or_else(|| CliError::refused(format!("no generation is left above {highest}")))
}
