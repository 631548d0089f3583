//! The HTTP client of members and users: reqwest, or in a simulated process the simulated network.

use std::error::Error;
use std::sync::OnceLock;
use std::time::Duration;
use std::{fmt, io};

use http::{HeaderMap, HeaderName, HeaderValue, Method};
use reqwest::{IntoUrl, RequestBuilder, Response};
use serde::Serialize;

use super::crypto::http;
use super::identity::MemberIdentity;
use super::pool::{ConnectionPool, PostError};
use super::reason::{causes, describe_http_error};
use super::simulated::{self, SimulatedCaller};
use super::users::describe_tls_error;
use ringmaster_types::simulation::IS_POSSIBLE;

/// Creates requests. A clone shares the connections.
#[derive(Clone, Debug)]
pub struct HttpClient {
    client: reqwest::Client,
    transport: HttpTransport,
}

#[derive(Clone, Debug)]
enum HttpTransport {
    Sockets,
    Pooled(ConnectionPool, MemberIdentity),
    /// The simulated network, with the caller's credentials. They are `None` for a user, because users have no
    /// certificate.
    Simulated(Option<SimulatedCaller>),
}

impl From<reqwest::Client> for HttpClient {
    fn from(client: reqwest::Client) -> Self {
        Self { client, transport: HttpTransport::Sockets }
    }
}

impl HttpClient {
    /// A user's client in a simulated process.
    pub fn simulated() -> Self {
        Self::simulated_as(None)
    }

    pub(super) fn simulated_as(caller: Option<SimulatedCaller>) -> Self {
        // reqwest cannot build a request without a client. This one never connects.
        static BUILDER: OnceLock<reqwest::Client> = OnceLock::new();
        let client = BUILDER.get_or_init(|| http().build().expect("a client without options is valid")).clone();
        Self { client, transport: HttpTransport::Simulated(caller) }
    }

    pub fn request(&self, method: Method, url: impl IntoUrl) -> HttpRequest {
        HttpRequest { builder: self.client.request(method, url), transport: self.transport.clone() }
    }

    pub fn get(&self, url: impl IntoUrl) -> HttpRequest {
        self.request(Method::GET, url)
    }

    pub fn post(&self, url: impl IntoUrl) -> HttpRequest {
        self.request(Method::POST, url)
    }
}

/// A request that is being built. The methods are those of [`RequestBuilder`].
#[derive(Debug)]
#[must_use]
pub struct HttpRequest {
    builder: RequestBuilder,
    transport: HttpTransport,
}

impl HttpRequest {
    fn with(self, change: impl FnOnce(RequestBuilder) -> RequestBuilder) -> Self {
        Self { builder: change(self.builder), transport: self.transport }
    }

    pub fn header<K, V>(self, name: K, value: V) -> Self
    where
        HeaderName: TryFrom<K, Error: Into<http::Error>>,
        HeaderValue: TryFrom<V, Error: Into<http::Error>>,
    {
        self.with(|builder| builder.header(name, value))
    }

    pub fn headers(self, headers: HeaderMap) -> Self {
        self.with(|builder| builder.headers(headers))
    }

    pub fn bearer_auth(self, token: impl fmt::Display) -> Self {
        self.with(|builder| builder.bearer_auth(token))
    }

    pub fn query(self, query: &(impl Serialize + ?Sized)) -> Self {
        self.with(|builder| builder.query(query))
    }

    pub fn json(self, json: &(impl Serialize + ?Sized)) -> Self {
        self.with(|builder| builder.json(json))
    }

    pub fn body(self, body: impl Into<reqwest::Body>) -> Self {
        self.with(|builder| builder.body(body))
    }

    /// Limits the time until the end of the response's body.
    pub fn timeout(self, timeout: Duration) -> Self {
        self.with(|builder| builder.timeout(timeout))
    }

    /// Uses a connection of `pool` to the member `to`, which is faster for large bodies. No timeout applies after
    /// connecting.
    pub fn via(self, pool: &ConnectionPool, to: MemberIdentity) -> Self {
        match self.transport {
            HttpTransport::Simulated(_) => self,
            _ => Self { transport: HttpTransport::Pooled(pool.clone(), to), ..self },
        }
    }

