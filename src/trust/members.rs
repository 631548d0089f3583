//! Clients for calls between members.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use anyhow::Context;
use parking_lot::Mutex;

use super::credentials::MemberCredentials;
use super::crypto::http;
use super::http_client::HttpClient;
use super::identity::{ExpectedPeer, MemberIdentity};
use super::simulated::SimulatedCaller;
use ringmaster_platform::host;

/// The cache of clients is cleared at this size, which exceeds the number of members of any cluster.
const MAX_CLIENTS: usize = 16_384;

/// One HTTP client per member, so that a connection to one member is never reused for another. Clones share the
/// clients.
#[derive(Clone)]
pub struct MemberClients(Arc<MemberClientsInner>);

struct MemberClientsInner {
    credentials: MemberCredentials,
    build: Box<dyn Fn(reqwest::ClientBuilder) -> reqwest::ClientBuilder + Send + Sync>,
    clients: Mutex<HttpClientCache>,
}

#[derive(Default)]
struct HttpClientCache {
    /// The change counter of the credentials when the cached clients were built. It grows when the certificate or the
    /// trusted CAs change.
    generation: u64,
    by_peer: HashMap<ExpectedPeer, reqwest::Client>,
}

impl MemberClients {
    /// `build` adds timeouts and pool settings to the builder from [`http()`].
    pub fn new(
        credentials: MemberCredentials,
        build: impl Fn(reqwest::ClientBuilder) -> reqwest::ClientBuilder + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(MemberClientsInner { credentials, build: Box::new(build), clients: Mutex::default() }))
    }

    /// The client for this member.
    ///
    /// # Errors
    /// When the system's resources do not allow a client.
    pub fn member(&self, identity: MemberIdentity) -> anyhow::Result<reqwest::Client> {
        self.of(ExpectedPeer::Member(identity))
    }

    /// As [`Self::of`], but it also works in a simulated process.
    ///
    /// # Errors
    /// As [`Self::member`].
    #[doc(hidden)]
    pub fn client(&self, expected: ExpectedPeer) -> anyhow::Result<HttpClient> {
        if host::is_simulated() {
            return Ok(HttpClient::simulated_as(Some(SimulatedCaller::new(&self.0.credentials, expected))));
        }
        self.of(expected).map(HttpClient::from)
    }

    /// Returns the client for the `expected` peer.
    ///
    /// # Errors
    /// As [`Self::member`].
    pub fn of(&self, expected: ExpectedPeer) -> anyhow::Result<reqwest::Client> {
        let mut clients = self.0.clients.lock();
        let generation = self.0.credentials.generation();
        if clients.generation != generation {
            // The cached clients are dropped, because their connections use the old certificate, or none. Their
            // requests in flight continue.
            *clients = HttpClientCache { generation, by_peer: HashMap::new() };
        }
        if let Some(client) = clients.by_peer.get(&expected) {
            return Ok(client.clone());
        }
        let tls = self.0.credentials.client(expected)?;
        let client = (self.0.build)(http().https_only(true))
            .tls_backend_preconfigured(tls)
            .build()
            .context("cannot create an HTTP client")?;
        if clients.by_peer.len() >= MAX_CLIENTS {
            clients.by_peer.clear();
        }
        clients.by_peer.insert(expected, client.clone());
        Ok(client)
    }
}

impl fmt::Debug for MemberClients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Members").finish_non_exhaustive()
    }
}
