//! Discovery of a cluster's members, and the proof that a member must give before it receives a token.
//!
//! A URL that the caller supplies is trusted. A URL that the cluster advertises is not: it may resolve to another host
//! on the client's network. [`ringmaster_protocol::node_proof`] describes the exchange.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout_at};
use url::Url;

use super::attempt::ClientTransport;
use super::directory::DirectoryClient;
use super::error::ClientError;
use super::known_cluster::KnownCluster;
use super::nodes::SelectedNode;
use super::request::DirectoryRequest;
use super::response::BufferedResponse;
use super::retry::AttemptFailure;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::accounts::Endpoints;
use ringmaster_protocol::api::ClusterResponse;
use ringmaster_protocol::node_proof::{CHALLENGE, CLUSTER_KEY, NODE_PROOF, NodeProofStatement, PUBLIC_URL, parse_key};
use ringmaster_protocol::problem::Code;

/// Delay between two requests to a follower that has not applied a new session yet.
const APPLY_PAUSE: Duration = Duration::from_millis(50);

impl DirectoryClient {
    /// Lets this client and its clones fail over to the members of `cluster`. Of the client's own URLs, only those in
    /// `trusted` receive the token without proving their membership.
    #[doc(hidden)]
    #[must_use]
    pub fn with_cluster(self, cluster: KnownCluster, trusted: &[Url]) -> Self {
        self.transport.nodes.restore(cluster, trusted);
        self
    }

    /// Asks each of `urls` to prove its membership, without sending the token. Returns the cluster with them recorded
    /// as verified members, or `None` unless all succeed within `limit`. Call [`Self::with_cluster`] first.
    #[doc(hidden)]
    pub async fn verify_members(&self, urls: &[Url], limit: Duration) -> Option<KnownCluster> {
        if self.verify_all(urls, limit).await { self.transport.nodes.cluster() } else { None }
    }

    /// The cluster's current members, fetched once within `limit` unless this client already has them. New members are
    /// verified within the same limit.
    ///
    /// `None` if no node has responded to this client yet, the node does not respond now, or its release has no cluster
    /// key.
    #[doc(hidden)]
    pub async fn current_cluster(&self, limit: Duration) -> Option<KnownCluster> {
        let (nodes, deadline) = (&self.transport.nodes, Instant::now() + limit);
        if !nodes.has_responded() {
            return None;
        }
        while !nodes.has_learned() {
            let node = nodes.choose(false);
            match timeout_at(deadline, self.attempt_buffered(&node, &DirectoryRequest::get("/cluster"), limit, 0))
                .await
                .ok()?
            {
                Ok(response) => drop(self.learn_from(&node, &response)?),
                Err(AttemptFailure::Final(error)) if error.code() == Some(Code::Unauthenticated) => {
                    timeout_at(deadline, sleep(APPLY_PAUSE)).await.ok()?;
                }
                Err(_) => return None,
            }
        }
        self.verify_all(&nodes.take_new_members(), deadline.saturating_duration_since(Instant::now())).await;
        nodes.cluster()
    }

    /// The base URL for a link that this client has just made: the cluster's `http.public_url`, or else the first node
    /// that has not failed.
    ///
    /// # Errors
    /// When no node responds.
    #[doc(hidden)]
    pub async fn public_url(&self) -> Result<Url, ClientError> {
        if self.transport.nodes.has_learned() {
            return Ok(self.transport.nodes.public_url().unwrap_or_else(|| self.transport.nodes.first_working()));
        }
        let response = self.call(&DirectoryRequest::get("/cluster")).await?;
        Ok(public_url(&response).unwrap_or_else(|| self.transport.nodes.first_working()))
    }

    /// The S3 endpoint and region of the responding node.
    ///
    /// # Errors
    /// When no node responds. A node of an earlier release responds with `not_found`.
    #[doc(hidden)]
    pub async fn endpoints(&self) -> Result<Endpoints, ClientError> {
        self.call_json(&DirectoryRequest::get("/endpoints")).await
    }

    /// Records a node's response to `GET /cluster`. `None` if it is malformed.
    pub(super) fn learn_from(&self, node: &SelectedNode, response: &BufferedResponse) -> Option<ClusterResponse> {
        let cluster = response.json::<ClusterResponse>().ok()?;
        self.transport.nodes.learn(
            node,
            &cluster,
            header(response, CLUSTER_KEY).and_then(parse_key),
            public_url(response),
        );
        Some(cluster)
    }

    async fn verify_all(&self, urls: &[Url], limit: Duration) -> bool {
        let proofs = urls.iter().map(|url| self.transport.request_proof(url, limit));
        join_all(proofs).await.iter().all(Result::is_ok)
    }
}

impl ClientTransport {
    /// Has a node prove its membership, unless it is trusted or has done so since it last failed to respond.
    pub(super) async fn verify(&self, node: &SelectedNode, limit: Duration) -> Result<(), AttemptFailure> {
        if !node.needs_proof {
            return Ok(());
        }
        // Boxed, so that this rare exchange does not enlarge the future of every call.
        match Box::pin(self.with_liveness_check(&node.url, false, || 0, self.request_proof(&node.url, limit))).await {
            // The request itself has not been sent.
            Err(AttemptFailure::Unknown { cause, .. }) => Err(AttemptFailure::Unreachable { cause }),
            result => result,
        }
    }

    async fn request_proof(&self, node: &Url, limit: Duration) -> Result<(), AttemptFailure> {
        let origin = node.origin().ascii_serialization();
        let challenge = format!("{:032x}", SharedClock::system().random_u128());
        let request = self.http.get(DirectoryRequest::get("/healthz").url_at(node)).header(CHALLENGE, &challenge);
        let response = match tokio::time::timeout(limit, request.send()).await {
            Ok(response) => response.map_err(|error| self.classify_error(node, error))?,
            Err(_) => return Err(AttemptFailure::Unreachable { cause: format!("{origin} did not respond in time") }),
        };
        let proof = response.headers().get(NODE_PROOF).and_then(|proof| proof.to_str().ok());
        let is_proven = self.nodes.cluster().zip(proof).is_some_and(|(cluster, proof)| {
            NodeProofStatement { cluster_id: &cluster.id, origin: &origin, challenge: &challenge }
                .is_proven_by(cluster.key, proof)
        });
        if is_proven {
            // Reading the short body keeps the connection for the request that follows.
            drop(BufferedResponse::read(node, response, limit).await);
            self.nodes.mark_proven(node);
            return Ok(());
        }
        let cause = format!("{origin} did not prove that it belongs to the cluster, and the token was not sent there");
        Err(AttemptFailure::Unreachable { cause })
    }
}

fn header<'a>(response: &'a BufferedResponse, name: &str) -> Option<&'a str> {
    response.headers.get(name)?.to_str().ok()
}

fn public_url(response: &BufferedResponse) -> Option<Url> {
    header(response, PUBLIC_URL)?.parse().ok()
}
