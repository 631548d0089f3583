//! Looking whether a file server is there: itself, not something at its address.

use std::sync::OnceLock;
use std::time::Duration;

use reqwest::Response;

use ringmaster_client::blobs::ServerAddress;
use ringmaster_consensus::KnownCluster;
use ringmaster_domain::{ClusterId, ServerUuid};
use ringmaster_protocol::generation::{DIRECTORY_NODES, Stamp};
use ringmaster_protocol::health::{Health, MAX_HEALTH_BYTES};
use ringmaster_trust::{Credentials, Expected, Identity, Members};

/// Connecting and the whole answer. A file server is on the same network, and `/healthz` waits for no disk.
const DEADLINE: Duration = Duration::from_secs(1);

/// The directory that a file server belongs to.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Allegiance {
    pub stamp: Stamp,
    /// The URLs of the directory nodes that it knows. It names them only to an operator.
    pub nodes: Vec<String>,
}

/// Makes probes.
#[derive(Debug)]
pub(crate) struct Prober {
    members: Members,
    /// This node's cluster and peer URL.
    own: OnceLock<(KnownCluster, String)>,
}

impl Prober {
    pub(crate) fn new(credentials: Credentials) -> Self {
        // Each probe has a connection of its own: that it can be made is half of what is asked.
        let members = Members::new(credentials, |client| {
            client.retry(reqwest::retry::never()).connect_timeout(DEADLINE).pool_max_idle_per_host(0)
        });
        Self { members, own: OnceLock::new() }
    }

    /// Names this node's generation and peer URL in every probe from now on. The URL is for a file server that has missed
    /// the replacement of every node it knew.
    pub(crate) fn speak_for(&self, cluster: KnownCluster, peer_url: String) {
        self.own.get_or_init(|| (cluster, peer_url));
    }

    async fn send(&self, uuid: ServerUuid, url: &str) -> Result<Response, String> {
        let client =
            self.members.client(Expected::Member(Identity::FileServer(uuid))).map_err(|error| format!("{error:#}"))?;
        let mut request = client.get(format!("{}/healthz", url.trim_end_matches('/')));
        if let Some((cluster, peer_url)) = self.own.get() {
            request = request.header(DIRECTORY_NODES, peer_url);
            for (name, value) in Stamp::new(cluster.get(), cluster.generation()).headers() {
                request = request.header(name, value);
            }
        }
        request.send().await.map_err(|error| error.to_string())
    }

    /// What a file server says about its generation, even in a refusal; `None` from a release without generations. Takes
    /// a second at most.
    ///
    /// # Errors
    /// Why that server did not respond.
    pub(crate) async fn generation(&self, uuid: ServerUuid, url: &str) -> Result<Option<Allegiance>, String> {
        let response = tokio::time::timeout(DEADLINE, self.send(uuid, url)).await;
        let response = response.map_err(|_| format!("no response within {} s", DEADLINE.as_secs()))??;
        let stamp = Stamp::read(|name| response.headers().get(name).map(|value| value.as_bytes()))?;
        let nodes = response.headers().get(DIRECTORY_NODES).and_then(|nodes| nodes.to_str().ok()).unwrap_or_default();
        Ok(stamp.map(|stamp| Allegiance { stamp, nodes: nodes.split_whitespace().map(str::to_owned).collect() }))
    }

    /// What the file server that is expected at the address says of itself; another one is not believed. Takes `patience` at
    /// the most.
    ///
    /// # Errors
    /// Why there is no answer of that server.
    pub(crate) async fn ask(&self, uuid: ServerUuid, url: &str, patience: Duration) -> Result<Health, String> {
        let asking = async { health(self.send(uuid, url).await?).await };
        let answered = tokio::time::timeout(patience, asking).await;
        answered.map_err(|_| format!("no response within {} s", patience.as_secs()))?
    }

    /// Asks who is at the address. Takes a second at the most.
    ///
    /// # Errors
    /// Why the server was not reached, which is also the case if another one, or the same in another epoch, answers.
    pub(crate) async fn probe(&self, cluster_id: ClusterId, at: &ServerAddress) -> Result<(), String> {
        let health = self.ask(at.uuid, &at.url, DEADLINE).await?;
        if (health.cluster_id, health.server_id) != (Some(cluster_id), Some(at.server_id)) {
            return Err("a different server responds at its address".to_owned());
        }
        if health.epoch != Some(at.epoch) {
            let epoch = health.epoch.map_or("none".to_owned(), |epoch| epoch.to_string());
            return Err(format!("it reports epoch {epoch}, expected {}", at.epoch));
        }
        Ok(())
    }
}

async fn health(mut answer: Response) -> Result<Health, String> {
    if !answer.status().is_success() {
        return Err(format!("it responded with {}", answer.status()));
    }
    let mut body = Vec::new();
    while let Some(piece) = answer.chunk().await.map_err(|error| ringmaster_trust::why(&error))? {
        body.extend_from_slice(&piece);
        if body.len() > MAX_HEALTH_BYTES {
            return Err("the process at its address is not a file server".to_owned());
        }
    }
    serde_json::from_slice(&body).map_err(|_| "the process at its address is not a file server".to_owned())
}
