//! Discovery of a cluster's members, and the proof that a member must give before it receives a token.
//!
//! A URL that the caller supplies is trusted. A URL that the cluster advertises is not: it may resolve to another host on the
//! client's network. [`ringmaster_protocol::node_proof`] describes the exchange.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout_at};
use url::Url;

use super::attempt::Wire;
use super::directory::Directory;
use super::error::ClientError;
use super::known_cluster::KnownCluster;
use super::nodes::Chosen;
use super::request::Request;
use super::response::Answer;
use super::retry::Failure;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::accounts::Endpoints;
use ringmaster_protocol::api::Cluster;
use ringmaster_protocol::node_proof::{CHALLENGE, CLUSTER_KEY, NODE_PROOF, PUBLIC_URL, Statement, parse_key};
use ringmaster_protocol::problem::Code;

/// Delay between two requests to a follower that has not applied a new session yet.
const APPLY_PAUSE: Duration = Duration::from_millis(50);

impl Directory {
    /// Lets this client and its clones fail over to the members of `cluster`. Of the client's own URLs, only those in
    /// `trusted` receive the token without proving their membership.
    #[doc(hidden)]
    #[must_use]
    pub fn with_cluster(self, cluster: KnownCluster, trusted: &[Url]) -> Self {
        self.wire.nodes.restore(cluster, trusted);
        self
    }

    /// After [`Self::with_cluster`]: the cluster with `urls` as verified members, if each of them is one of the client's URLs
    /// and proves its membership within `limit`. No token is sent.
    #[doc(hidden)]
    pub async fn verify_members(&self, urls: &[Url], limit: Duration) -> Option<KnownCluster> {
        if self.verify_all(urls, limit).await { self.wire.nodes.cluster() } else { None }
    }

    /// The cluster's current members, fetched once within `limit` unless this client already has them. New members are
    /// verified within the same limit.
    ///
    /// `None` if no node has responded to this client yet, the node does not respond now, or its release has no cluster key.
    #[doc(hidden)]
    pub async fn current_cluster(&self, limit: Duration) -> Option<KnownCluster> {
        let (nodes, deadline) = (&self.wire.nodes, Instant::now() + limit);
        if !nodes.has_responded() {
            return None;
        }
        while !nodes.has_learned() {
            let node = nodes.choose(false);
            match timeout_at(deadline, self.whole_attempt(&node, &Request::get("/cluster"), limit, 0)).await.ok()? {
                Ok(answer) => drop(self.learn_from(&node, &answer)?),
                Err(Failure::Final(error)) if error.code() == Some(Code::Unauthenticated) => {
                    timeout_at(deadline, sleep(APPLY_PAUSE)).await.ok()?;
                }
                Err(_) => return None,
            }
        }
        self.verify_all(&nodes.take_new_members(), deadline.saturating_duration_since(Instant::now())).await;
        nodes.cluster()
    }

    /// The base URL for a link that this client has just made: the cluster's `http.public_url`, or else the first node that
    /// has not failed.
    ///
    /// # Errors
    /// When no node responds.
    #[doc(hidden)]
    pub async fn public_url(&self) -> Result<Url, ClientError> {
        if self.wire.nodes.has_learned() {
            return Ok(self.wire.nodes.public_url().unwrap_or_else(|| self.wire.nodes.first_working()));
        }
        let answer = self.call(&Request::get("/cluster")).await?;
        Ok(public_url(&answer).unwrap_or_else(|| self.wire.nodes.first_working()))
    }

    /// The S3 endpoint and region of the responding node.
    ///
    /// # Errors
    /// When no node responds. A node of an earlier release responds with `not_found`.
    #[doc(hidden)]
    pub async fn endpoints(&self) -> Result<Endpoints, ClientError> {
        self.call_json(&Request::get("/endpoints")).await
    }

    /// Records a node's response to `GET /cluster`. `None` if it is malformed.
    pub(super) fn learn_from(&self, node: &Chosen, answer: &Answer) -> Option<Cluster> {
        let cluster = answer.json::<Cluster>().ok()?;
        self.wire.nodes.learn(node, &cluster, header(answer, CLUSTER_KEY).and_then(parse_key), public_url(answer));
        Some(cluster)
    }

    async fn verify_all(&self, urls: &[Url], limit: Duration) -> bool {
        let proofs = urls.iter().map(|url| self.wire.ask_for_proof(url, limit));
        join_all(proofs).await.iter().all(Result::is_ok)
    }
}

impl Wire {
    /// Has a node prove its membership, unless it is trusted or has done so since it last failed to respond.
    pub(super) async fn verify(&self, node: &Chosen, limit: Duration) -> Result<(), Failure> {
        if !node.needs_proof {
            return Ok(());
        }
        // Boxed, so that this rare exchange does not enlarge the future of every call.
        match Box::pin(self.while_it_lives(&node.url, false, || 0, self.ask_for_proof(&node.url, limit))).await {
            // The request itself has not been sent.
            Err(Failure::Unknown { cause, .. }) => Err(Failure::Unreachable { cause }),
            result => result,
        }
    }

    async fn ask_for_proof(&self, node: &Url, limit: Duration) -> Result<(), Failure> {
        let origin = node.origin().ascii_serialization();
        let challenge = format!("{:032x}", SharedClock::system().random_u128());
        let request = self.http.get(Request::get("/healthz").url_at(node)).header(CHALLENGE, &challenge);
        let response = match tokio::time::timeout(limit, request.send()).await {
            Ok(response) => response.map_err(|error| self.broken(node, error))?,
            Err(_) => return Err(Failure::Unreachable { cause: format!("{origin} did not respond in time") }),
        };
        let proof = response.headers().get(NODE_PROOF).and_then(|proof| proof.to_str().ok());
        let is_proven = self.nodes.cluster().zip(proof).is_some_and(|(cluster, proof)| {
            Statement { cluster_id: &cluster.id, origin: &origin, challenge: &challenge }
                .is_proven_by(cluster.key, proof)
        });
        if is_proven {
            // Reading the short body keeps the connection for the request that follows.
            drop(Answer::read(node, response, limit).await);
            self.nodes.proven(node);
            return Ok(());
        }
        let cause = format!("{origin} did not prove that it belongs to the cluster, and the token was not sent there");
        Err(Failure::Unreachable { cause })
    }
}

fn header<'a>(answer: &'a Answer, name: &str) -> Option<&'a str> {
    answer.headers.get(name)?.to_str().ok()
}

fn public_url(answer: &Answer) -> Option<Url> {
    header(answer, PUBLIC_URL)?.parse().ok()
}
