//! Probes a file server, verifying the identity of the process that responds.

use std::sync::OnceLock;
use std::time::Duration;

use reqwest::Response;

use ringmaster_client::blobs::ServerAddress;
use ringmaster_consensus::SharedClusterId;
use ringmaster_domain::{ClusterId, ServerUuid};
use ringmaster_protocol::generation::{DIRECTORY_NODES, GenerationStamp};
use ringmaster_protocol::health::{FileServerHealth, MAX_HEALTH_BYTES};
use ringmaster_trust::{ExpectedPeer, MemberClients, MemberCredentials, MemberIdentity};

/// Covers connecting and the complete response. File servers are on the same network, and `/healthz` does no disk I/O.
const DEADLINE: Duration = Duration::from_secs(1);

/// The cluster that a file server belongs to, with its generation (the counter of disaster recoveries) and its
/// directory nodes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServerAffiliation {
    pub stamp: GenerationStamp,
    /// The URLs of the directory nodes that the server knows. Only an operator receives them.
    pub nodes: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct FileServerProber {
    members: MemberClients,
    /// This node's cluster and peer URL.
    origin: OnceLock<(SharedClusterId, String)>,
}

impl FileServerProber {
    pub(crate) fn new(credentials: MemberCredentials) -> Self {
        // Each probe opens a new connection, because the ability to connect is part of the test.
        let members = MemberClients::new(credentials, |client| {
            client.retry(reqwest::retry::never()).connect_timeout(DEADLINE).pool_max_idle_per_host(0)
        });
        Self { members, origin: OnceLock::new() }
    }

    /// Names this node's generation and peer URL in every probe from now on. The URL lets a file server find the
    /// cluster again if all directory nodes that it knew were replaced while it was away.
    pub(crate) fn set_origin(&self, cluster: SharedClusterId, peer_url: String) {
        self.origin.get_or_init(|| (cluster, peer_url));
    }

    async fn send(&self, uuid: ServerUuid, url: &str) -> Result<Response, String> {
        let client = self
            .members
            .client(ExpectedPeer::Member(MemberIdentity::FileServer(uuid)))
            .map_err(|error| format!("{error:#}"))?;
        let mut request = client.get(format!("{}/healthz", url.trim_end_matches('/')));
        if let Some((cluster, peer_url)) = self.origin.get() {
            request = request.header(DIRECTORY_NODES, peer_url);
            for (name, value) in GenerationStamp::new(cluster.get(), cluster.generation()).headers() {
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
    pub(crate) async fn generation(&self, uuid: ServerUuid, url: &str) -> Result<Option<ServerAffiliation>, String> {
        let response = tokio::time::timeout(DEADLINE, self.send(uuid, url)).await;
        let response = response.map_err(|_| format!("no response within {} s", DEADLINE.as_secs()))??;
        let stamp = GenerationStamp::read(|name| response.headers().get(name).map(|value| value.as_bytes()))?;
        let nodes = response.headers().get(DIRECTORY_NODES).and_then(|nodes| nodes.to_str().ok()).unwrap_or_default();
        Ok(stamp.map(|stamp| ServerAffiliation { stamp, nodes: nodes.split_whitespace().map(str::to_owned).collect() }))
    }

    /// Fetches the health of the file server `uuid` at `url`. The certificate of any other server is rejected.
    ///
    /// # Errors
    /// When that server gives no valid response within `timeout`.
    pub(crate) async fn fetch_health(
        &self,
        uuid: ServerUuid,
        url: &str,
        timeout: Duration,
    ) -> Result<FileServerHealth, String> {
        let request = async { health(self.send(uuid, url).await?).await };
        let result = tokio::time::timeout(timeout, request).await;
        result.map_err(|_| format!("no response within {} s", timeout.as_secs()))?
    }

    /// Checks that the expected server responds at the address. Takes a second at most.
    ///
    /// # Errors
    /// When the server is unreachable, or the response is from another server or epoch.
    pub(crate) async fn probe(&self, cluster_id: ClusterId, at: &ServerAddress) -> Result<(), String> {
        let health = self.fetch_health(at.uuid, &at.url, DEADLINE).await?;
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

async fn health(mut response: Response) -> Result<FileServerHealth, String> {
    if !response.status().is_success() {
        return Err(format!("it responded with {}", response.status()));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| ringmaster_trust::describe_http_error(&error))? {
        body.extend_from_slice(&chunk);
        if body.len() > MAX_HEALTH_BYTES {
            return Err("the process at its address is not a file server".to_owned());
        }
    }
    serde_json::from_slice(&body).map_err(|_| "the process at its address is not a file server".to_owned())
}
