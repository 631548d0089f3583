//! Compares this node's generation with those of the file servers, and stops a node that a disaster recovery has
//! replaced. Each recovery raises the cluster's generation; competing recoveries create rival generations.
//!
//! A probe also carries this node's generation, which is how file servers learn the new one after a recovery.

use std::time::Duration;

use futures_util::{StreamExt, stream};

use crate::error::{ApiError, ApiResult};
use crate::health::monitor::FileServerProber;
pub use crate::health::monitor::ServerAffiliation;
use crate::node::{DirectoryNode, SharedNode};
use ringmaster_consensus::QueryKind;
use ringmaster_domain::rows::Server;
use ringmaster_domain::{GenerationRelation, query};
use ringmaster_protocol::generation::GenerationStamp;
use ringmaster_protocol::problem::Code;
use ringmaster_trust::MemberCredentials;

/// The interval between comparisons. File servers refuse an outdated node in the meantime.
const INTERVAL: Duration = Duration::from_secs(3);
/// Probes in flight. Each takes a second at most.
const CONCURRENCY: usize = 64;

impl DirectoryNode {
    /// This node's cluster and generation.
    pub fn stamp(&self) -> GenerationStamp {
        GenerationStamp::new(self.handle().cluster_id(), self.handle().generation())
    }

    /// Checks the generation that a calling file server names. The claim alone never stops this node, because the
    /// caller may be a removed server.
    ///
    /// # Errors
    /// When the file server is of another generation of this cluster.
    pub fn check_generation(&self, theirs: GenerationStamp) -> ApiResult<()> {
        let own = self.stamp();
        if own.cluster_id.is_none() || theirs.is_foreign_to(own) || theirs.generation == own.generation {
            return Ok(());
        }
        let (theirs, own) = (theirs.generation, own.generation);
        let detail = format!("the file server has generation {theirs}, but this directory node has generation {own}");
        Err(ApiError::new(Code::Forbidden, detail))
    }
}

/// Asks file servers for their generation without changing it, for an operator who prepares a recovery. Returns, in the
/// order of `servers`, each one's response (`None` from a release without generations) or why it did not respond.
pub async fn survey(operator: MemberCredentials, servers: &[Server]) -> Vec<Result<Option<ServerAffiliation>, String>> {
    let prober = FileServerProber::new(operator);
    let probes: Vec<_> = servers.iter().map(|server| prober.generation(server.uuid, &server.url)).collect();
    stream::iter(probes).buffered(CONCURRENCY).collect().await
}

/// Repeats [`compare`] for as long as it is polled.
pub(crate) async fn watch(node: SharedNode) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        compare(&node).await;
    }
}

/// Probes the file servers that send no heartbeats here; those that do are of this node's generation. Stops the node if
/// one is of a newer generation, or if rival generations exist and have at least as many file servers as this node's.
pub(crate) async fn compare(node: &SharedNode) {
    let Ok(servers) = node.handle().read_local_as(QueryKind::Job, |store| query::servers(store)).await else { return };
    let (live, silent): (Vec<Server>, Vec<Server>) =
        servers.into_iter().partition(|server| node.servers.has_recent_heartbeat(server.server_id, server.epoch));
    let probes: Vec<_> =
        silent.iter().map(|server| node.health_monitor.prober.generation(server.uuid, &server.url)).collect();
    let responses: Vec<_> = stream::iter(probes).buffered(CONCURRENCY).collect().await;
    let own = node.stamp();
    let (mut ours, mut rivals) = (live.len(), Vec::new());
    for (server, response) in silent.iter().zip(responses) {
        let theirs = response.ok().flatten().map(|affiliation| affiliation.stamp);
        let Some(theirs) = theirs.filter(|theirs| theirs.cluster_id == own.cluster_id) else {
            continue;
        };
        let witness = format!("file server {}", server.server_id);
        match theirs.generation.relative_to(own.generation) {
            GenerationRelation::Newer => return node.handle().supersede(theirs.generation, &witness).await,
            GenerationRelation::Rival => rivals.push((theirs.generation, witness)),
            GenerationRelation::Same => ours += 1,
            GenerationRelation::Older => {}
        }
    }
    let Some((rival, witness)) = rivals.first() else { return };
    if rivals.len() >= ours {
        return node.handle().supersede(*rival, witness).await;
    }
    tracing::error!(%rival, "{witness} belongs to a separate recovery of this cluster and is not used: see docs/operate/recovery.md");
}
