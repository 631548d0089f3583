//! Replaces TLS and HTTP's wire format on the simulator's network. Start with [`exchange`].
//!
//! Each request is a connection of its own. It carries its [`SimulatedCaller`] in an extension, and the server runs
//! both sides of the handshake in [`accept`]. Certificates are real, but their signatures are not verified.

mod bodies;

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, Uri, header};
use http_body::Body;
use rustls::CertificateError;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

pub use self::bodies::{SimulatedBody, transmit};
use super::credentials::MemberCredentials;
use super::identity::{AuthenticatedPeer, ExpectedPeer, MemberIdentity};
use super::route::route_name;
use ringmaster_platform::{host, network, task};

/// How long a request's body waits for a server that does not read: reqwest's `TCP_USER_TIMEOUT`.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The client's side of a handshake between members.
#[derive(Clone, Debug)]
pub struct SimulatedCaller {
    /// A snapshot, because a request may arrive long after its connection was made.
    credentials: MemberCredentials,
    expected: ExpectedPeer,
}

impl SimulatedCaller {
    pub fn new(credentials: &MemberCredentials, expected: ExpectedPeer) -> Self {
        Self { credentials: credentials.clone(), expected }
    }

    /// The name by which a real ClientHello would select one of the file servers that share a port. `None` unless the
    /// caller expects a file server.
    pub fn route_name(&self) -> Option<Vec<u8>> {
        match self.expected {
            ExpectedPeer::Member(MemberIdentity::FileServer(uuid)) => Some(route_name(uuid)),
            _ => None,
        }
    }

    /// Whether the caller has the certificate of a directory node or a file server.
    pub fn is_server(&self) -> bool {
        let identity = self.credentials.certificate_info().map(|info| info.peer.identity);
        matches!(identity, Some(MemberIdentity::Directory(_) | MemberIdentity::FileServer(_)))
    }
}

/// Marks the response that stands for a handshake that the client has aborted.
#[derive(Clone)]
struct AbortedHandshake(Arc<rustls::Error>);

/// Sends a request with an absolute URI from the current simulated process. `timeout` includes the response's body.
///
/// # Errors
/// As [`network::HostNetwork::send`], and `TimedOut`.
pub async fn exchange<B>(
    request: Request<B>,
    caller: Option<SimulatedCaller>,
    timeout: Option<Duration>,
) -> io::Result<Response<SimulatedBody>>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let host = host::current().ok_or_else(|| io::Error::other("the caller is not a simulated process"))?;
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    let (mut head, body) = request.into_parts();
    head.headers.insert(header::HOST, authority(&head.uri)?);
    if let Some(SimulatedCaller { credentials, expected }) = caller {
        head.extensions.insert(SimulatedCaller { credentials: credentials.snapshot(), expected });
    }
    let is_bodiless = body.is_end_stream() && !head.headers.contains_key(header::CONTENT_LENGTH);
    let (body, pump) = transmit(&mut head.headers, body, STALL_TIMEOUT);
    if is_bodiless {
        head.headers.remove(header::CONTENT_LENGTH);
    }
    let pump = pump.map(|pump| AbortOnDropHandle::new(task::spawn(pump)));
    let response = host.network().send(Request::from_parts(head, body));
    let response = match deadline {
        Some(deadline) => timeout_at(deadline, response).await.map_err(|_| io::ErrorKind::TimedOut)??,
        None => response.await?,
    };
    if let Some(AbortedHandshake(error)) = response.extensions().get() {
        return Err(io::Error::new(io::ErrorKind::ConnectionRefused, rustls::Error::clone(error)));
    }
    Ok(response.map(|body| SimulatedBody::new(body).until(deadline).sending(pump)))
}

fn authority(uri: &Uri) -> io::Result<HeaderValue> {
    let authority = uri.authority().ok_or_else(|| io::Error::other("the address has no host"))?;
    HeaderValue::from_str(authority.as_str()).map_err(io::Error::other)
}

/// Why a connection ends before its request is read.
#[derive(Debug)]
pub enum HandshakeRejection {
    /// The client rejects the server. It learns this from the response.
    ByClient(Box<Response<network::HostNetworkBody>>),
    /// The server rejects the client. In TLS 1.3 the client has already sent its request at that point, so it sees a
    /// broken connection.
    ByServer,
}

/// Runs the handshake of a request at a port for members. Returns the authenticated caller, or `None` for an anonymous
/// one.
///
/// # Errors
/// When either side would reject the other's certificate.
pub fn accept<B>(
    request: &mut Request<B>,
    own: &MemberCredentials,
    allows_anonymous: bool,
) -> Result<Option<AuthenticatedPeer>, HandshakeRejection> {
    let SimulatedCaller { credentials, expected } =
        request.extensions_mut().remove().ok_or(HandshakeRejection::ByServer)?;
    let aborted = |error: rustls::Error| {
        let mut response = Response::<network::HostNetworkBody>::default();
        response.extensions_mut().insert(AbortedHandshake(Arc::new(error)));
        HandshakeRejection::ByClient(Box::new(response))
    };
    let server = own.certificate_info().ok_or_else(|| aborted(rustls::Error::NoCertificatesPresented))?;
    credentials.verify(&server).map_err(|error| aborted(error.into()))?;
    if !expected.allows(server.peer.identity) {
        return Err(aborted(CertificateError::NotValidForName.into()));
    }
    match credentials.certificate_info() {
        Some(client) if own.verify(&client).is_ok() => Ok(Some(client.peer)),
        None if allows_anonymous => Ok(None),
        _ => Err(HandshakeRejection::ByServer),
    }
}

#[cfg(test)]
mod tests;
