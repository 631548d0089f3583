//! Connections to file servers, for the calls that carry file data.
//!
//! The caller drives the connection in its own task. The general client ([`MemberClients`](super::MemberClients)) has a
//! task for each connection, which costs a wake-up per frame, and it offers no control over the buffers below TLS.

mod streamed;

use std::collections::HashMap;
use std::error::Error;
use std::fmt;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header};
use http_body::Body;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinHandle;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep, timeout};

use self::streamed::PooledResponseBody;
use super::credentials::MemberCredentials;
use super::dial::{MemberStream, dial};
use super::identity::{ExpectedPeer, MemberIdentity};
use super::reason::causes;
use super::simulated::{self, SimulatedCaller};
use ringmaster_platform::{host, task};

/// Shorter than the server's idle timeout, so that the client closes the connection first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// A POST request to a member, with a buffered body.
#[derive(Debug)]
pub struct PostRequest<'a> {
    /// The member that must respond.
    pub to: MemberIdentity,
    /// `https://host:port`
    pub address: &'a str,
    pub path: &'static str,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// Maximum size of the response body, in bytes.
    pub max_answer: usize,
    /// Covers the whole call, from connecting to the last byte of the response.
    pub timeout: Duration,
}

/// The reason why a request got no response. The request may have been delivered.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct PostError {
    message: String,
    /// No connection was made, so the request was certainly not delivered.
    pub(super) is_connect: bool,
}

impl PostError {
    const fn new(message: String) -> Self {
        Self { message, is_connect: false }
    }
}

/// Idle connections to members. Clones share them.
#[derive(Clone)]
pub struct ConnectionPool(Arc<ConnectionPoolInner>);

struct ConnectionPoolInner {
    credentials: MemberCredentials,
    max_idle: usize,
    idle: Mutex<IdleConnections>,
}

#[derive(Default)]
struct IdleConnections {
    /// The connections to each member, with the most recently used last.
    #[expect(clippy::vec_box, reason = "a connection has kilobytes, and is moved twice for each call")]
    connections: HashMap<MemberIdentity, Vec<Box<PooledConnection>>>,
    /// The task that closes expired connections.
    sweeper: Option<JoinHandle<()>>,
}

struct PooledConnection {
    sender: http1::SendRequest<reqwest::Body>,
    /// `None` once the connection has ended.
    driver: Option<http1::Connection<MemberStream, reqwest::Body>>,
    address: String,
    host: HeaderValue,
    /// The change counter of the credentials at the time of the handshake. The connection is not reused once the
    /// credentials have changed.
    generation: u64,
    last_used: Instant,
}

impl ConnectionPool {
    /// Creates a pool that keeps up to `max_idle` idle connections per member.
    pub fn new(credentials: MemberCredentials, max_idle: usize) -> Self {
        Self(Arc::new(ConnectionPoolInner { credentials, max_idle, idle: Mutex::default() }))
    }

    /// Sends a request without retries. Dropping the future closes its connection.
    ///
    /// # Errors
    /// When no complete response arrives in time. An HTTP error status is not an error.
    pub async fn post(&self, post: PostRequest<'_>) -> Result<Response<Bytes>, PostError> {
        let (to, time_limit) = (post.to, post.timeout);
        let call = async {
            if host::is_simulated() {
                return Box::pin(self.post_simulated(post)).await;
            }
            let mut connection = self.connection(to, post.address).await?;
            let response = connection.exchange(post).await?;
            self.release(to, connection);
            Ok(response)
        };
        timeout(time_limit, call)
            .await
            .unwrap_or_else(|_| Err(PostError::new(format!("no response within {time_limit:.1?}"))))
    }

    /// Sends a request with an absolute URL, once. Both bodies are streamed, and the caller limits the time.
    pub(super) async fn stream(
        &self,
        to: MemberIdentity,
        mut request: Request<reqwest::Body>,
    ) -> Result<Response<reqwest::Body>, PostError> {
        let url = std::mem::take(request.uri_mut()).into_parts();
        let authority = url.authority.ok_or_else(|| PostError::new("the address has no host".to_owned()))?;
        *request.uri_mut() = url.path_and_query.map(Uri::from).unwrap_or_default();
        let mut connection = self.connection(to, &format!("https://{authority}")).await?;
        let response = connection.send(request);
        let response = connection.drive(response).await?;
        Ok(response.map(|body| reqwest::Body::wrap(PooledResponseBody::new(body, connection, self.clone(), to))))
    }

