//! Connections to members, for the calls that every write waits for: a whole body there, a whole body back.
//!
//! Whoever calls drives the connection in his own task. A general client ([`Members`](super::Members)) has a task for each
//! connection, parses an url for each call and passes it through layers that nothing here needs. It stays for what is streamed.

use std::collections::HashMap;
use std::error::Error;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower::ServiceExt;

use super::credentials::Credentials;
use super::identity::{Expected, Identity};
use super::reason::causes;

/// Members are on one network: who has not answered a SYN and its first repetition is not there.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection is not used after so long without a call. Shorter than what the other side allows, so that this side closes.
const IDLE: Duration = Duration::from_secs(20);

type BoxError = Box<dyn Error + Send + Sync>;

/// One call.
#[derive(Debug)]
pub struct Post<'a> {
    /// Who has to answer.
    pub to: Identity,
    /// `https://host:port`
    pub address: &'a str,
    pub path: &'static str,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// The most bytes of the answer's body.
    pub max_answer: usize,
    /// For all of it, from the connection to the last byte of the answer.
    pub timeout: Duration,
}

/// Why a call has no answer.
#[derive(Debug, thiserror::Error)]
pub enum PostError {
    /// There was no connection, so it did not arrive.
    #[error("{0}")]
    NotSent(String),
    /// It may have arrived.
    #[error("{0}")]
    Broken(String),
}

/// Connections that wait for their next call. A clone shares them.
#[derive(Clone)]
pub struct Pool(Arc<Inner>);

struct Inner {
    credentials: Credentials,
    max_idle: usize,
    idle: Mutex<Idle>,
}

#[derive(Default)]
struct Idle {
    /// For each member, the one that was used last at the end.
    #[expect(clippy::vec_box, reason = "a connection has kilobytes, and is moved twice for each call")]
    connections: HashMap<Identity, Vec<Box<Connection>>>,
    /// Closes those that nobody comes for.
    sweeper: Option<JoinHandle<()>>,
}

struct Connection {
    sender: http1::SendRequest<Full<Bytes>>,
    /// Nothing once it has ended.
    driver: Option<http1::Connection<TokioIo<TlsStream<TcpStream>>, Full<Bytes>>>,
    address: String,
    host: HeaderValue,
    /// Of the certificate that it has shown.
    generation: u64,
    used: Instant,
}

impl Pool {
    /// One that keeps up to `max_idle` connections to each member between calls.
    pub fn new(credentials: Credentials, max_idle: usize) -> Self {
        Self(Arc::new(Inner { credentials, max_idle, idle: Mutex::default() }))
    }

    /// Makes a call, once. Whoever gives up on it ends its connection.
    ///
    /// # Errors
    /// When no whole answer came in time. One with any status is no error.
    pub async fn post(&self, post: Post<'_>) -> Result<Response<Bytes>, PostError> {
        let (to, patience) = (post.to, post.timeout);
        let call = async {
            let mut connection = match self.take(to, post.address) {
                Some(connection) => connection,
                None => Box::pin(timeout(CONNECT_TIMEOUT, self.connect(to, post.address)))
                    .await
                    .unwrap_or_else(|_| Err("the connection timed out".into()))
                    .map_err(|error| PostError::NotSent(causes(&*error)))?,
            };
            let answer = connection.exchange(post).await?;
            self.keep(to, connection);
            Ok(answer)
        };
        timeout(patience, call).await.unwrap_or_else(|_| Err(PostError::Broken(format!("no answer in {patience:.1?}"))))
    }

    fn take(&self, to: Identity, address: &str) -> Option<Box<Connection>> {
        let generation = self.0.credentials.generation();
        loop {
            let mut connection = self.0.idle().connections.get_mut(&to)?.pop()?;
            if connection.generation == generation && connection.address == address && connection.is_usable() {
                return Some(connection);
            }
        }
    }

    fn keep(&self, to: Identity, mut connection: Box<Connection>) {
        connection.used = Instant::now();
        let mut idle = self.0.idle();
        let kept = idle.connections.entry(to).or_default();
        if kept.len() < self.0.max_idle {
            kept.push(connection);
        }
        idle.sweeper.get_or_insert_with(|| tokio::spawn(sweep(Arc::downgrade(&self.0))));
    }

    async fn connect(&self, to: Identity, address: &str) -> Result<Box<Connection>, BoxError> {
        let uri: Uri = address.parse()?;
        let host = HeaderValue::from_str(uri.authority().ok_or("the address names no host")?.as_str())?;
        let generation = self.0.credentials.generation();
        let tls = TlsConnector::from(Arc::new(self.0.credentials.client(Expected::Member(to))?));
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        connector.set_nodelay(true);
        // It is shared among the addresses of a name.
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let stream = connector.oneshot(uri).await?.into_inner();
        // The name is neither sent nor looked at: the certificate has to be that of the member.
        let stream = tls.connect(ServerName::from(stream.peer_addr()?.ip()), stream).await?;
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        let (driver, address) = (Some(driver), address.to_owned());
        Ok(Box::new(Connection { sender, driver, address, host, generation, used: Instant::now() }))
    }
}

impl Inner {
    fn idle(&self) -> MutexGuard<'_, Idle> {
        // Each change is one step.
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn sweep(pool: Weak<Inner>) {
    loop {
        sleep(IDLE / 4).await;
        let Some(pool) = pool.upgrade() else { return };
        pool.idle().connections.retain(|_, kept| {
            kept.retain_mut(|connection| connection.is_usable());
            !kept.is_empty()
        });
    }
}

impl Connection {
    /// Nobody drives it between two calls, so this is where it finds out that the other side has closed.
    fn is_usable(&mut self) -> bool {
        let is_open = self.driver.as_mut().is_some_and(|driver| unconstrained(driver).now_or_never().is_none());
        is_open && self.sender.is_ready() && self.used.elapsed() < IDLE
    }

    async fn exchange(&mut self, post: Post<'_>) -> Result<Response<Bytes>, PostError> {
        let mut request = Request::new(Full::new(post.body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = Uri::from_static(post.path);
        *request.headers_mut() = post.headers;
        request.headers_mut().insert(header::HOST, self.host.clone());
        let sent = self.sender.try_send_request(request);
        let mut answer = pin!(async {
            let answer = sent.await.map_err(|mut error| match error.take_message() {
                Some(_) => PostError::NotSent(causes(&error.into_error())),
                None => PostError::Broken(causes(&error.into_error())),
            });
            let (head, body) = answer?.into_parts();
            let body = Limited::new(body, post.max_answer).collect().await;
            Ok(Response::from_parts(head, body.map_err(|error| PostError::Broken(causes(&*error)))?.to_bytes()))
        });
        if let Some(driver) = &mut self.driver {
            tokio::select! {
                biased;
                _ = driver => {}
                answer = &mut answer => return answer,
            }
        }
        // The whole answer may have come before the end. Otherwise it is told why not.
        self.driver = None;
        answer.await
    }
}
