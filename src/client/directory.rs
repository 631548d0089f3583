//! The directory client: node selection and retries.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::future::BoxFuture;
use http::HeaderValue;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use url::Url;

use super::attempt::ClientTransport;
use super::error::ClientError;
use super::nodes::{NodeSelector, SelectedNode};
use super::request::{DirectoryRequest, RequestBody};
use super::response::BufferedResponse;
use super::retry::{AttemptFailure, ClientTimeouts};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::host;
use ringmaster_trust::{ExpectedPeer, HttpClient, MemberClients, MemberCredentials};

/// How long finding the leader may take before a change goes to any node, which forwards it.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of nodes queried to find the leader.
const MAX_DISCOVERY_ATTEMPTS: usize = 3;

/// A user's access to one cluster. Cheap to clone; clones share connections and what is known about the nodes.
///
/// Reads go to any node. Changes prefer the leader, which is discovered once and cached until it fails. Every node
/// accepts changes, so a stale leader only costs an extra hop. Uploads and downloads hold one chunk in memory, whatever
/// the file size.
#[derive(Clone)]
pub struct DirectoryClient {
    pub(super) transport: ClientTransport,
    pub(super) clock: SharedClock,
    /// If set, the idempotency key of every change, instead of a random one.
    key: Option<String>,
    discovers_nodes: bool,
}

impl DirectoryClient {
    /// A client of the cluster of which `urls` are nodes. It discovers the other nodes with its first change, and sends
    /// the token to one of them only after that node has proven its membership.
    ///
    /// # Errors
    /// If a URL is not `http://host:port` or `https://host:port`, or the token is malformed.
    pub fn new(urls: Vec<Url>, token: Option<String>) -> Result<Self, ClientError> {
        Self::with_limits(urls, token, ClientTimeouts::default())
    }