    /// # Errors
    /// When no response arrives. A response with any status is not an error.
    pub async fn send(self) -> Result<Response, HttpSendError> {
        match self.transport {
            HttpTransport::Simulated(caller) if IS_POSSIBLE => Box::pin(send_simulated(self.builder, caller)).await,
            HttpTransport::Pooled(pool, to) => {
                let response = Box::pin(pool.stream(to, self.builder.build()?.try_into()?)).await;
                Ok(response.map_err(|error| HttpSendError(HttpSendErrorCause::Pooled(error)))?.into())
            }
            _ => Ok(self.builder.send().await?),
        }
    }
}

async fn send_simulated(builder: RequestBuilder, caller: Option<SimulatedCaller>) -> Result<Response, HttpSendError> {
    use reqwest::ResponseBuilderExt as _;
    let request = builder.build()?;
    let (url, timeout) = (request.url().clone(), request.timeout().copied());
    let response = simulated::exchange(request.try_into()?, caller, timeout).await;
    let (head, body) = response.map_err(|error| HttpSendError(HttpSendErrorCause::Simulated(error)))?.into_parts();
    let response = http::Response::builder().status(head.status).url(url).body(reqwest::Body::wrap(body));
    let mut response = response.expect("the status is valid");
    *response.headers_mut() = head.headers;
    Ok(response.into())
}

/// The reason why a request got no complete response. It is displayed as by [`describe_http_error`].
#[derive(Debug)]
pub struct HttpSendError(HttpSendErrorCause);

#[derive(Debug)]
enum HttpSendErrorCause {
    Sockets(reqwest::Error),
    Pooled(PostError),
    Simulated(io::Error),
}

impl From<reqwest::Error> for HttpSendError {
    fn from(error: reqwest::Error) -> Self {
        Self(HttpSendErrorCause::Sockets(error))
    }
}

impl HttpSendError {
    /// Whether no connection was made, so that the request was certainly not delivered.
    pub fn is_connect(&self) -> bool {
        match &self.0 {
            HttpSendErrorCause::Sockets(error) => error.is_connect(),
            HttpSendErrorCause::Pooled(error) => error.is_connect,
            HttpSendErrorCause::Simulated(error) => {
                matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::HostUnreachable)
            }
        }
    }

    pub fn is_timeout(&self) -> bool {
        match &self.0 {
            HttpSendErrorCause::Sockets(error) => error.is_timeout(),
            HttpSendErrorCause::Pooled(_) => false,
            HttpSendErrorCause::Simulated(error) => error.kind() == io::ErrorKind::TimedOut,
        }
    }

    /// As [`describe_tls_error`].
    pub fn tls_error(&self) -> Option<String> {
        match &self.0 {
            HttpSendErrorCause::Sockets(error) => describe_tls_error(error),
            HttpSendErrorCause::Pooled(_) | HttpSendErrorCause::Simulated(_) => None,
        }
    }

    /// The innermost cause. It never contains the URL, which may hold a ticket (a signed parameter that authorizes a
    /// transfer).
    pub fn root_cause(self) -> String {
        let error: Box<dyn Error> = match self.0 {
            HttpSendErrorCause::Sockets(error) => Box::new(error.without_url()),
            HttpSendErrorCause::Pooled(error) => Box::new(error),
            HttpSendErrorCause::Simulated(error) => Box::new(error),
        };
        let mut innermost = &*error;
        while let Some(source) = innermost.source() {
            innermost = source;
        }
        innermost.to_string()
    }
}

impl fmt::Display for HttpSendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match &self.0 {
            HttpSendErrorCause::Sockets(error) => describe_http_error(error),
            HttpSendErrorCause::Pooled(error) => error.to_string(),
            HttpSendErrorCause::Simulated(error) => causes(error),
        })
    }
}

impl Error for HttpSendError {}
