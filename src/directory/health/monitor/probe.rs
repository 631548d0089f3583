//! Probes a file server, verifying the identity of the process that responds.

use std::sync::OnceLock;
use std::time::Duration;

use reqwest::Response;

use ringmaster_client::blobs::ServerAddress;
use ringmaster_consensus::KnownCluster;
use ringmaster_domain::{ClusterId, ServerUuid};
use ringmaster_protocol::generation::{DIRECTORY_NODES, Stamp};
use ringmaster_protocol::health::{Health, MAX_HEALTH_BYTES};
use ringmaster_trust::{Credentials, Expected, Identity, Members};

/// Covers connecting and the complete response. File servers are on the same network, and `/healthz` does no disk I/O.
const DEADLINE: Duration = Duration::from_secs(1);

/// The directory that a file server belongs to.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Allegiance {
    pub stamp: Stamp,
    /// The URLs of the directory nodes that the server knows. Only an operator receives them.
    pub nodes: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct Prober {
    members: Members,
    /// This node's cluster and peer URL.
    own: OnceLock<(KnownCluster, String)>,
}

impl Prober {
    pub(crate) fn new(credentials: Credentials) -> Self {
        // Each probe opens a new connection, because the ability to connect is part of the test.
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

    /// The generation that a file server reports, even in an error response; `None` from a release without generations.
    /// Takes a second at most.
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

    /// Fetches the health of the file server `uuid` at `url`. The certificate of any other server is rejected.
    ///
    /// # Errors
    /// When that server gives no valid response within `timeout`.
    pub(crate) async fn ask(&self, uuid: ServerUuid, url: &str, patience: Duration) -> Result<Health, String> {
        let asking = async { health(self.send(uuid, url).await?).await };
        let answered = tokio::time::timeout(patience, asking).await;
        answered.map_err(|_| format!("no response within {} s", patience.as_secs()))?
    }

    /// Checks that the expected server responds at the address. Takes a second at most.
    ///
    /// # Errors
    /// When the server is unreachable, or the response is from another server or epoch.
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