    /// As [`Self::new`], with other deadlines.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn with_limits(urls: Vec<Url>, token: Option<String>, limits: ClientTimeouts) -> Result<Self, ClientError> {
        Self::with_authority(urls, token, limits, None)
    }

    /// As [`Self::with_limits`], trusting the CAs in a PEM file in addition to the system's.
    ///
    /// # Errors
    /// As [`Self::new`]; when the file cannot be read, or holds no certificate.
    pub fn with_authority(
        urls: Vec<Url>,
        token: Option<String>,
        limits: ClientTimeouts,
        ca_file: Option<&Path>,
    ) -> Result<Self, ClientError> {
        let clock = SharedClock::system();
        let http =
            if host::is_simulated() { HttpClient::simulated() } else { users_client(ca_file, limits.connect)?.into() };
        let transport = ClientTransport::new(http, NodeSelector::new(urls, true, clock.clone())?, limits);
        Self { transport, clock, key: None, discovers_nodes: true }.with_token(token)
    }

    /// A client that authenticates as a cluster member. `urls` are the directory nodes' member addresses; no others are
    /// discovered.
    ///
    /// # Errors
    /// If a URL is not `https://host:port`.
    pub fn of_member(
        urls: Vec<Url>,
        credentials: MemberCredentials,
        limits: ClientTimeouts,
    ) -> Result<Self, ClientError> {
        let clock = SharedClock::system();
        let connect = limits.connect;
        let members = MemberClients::new(credentials, move |client| {
            client.retry(reqwest::retry::never()).connect_timeout(connect).tcp_nodelay(true)
        });
        let http = members
            .client(ExpectedPeer::AnyDirectory)
            .map_err(|error| ClientError::usage(format!("cannot create an HTTP client: {error:#}")))?;
        let transport = ClientTransport::new(http, NodeSelector::new(urls, false, clock.clone())?, limits);
        Ok(Self { transport, clock, key: None, discovers_nodes: false })
    }

    /// Replaces the token. `None` makes the client anonymous.
    ///
    /// # Errors
    /// When the token has characters that no header can carry.
    pub fn with_token(mut self, token: Option<String>) -> Result<Self, ClientError> {
        self.transport.token = match token {
            None => None,
            Some(token) => {
                let mut value = HeaderValue::from_str(&format!("Bearer {token}"))
                    .map_err(|_| ClientError::usage("the token is malformed: log in again"))?;
                value.set_sensitive(true);
                Some(value)
            }
        };
        Ok(self)
    }

    /// Authenticates with an access key.
    #[must_use]
    pub fn with_access_key(mut self, access_key: &str, secret_key: &str) -> Self {
        let encoded = BASE64_STANDARD.encode(format!("{access_key}:{secret_key}"));
        let mut value = HeaderValue::from_str(&format!("Basic {encoded}")).expect("base64 is valid in a header");
        value.set_sensitive(true);
        self.transport.token = Some(value);
        self
    }

    /// Sends later changes with this idempotency key, to retry a change whose outcome is unknown.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Returns a client with the same credentials that only contacts this node.
    ///
    /// # Errors
    /// If the URL is not `http://host:port` or `https://host:port`.
    pub fn at(&self, url: Url) -> Result<Self, ClientError> {
        let nodes = Arc::new(NodeSelector::new(vec![url], false, self.clock.clone())?);
        Ok(Self {
            transport: ClientTransport { nodes, ..self.transport.clone() },
            discovers_nodes: false,
            ..self.clone()
        })
    }

    pub(super) fn next_key(&self) -> String {
        self.key.clone().unwrap_or_else(|| format!("{:032x}", self.clock.random_u128()))
    }

    /// Sends a request, retrying until it succeeds, fails permanently or runs out of time.
    #[inline(never)]
    pub(super) fn call<'a>(
        &'a self,
        request: &'a DirectoryRequest,
    ) -> BoxFuture<'a, Result<BufferedResponse, ClientError>> {
        Box::pin(async move {
            let mut attempts = self.transport.attempts(&self.clock, request.key.clone());
            loop {
                let node = self.node_for(request, attempts.remaining()).await;
                let started = Instant::now();
                let timeout = attempts.limit();
                let attempt = self.attempt_buffered(&node, request, timeout, attempts.interruptions()).await;
                let failure = match self.transport.record_result(&node, attempt) {
                    Ok(response) => return Ok(response),
                    Err(failure) => failure,
                };
                if matches!(request.body, RequestBody::Source(_)) {
                    attempts.extend(started.elapsed());
                }
                attempts.wait_to_retry(failure).await?;
            }
        })
    }

    pub(super) async fn call_json<T: DeserializeOwned>(&self, request: &DirectoryRequest) -> Result<T, ClientError> {
        self.call(request).await?.json()
    }

    /// Makes one attempt and reads the complete response.
    pub(super) async fn attempt_buffered(
        &self,
        node: &SelectedNode,
        request: &DirectoryRequest,
        timeout: Duration,
        interruptions: u32,
    ) -> Result<BufferedResponse, AttemptFailure> {
        let response = self.transport.attempt(node, request, timeout, interruptions).await?;
        BufferedResponse::read(&node.url, response, timeout).await
    }

    /// Chooses the node for the next attempt. Changes go to the leader if it can be discovered.
    pub(super) async fn node_for(&self, request: &DirectoryRequest, remaining: Duration) -> SelectedNode {
        let prefer_leader = request.key.is_some();
        if prefer_leader
            && self.discovers_nodes
            && self.transport.token.is_some()
            && !self.transport.nodes.leader_known()
        {
            self.discover(DISCOVERY_TIMEOUT.min(remaining)).await;
        }
        self.transport.nodes.choose(prefer_leader || request.prefers_leader)
    }

    /// Queries a few nodes in sequence until one reports the leader.
    async fn discover(&self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        for _ in 0..MAX_DISCOVERY_ATTEMPTS {
            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return;
            }
            let node = self.transport.nodes.choose(false);
            match self.attempt_buffered(&node, &DirectoryRequest::get("/cluster"), remaining, 0).await {
                Ok(response) => {
                    let Some(cluster) = self.learn_from(&node, &response) else { return };
                    if cluster.leader_id.is_some() || !self.transport.nodes.has_multiple() {
                        return;
                    }
                    self.transport.nodes.advance_past(&node);
                }
                // The call itself will report a refusal, such as an expired token. A node that cannot name the leader
                // now may still serve the call.
                Err(AttemptFailure::Final(_) | AttemptFailure::Unavailable { .. }) => return,
                Err(
                    failure @ (AttemptFailure::Unreachable { .. }
                    | AttemptFailure::Interrupted { .. }
                    | AttemptFailure::Unknown { .. }),
                ) => {
                    self.transport.nodes.failed(&node, failure.is_unresponsive());
                }
            }
        }
    }
}

fn users_client(ca_file: Option<&Path>, connect_timeout: Duration) -> Result<reqwest::Client, ClientError> {
    // No proxy: a token in plain HTTP must only reach the cluster's nodes. No automatic redirects: each needs the body
    // reopened and the token replaced by a ticket. No automatic retries: this client makes its own.
    ringmaster_trust::user_client_builder(ca_file)
        .map_err(|error| ClientError::usage(format!("{error:#}")))?
        .retry(reqwest::retry::never())
        .connect_timeout(connect_timeout)
        .tcp_nodelay(true)
        .pool_idle_timeout(Duration::from_secs(20))
        .user_agent(concat!("ringmaster/", env!("CARGO_PKG_VERSION")))
        .build()
        .map_err(|error| ClientError::usage(format!("cannot create an HTTP client: {error}")))
}

impl fmt::Debug for DirectoryClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directory").field("nodes", &self.transport.nodes).finish_non_exhaustive()
    }
}
