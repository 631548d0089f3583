//! Clients for calls between members.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use anyhow::Context;
use parking_lot::Mutex;

use super::credentials::Credentials;
use super::crypto::http;
use super::http_client::HttpClient;
use super::identity::{Expected, Identity};
use super::simulated::Caller;
use ringmaster_platform::host;

/// More than a cluster has members. The cache is cleared at this size.
const MOST: usize = 16_384;

/// One HTTP client per member, so that a connection to one member is never reused for another. Clones share the
/// clients.
#[derive(Clone)]
pub struct Members(Arc<Inner>);

struct Inner {
    credentials: Credentials,
    build: Box<dyn Fn(reqwest::ClientBuilder) -> reqwest::ClientBuilder + Send + Sync>,
    clients: Mutex<Clients>,
}

#[derive(Default)]
struct Clients {
    /// The generation of the credentials that the clients use.
    generation: u64,
    known: HashMap<Expected, reqwest::Client>,
}

impl Members {
    /// `build` adds timeouts and pool settings to the builder from [`http()`].
    pub fn new(
        credentials: Credentials,
        build: impl Fn(reqwest::ClientBuilder) -> reqwest::ClientBuilder + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Inner { credentials, build: Box::new(build), clients: Mutex::default() }))
    }

    /// The client for this member.
    ///
    /// # Errors
    /// When the system's resources do not allow a client.
    pub fn member(&self, identity: Identity) -> anyhow::Result<reqwest::Client> {
        self.of(Expected::Member(identity))
    }

    /// As [`Self::of`], but it also works in a simulated process.
    ///
    /// # Errors
    /// As [`Self::member`].
    #[doc(hidden)]
    pub fn client(&self, expected: Expected) -> anyhow::Result<HttpClient> {
        if host::is_simulated() {
            return Ok(HttpClient::simulated_as(Some(Caller::new(&self.0.credentials, expected))));
        }
        self.of(expected).map(HttpClient::from)
    }

    /// Returns the client for the `expected` peer.
    ///
    /// # Errors
    /// As [`Self::member`].
    pub fn of(&self, expected: Expected) -> anyhow::Result<reqwest::Client> {
        let mut clients = self.0.clients.lock();
        let generation = self.0.credentials.generation();
        if clients.generation != generation {
            // Pooled connections use the old certificate, or none. Their requests in flight continue.
            *clients = Clients { generation, known: HashMap::new() };
        }
        if let Some(client) = clients.known.get(&expected) {
            return Ok(client.clone());
        }
        let tls = self.0.credentials.client(expected)?;
        let client = (self.0.build)(http().https_only(true))
            .tls_backend_preconfigured(tls)
            .build()
            .context("cannot create an HTTP client")?;
        if clients.known.len() >= MOST {
            clients.known.clear();
        }
        clients.known.insert(expected, client.clone());
        Ok(client)
    }
}

impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Members").finish_non_exhaustive()
    }
}