    async fn connection(&self, to: MemberIdentity, address: &str) -> Result<Box<PooledConnection>, PostError> {
        match self.take(to, address) {
            Some(connection) => Ok(connection),
            None => {
                Box::pin(self.connect(to, address)).await.map_err(|message| PostError { message, is_connect: true })
            }
        }
    }

    async fn post_simulated(&self, post: PostRequest<'_>) -> Result<Response<Bytes>, PostError> {
        let request = Request::post([post.address.trim_end_matches('/'), post.path].concat());
        let mut request = request.body(Full::new(post.body)).map_err(|error| PostError::new(causes(&error)))?;
        *request.headers_mut() = post.headers;
        let caller = SimulatedCaller::new(&self.0.credentials, ExpectedPeer::Member(post.to));
        let response = simulated::exchange(request, Some(caller), None).await;
        collect(response.map_err(|error| PostError::new(causes(&error)))?, post.max_answer).await
    }

    fn take(&self, to: MemberIdentity, address: &str) -> Option<Box<PooledConnection>> {
        let generation = self.0.credentials.generation();
        loop {
            let mut connection = self.0.idle().connections.get_mut(&to)?.pop()?;
            if connection.generation == generation && connection.address == address && connection.is_usable() {
                return Some(connection);
            }
        }
    }

    fn release(&self, to: MemberIdentity, mut connection: Box<PooledConnection>) {
        connection.last_used = Instant::now();
        let mut idle = self.0.idle();
        let pooled = idle.connections.entry(to).or_default();
        if pooled.len() < self.0.max_idle {
            pooled.push(connection);
        }
        idle.sweeper.get_or_insert_with(|| task::spawn(sweep(Arc::downgrade(&self.0))));
    }

    async fn connect(&self, to: MemberIdentity, address: &str) -> Result<Box<PooledConnection>, String> {
        let generation = self.0.credentials.generation();
        let (stream, host) = dial(&self.0.credentials, to, address).await?;
        let (sender, driver) = http1::handshake(stream).await.map_err(|error| causes(&error))?;
        let (driver, address) = (Some(driver), address.to_owned());
        Ok(Box::new(PooledConnection { sender, driver, address, host, generation, last_used: Instant::now() }))
    }
}

impl fmt::Debug for ConnectionPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

impl ConnectionPoolInner {
    fn idle(&self) -> MutexGuard<'_, IdleConnections> {
        self.idle.lock()
    }
}

async fn collect<B>(response: Response<B>, max_bytes: usize) -> Result<Response<Bytes>, PostError>
where
    B: Body<Error: Into<Box<dyn Error + Send + Sync>>>,
{
    let (head, body) = response.into_parts();
    let body = Limited::new(body, max_bytes).collect().await;
    Ok(Response::from_parts(head, body.map_err(|error| PostError::new(causes(&*error)))?.to_bytes()))
}

async fn sweep(pool: Weak<ConnectionPoolInner>) {
    loop {
        sleep(IDLE_TIMEOUT / 4).await;
        let Some(pool) = pool.upgrade() else { return };
        pool.idle().connections.retain(|_, pooled| {
            pooled.retain_mut(|connection| connection.is_usable());
            !pooled.is_empty()
        });
    }
}

impl PooledConnection {
    fn is_usable(&mut self) -> bool {
        self.is_ready() && self.last_used.elapsed() < IDLE_TIMEOUT
    }

    /// Nothing drives the connection between calls, so this is where it notices that the peer has closed it.
    fn is_ready(&mut self) -> bool {
        let is_open = self.driver.as_mut().is_some_and(|driver| unconstrained(driver).now_or_never().is_none());
        is_open && self.sender.is_ready()
    }

    async fn exchange(&mut self, post: PostRequest<'_>) -> Result<Response<Bytes>, PostError> {
        let mut request = Request::new(post.body.into());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = Uri::from_static(post.path);
        *request.headers_mut() = post.headers;
        let response = self.send(request);
        self.drive(async { collect(response.await?, post.max_answer).await }).await
    }

    /// Queues a request. It makes progress only within [`Self::drive`].
    fn send(
        &mut self,
        mut request: Request<reqwest::Body>,
    ) -> impl Future<Output = Result<Response<Incoming>, PostError>> + use<> {
        request.headers_mut().insert(header::HOST, self.host.clone());
        self.sender.send_request(request).map(|sent| sent.map_err(|error| PostError::new(causes(&error))))
    }

    /// Does the connection's I/O until `work` is done.
    async fn drive<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        if let Some(driver) = &mut self.driver {
            tokio::select! {
                biased;
                _ = driver => {}
                done = &mut work => return done,
            }
        }
        // The response may have arrived before the connection ended. Otherwise `work` gets the error.
        self.driver = None;
        work.await
    }
}
